import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { branchOf } from "../../../model/cohort/ancestry.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { oldestProtocol } from "../../../model/fleet/protocol.ts";
import { initialCohortState } from "../bootstrap.ts";
import { fleetOf, type KnownFleet } from "../fleet.ts";
import { applyCommand } from "../log/apply.ts";
import type { LeaderChange, UserChange } from "../log/commands.ts";
import { asLogged, conflictFlags } from "../log/entry-flags.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import type { CohortState } from "../state.ts";
import { specOf } from "../testing/harness.ts";
import { precedenceFacts } from "./precedence.ts";
import { recoveredState } from "./recovered-state.ts";

const upgraded = fleetOf({ alive: [], suspect: [], dead: [{ id: "a", name: "a" }] });
const mixed = fleetOf({ alive: [], suspect: [], dead: [{ id: "a", name: "a", protocol: oldestProtocol }] });
const mounts = [
  { kind: "volume", volume: "data", target: "/data", readOnly: false, perReplica: true } as const,
];
const withData = (image: string): DeploymentSpec => ({
  ...specOf(1),
  template: singleContainer({ image, mounts }),
});
let nowMs = 0;

function created(spec = specOf(1)): CohortState {
  const cohort = {
    group: "old",
    deployment: "d".repeat(32),
    epoch: 1,
    founder: "a",
    voters: ["a", "b", "c"],
  };
  return initialCohortState({ ...cohort, spec, templateHash: "web:1", requestId: "creation", atMs: ++nowMs });
}

function recovered(left: CohortState): CohortState {
  const cohort = { group: "new", epoch: 2, founder: "c", voters: ["c"], lead: "c" };
  return recoveredState(left, { ...cohort, atMs: ++nowMs, cause: asCause("a and b were lost") });
}

function request(
  state: CohortState,
  change: UserChange,
  fleet: KnownFleet = upgraded,
  by?: string,
): CohortState {
  const flagged = { ...asLogged(change, state, fleet), ...conflictFlags(change, state, { fleet, by }) };
  const actor = change.kind === "met" ? change.node : "user";
  const stamp = { requestId: `r${++nowMs}`, atMs: nowMs, actor, proposal: 1, keepsAdvice: true } as const;
  return applyCommand(state, { ...flagged, ...stamp }, state.index + 1).state;
}

function lead(state: CohortState, change: LeaderChange): CohortState {
  return applyCommand(state, { ...change, atMs: ++nowMs, actor: "a", proposal: 1 }, state.index + 1).state;
}

const scaled = (state: CohortState, replicas: number) => request(state, { kind: "scale", replicas });
const elected = (state: CohortState) =>
  lead(state, { kind: "steward", node: "a", term: state.stewardTerm + 1 });

/** Applies the image `web:2`, which has not started yet. */
function updated(state: CohortState): CohortState {
  return request(state, {
    kind: "declare",
    spec: withData("web:2"),
    templateHash: "web:2",
    createOnly: false,
  });
}

const settled = (state: CohortState) => lead(state, { kind: "settled", templateHash: state.templateHash });

function merged(winner: CohortState, loser: CohortState, fleet = upgraded): CohortState {
  const { spec, templateHash, specVersion } = loser;
  const declared = { spec, templateHash, isDeleted: false, ...precedenceFacts(loser) };
  const handover = { digest: "loser", committedVersion: specVersion };
  return request(
    winner,
    { kind: "met", node: "c", from: branchOf(loser), declared, held: [], handover },
    fleet,
  );
}

const suggestions = ({ conflicts = [] }: CohortState) => conflicts.flatMap(({ helps }) => helps);

test("a conflict is in snapshots, and only a user's accepted request ends it", () => {
  const before = created();
  const open = merged(scaled(before, 2), scaled(recovered(before), 4));
  expect(suggestions(open)).toMatchObject([{ kind: "scale", replicas: 4 }]);
  expect(decodeState(encodeState(open))).toEqual(open);
  expect(scaled(open, -1).conflicts).toEqual(open.conflicts);
  expect(request(open, { kind: "configs", copies: [] }).conflicts).toEqual(open.conflicts);
  expect(request(open, { kind: "restart" }, upgraded, "shop/operator/0").conflicts).toEqual(open.conflicts);
  expect(scaled(open, 2).conflicts).toBeUndefined();
});

test("a conflict names the variables that differ, without their values", () => {
  const withMode = (state: CohortState, MODE: string): CohortState => {
    const spec = { ...specOf(1), template: singleContainer({ image: "web", env: { MODE, SAME: "1" } }) };
    return request(state, { kind: "declare", spec, templateHash: MODE, createOnly: false });
  };
  const before = created();
  const { conflicts } = merged(withMode(before, "kept"), withMode(recovered(before), "lost"));
  expect(conflicts?.[0]?.cause).toContain("1 replica of web, with a different env (MODE) on other machines");
});

test("the winner's earlier change stays, unless it has elected a leader since", () => {
  const before = created();
  const [winner, loser] = [scaled(before, 2), scaled(recovered(before), 4)];
  expect(merged(winner, loser).spec.replicas).toBe(2);
  const state = merged(elected(winner), loser);
  expect(state.spec.replicas).toBe(4);
  expect(suggestions(state)).toMatchObject([{ kind: "scale", replicas: 2 }]);
});

test("while a machine has an earlier release, entries have no flags and a conflict is only an event", () => {
  const before = created();
  const state = merged(elected(scaled(before, 2)), scaled(recovered(before), 4), mixed);
  expect([state.spec.replicas, state.conflicts, state.history.at(-1)?.kind]).toEqual([
    2,
    undefined,
    "conflict",
  ]);
  const restate = (fleet: KnownFleet) => request(recovered(before), { kind: "scale", replicas: 1 }, fleet);
  expect([restate(mixed).specVersion, restate(upgraded).specVersion]).toEqual([1, 2]);
});

test("an image that has run on data wins over either lineage's scaling of the earlier image", () => {
  const before = created(withData("web:1"));
  const ofLoser = merged(scaled(before, 2), settled(updated(recovered(before))));
  const ofWinner = merged(elected(settled(updated(before))), scaled(recovered(before), 2));
  for (const state of [ofLoser, ofWinner]) {
    expect(state.templateHash).toBe("web:2");
    expect(suggestions(state)).toContainEqual(expect.objectContaining({ kind: "scale", replicas: 2 }));
  }
});

test("an image that has never started does not win over a later change", () => {
  const before = created(withData("web:1"));
  const loser = updated(before);
  expect(merged(scaled(recovered(before), 2), loser).templateHash).toBe("web:1");
});

test("a merge adopts a user's return to the earlier image, but not an automatic rollback", () => {
  const first = created(withData("web:1"));
  const before = updated({ ...first, rollout: { version: 1, declaredMs: 0, isUnderWay: false, former: [] } });
  const rolledBack = lead(recovered(before), {
    kind: "failed",
    templateHash: "web:2",
    cause: asCause("no image"),
  });
  expect(rolledBack.templateHash).toBe("web:1");
  const state = merged(settled(before), rolledBack);
  expect([state.templateHash, suggestions(state)]).toMatchObject(["web:2", [{ kind: "undo" }]]);
  const undone = settled(request(recovered(settled(before)), { kind: "undo" }));
  expect(merged(settled(before), undone).templateHash).toBe("web:1");
});
