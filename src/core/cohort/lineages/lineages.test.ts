import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { pinsField, type Pin } from "../../../model/images/pin.ts";
import { jobDefaults } from "../../../model/jobs/job.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { applyCommand } from "../log/apply.ts";
import { asLogged } from "../log/entry-flags.ts";
import type { RequestStamp, UserChange } from "../log/commands.ts";
import { initialCohortState } from "../bootstrap.ts";
import { decodeState, encodeState } from "../state-codec.ts";
import type { CohortState } from "../state.ts";
import { specOf } from "../testing/harness.ts";
import { branchOf, commonVersion } from "../../../model/cohort/ancestry.ts";
import { recordWithDeclaration } from "../cohort-record.ts";
import { defined } from "../../../model/assert.ts";
import { lateDeletionOf } from "./declared-state.ts";
import { recoveredState } from "./recovered-state.ts";
import { mayFail } from "../versions/versions.ts";
import { sleepDefaults } from "../../../model/deployment/sleep.ts";
import { fleetOf } from "../fleet.ts";
import { hasPrivatePort } from "../../../model/network/exposure.ts";

const deployment = "d".repeat(32);

function state(): CohortState {
  return initialCohortState({
    ...{ group: "old", deployment, epoch: 1, founder: "a", voters: ["a", "b", "c"], lead: "a" },
    ...{ spec: specOf(2), templateHash: "web:1", places: ["a", "c"], requestId: "founding", atMs: 0 },
  });
}

function after(before: CohortState, change: UserChange & Pick<RequestStamp, "keepsAdvice">): CohortState {
  const stamp = {
    requestId: `${before.group}-${change.kind}-${before.index}`,
    atMs: 5,
    actor: "user",
    proposal: 1,
  } as const;
  return applyCommand(before, { ...change, ...stamp }, before.index + 1).state;
}

const scaled = (before: CohortState, replicas: number): CohortState =>
  after(before, { kind: "scale", replicas });

function recovered(left: CohortState, group = "new"): CohortState {
  const voters = { founder: "c", voters: ["c", "d"], lead: "c" };
  return recoveredState(left, {
    group,
    epoch: left.epoch + 1,
    ...voters,
    atMs: 9,
    cause: asCause("a and b were lost"),
  });
}

/** Applies the `met` entry that a member of `other` sends to the winning cohort. */
function met(
  holding: CohortState,
  other: CohortState,
  held: readonly string[] = [],
  { hasFlags = true } = {},
): CohortState {
  const { spec, templateHash } = other;
  const pins = other.pins.get(templateHash) ?? [];
  const app = { name: "main", isInit: false, phase: "running", ready: true, restarts: 0 } as const;
  const containers = pins.map((pin) => ({ ...app, pin }));
  const instances = held.flatMap((id) => other.promises.get(id) ?? []);
  const change: UserChange = {
    kind: "met",
    node: "c",
    from: branchOf(other),
    declared: { spec, templateHash, ...pinsField(pins), isDeleted: other.status !== "active" },
    held: instances.map(({ id, replica, templateHash: hash }) => ({
      ...{ replica, templateHash: hash },
      report: { promise: id, seq: 7, phase: "running", ready: true, restarts: 0, sinceMs: 1, containers },
    })),
  };
  return after(
    holding,
    hasFlags ? asLogged(change, holding, fleetOf({ alive: [], suspect: [], dead: [] })) : change,
  );
}

const conflicts = ({ history }: CohortState): readonly string[] =>
  history.filter(({ kind }) => kind === "conflict").map(({ cause }) => cause);

test("a recovered cohort continues from the surviving state, including promises and responses", () => {
  const left = scaled(state(), 3);
  const next = recovered(left);
  expect(next).toMatchObject({ group: "new", epoch: 2, index: 1, specVersion: 2, spec: { replicas: 3 } });
  expect([...next.promises.keys()]).toEqual(["old/1", "old/2"]);
  expect(next.history.at(-1)).toMatchObject({ kind: "founded", epoch: 2, cause: "a and b were lost" });
  expect(next.relations).toMatchObject({
    first: { group: "old", epoch: 1, founder: "a" },
    line: [{ group: "old", specVersion: 2 }],
  });
  expect(recovered(next, "newer").relations?.first?.group).toBe("old");
  expect(decodeState(encodeState(next))).toEqual(next);
});

test("the common version of two lineages is the version of their latest common ancestor", () => {
  const line = [{ group: "old", specVersion: 3 }];
  const [old, one] = [
    { group: "old", specVersion: 5, line: [] },
    { group: "one", specVersion: 4, line },
  ];
  const two = { group: "two", specVersion: 9, line: [{ group: "old", specVersion: 2 }] };
  expect([commonVersion(old, one), commonVersion(one, old), commonVersion(one, two)]).toEqual([3, 3, 2]);
  expect(commonVersion(one, { group: "other", specVersion: 8, line: [] })).toBe(0);
});

function handoverOf(other: CohortState, committedVersion: number): UserChange {
  const { spec, templateHash } = other;
  return {
    ...{ kind: "met", node: "a", from: branchOf(other), held: [] },
    declared: { spec, templateHash, isDeleted: false },
    handover: { digest: `${other.specVersion}/${spec.replicas}`, committedVersion },
  };
}

test("an uncommitted change does not hide another change with the same spec version", () => {
  const [isolated, majority] = [scaled(state(), 4), scaled(state(), 7)];
  const handovers = [handoverOf(isolated, 1), handoverOf(majority, 1), handoverOf(majority, 2)];
  const winner = handovers.reduce(after, recovered(state()));
  expect(winner.spec.replicas).toBe(4);
  expect(conflicts(winner)).toEqual([expect.stringContaining("7 replicas")]);
});

test("a lagging member's change does not replace a later uncommitted change", () => {
  const lagging = scaled(state(), 4);
  const handovers = [handoverOf(scaled(lagging, 2), 1), handoverOf(lagging, 1)];
  expect(handovers.reduce(after, recovered(state())).spec.replicas).toBe(2);
});

test("a change made on only one side is adopted exactly once", () => {
  const kept = state();
  const other = scaled(recovered(kept), 5);
  const joined = met(kept, other);
  expect(joined.spec.replicas).toBe(5);
  expect(conflicts(joined)).toEqual([]);
  const later = scaled(joined, 1);
  expect(met(later, other).spec.replicas).toBe(1);
  expect(conflicts(met(later, other))).toEqual([]);
});

function withSettings(before: CohortState, settings: Partial<DeploymentSpec>): CohortState {
  const { spec, templateHash } = before;
  return after(before, { kind: "declare", spec: { ...spec, ...settings }, templateHash, createOnly: false });
}

const yearly = { ...jobDefaults, schedule: "0 3 1 1 *" };

test.each<[string, Partial<DeploymentSpec>, Partial<DeploymentSpec>]>([
  ["update", {}, { update: { onFailure: "pause" } }],
  ["application", {}, { application: "shop" }],
  ["job", { replicas: 1, job: yearly }, { job: { ...yearly, schedule: "0 4 * * *" } }],
])("a change of only `%s` on the yielding side is adopted or reported", (_field, common, settings) => {
  const kept = withSettings(state(), common);
  const other = withSettings(recovered(kept), settings);
  const joined = met(kept, other);
  expect(joined.spec).toEqual(other.spec);
  expect(conflicts(joined)).toEqual([]);

  const changed = withSettings(kept, { application: "blog" });
  const reported = met(changed, other);
  expect(reported.spec).toEqual(changed.spec);
  expect(conflicts(reported)).toEqual([expect.stringContaining("with its manifest")]);
  expect(conflicts(met(withSettings(kept, settings), other))).toEqual([]);

  const withoutFlags = met(kept, other, [], { hasFlags: false });
  expect(withoutFlags.spec).toEqual(kept.spec);
  expect(conflicts(withoutFlags)).toEqual([]);
});

test("a conflict suggests applying the manifest if scaling would not restore the other settings", () => {
  const other = withSettings(recovered(state()), { replicas: 5, application: "shop" });
  const [conflict] = conflicts(met(scaled(state(), 3), other));
  expect(conflict).toContain("application shop");
  expect(conflict).toContain("with its manifest");
});

test("a change of only the guarantee is reported and not adopted, because replicas here run without a lease", () => {
  const other = recovered(state());
  const exclusive = { ...other, specVersion: 4, spec: { ...other.spec, guarantee: "exclusive" } } as const;
  const joined = met(state(), exclusive);
  expect(joined.spec.guarantee).toBeUndefined();
  expect(conflicts(joined)).toEqual([expect.stringContaining("guarantee exclusive")]);
});

test("a secret rotated on both sides is not a conflict, but an additional change is", () => {
  const copy = (version: number) => ({ name: "word", version, setMs: version, content: `v${version}` });
  const rotated = (before: CohortState, ...versions: readonly number[]): CohortState =>
    versions.reduce((one, version) => after(one, { kind: "configs", copies: [copy(version)] }), before);
  const template = {
    ...singleContainer({ image: "web:1", env: { WORD: { from: "word" } } }),
    configs: [copy(1)],
  };
  const kept = after(state(), {
    kind: "declare",
    spec: { ...specOf(2), template },
    templateHash: "word",
    createOnly: false,
  });
  const other = rotated(recovered(kept), 2, 3);
  expect(met(kept, other).spec.template.configs).toEqual([copy(3)]);
  for (const holding of [rotated(kept, 3), rotated(kept, 2), rotated(kept, 2, 3, 4)]) {
    const joined = met(holding, other);
    expect(conflicts(joined)).toEqual([]);
    expect(joined).toMatchObject({ spec: holding.spec, templateHash: holding.templateHash });
  }
  expect(conflicts(met(rotated(kept, 3), scaled(other, 5)))).toHaveLength(1);
  const paused = { ...other.spec, update: { onFailure: "pause" } } as const;
  const changed = after(other, { kind: "declare", spec: paused, templateHash: "word", createOnly: false });
  expect(conflicts(met(rotated(kept, 3), changed))).toHaveLength(1);
  const restarted = after(recovered(kept), { kind: "restart" });
  expect(conflicts(met(scaled(scaled(kept, 3), 2), restarted))).toHaveLength(1);
});

test("a returning voter contributes changes that the recovered cohort lacked", () => {
  const known = state();
  const newer = scaled(known, 4);
  expect(met(recovered(known), newer).spec.replicas).toBe(4);
  expect(met(recovered(newer), newer).history.at(-1)?.kind).toBe("founded");
});

test("if both sides changed the spec, the winner's stays and the other is kept for rollback", () => {
  const left = state();
  const spec = { ...specOf(3), template: singleContainer({ image: "web:2" }) };
  const other = after(recovered(left), { kind: "declare", spec, templateHash: "web:2", createOnly: false });
  const joined = met(scaled(left, 7), other);
  expect(joined).toMatchObject({ spec: { replicas: 7 }, templateHash: "web:1" });
  const [words = ""] = conflicts(joined);
  expect(words).toContain("muster scale web -n shop 3");
  const [, version] = /muster rollout undo web -n shop --to (\d+)/.exec(words) ?? [];
  const back = after(joined, { kind: "undo", to: Number(version) });
  expect(back.templateHash).toBe("web:2");
});

test("a conflict with the version that ran before keeps that version as the target of a rollback", () => {
  const left: CohortState = {
    ...state(),
    rollout: { version: 1, declaredMs: 0, isUnderWay: false, former: [] },
  };
  const spec = { ...specOf(2), template: singleContainer({ image: "web:2" }) };
  const updating = after(left, { kind: "declare", spec, templateHash: "web:2", createOnly: false });
  const joined = met(updating, scaled(recovered(left), 3));
  expect(conflicts(joined)).toEqual([expect.stringContaining("rollout undo web -n shop --to 1 &&")]);
  expect(mayFail(joined.rollout)).toBe(true);
  expect(after(joined, { kind: "undo" }).templateHash).toBe("web:1");
});

test("suggested commands are stored as data only with `keepsAdvice`, and the text is the same either way", () => {
  const left = state();
  const other = scaled(recovered(left), 3);
  const declared = { spec: other.spec, templateHash: other.templateHash, isDeleted: false };
  const from = branchOf(other);
  const outcome = (stamp: Pick<RequestStamp, "keepsAdvice">) => {
    const joined = after(scaled(left, 7), { kind: "met", node: "c", from, declared, held: [], ...stamp });
    const { history, requests } = decodeState(encodeState(after(joined, { kind: "undo", to: 9, ...stamp })));
    return { line: history.at(-1), response: [...requests.values()].at(-1) };
  };
  const error = {
    code: "not-found",
    message: "shop/web has no earlier version 9",
    next: "muster rollout history web -n shop lists those that are kept",
  } as const;
  const { line, response } = outcome({});
  expect(line).not.toHaveProperty("helps");
  expect(response).toEqual({ ok: false, error });
  expect<unknown>(outcome({ keepsAdvice: true })).toEqual({
    line: { ...line, helps: [{ kind: "scale", deployment: "shop/web", replicas: 3 }] },
    response: { ok: false, error: { ...error, helps: [{ kind: "list-versions", deployment: "shop/web" }] } },
  });
});

test("a sleep policy from the other lineage is adopted", () => {
  const left = scaled(state(), 1);
  const spec = { ...left.spec, sleep: sleepDefaults };
  const other = after(recovered(left), {
    kind: "declare",
    spec,
    templateHash: left.templateHash,
    createOnly: false,
  });
  expect(met(left, other).spec).toEqual(spec);
});

test("a deletion is adopted if the spec has not changed since, and reported as a conflict otherwise", () => {
  const left = state();
  const other = after(recovered(left), { kind: "delete" });
  expect(met(left, other).status).toBe("deleting");
  const changed = met(scaled(left, 7), other);
  expect(changed.status).toBe("active");
  expect(conflicts(changed)[0]).toContain("muster delete web -n shop");
});

test("a running replica is adopted in place if its slot is free", () => {
  const left = state();
  const stamp = { atMs: 3, actor: "a", proposal: 1 } as const;
  const lost = applyCommand(
    left,
    { kind: "break", promises: ["old/2"], reason: asCause("c is dead"), ...stamp },
    2,
  ).state;
  const other = recovered(left);
  expect(met(lost, other, ["old/1", "old/2"]).promises.get("old/2")).toMatchObject({
    ...{ stage: "promised", node: "c", replica: 1, phase: "running", ready: true },
  });
  const award = {
    kind: "award",
    templateHash: "web:1",
    awards: [{ replica: 1, node: "b" }],
    reason: asCause(""),
  } as const;
  const replaced = applyCommand(lost, { ...award, ...stamp }, 3).state;
  const stages = (after: CohortState) => [...after.promises.values()].map(({ id, stage }) => [id, stage]);
  // This replica has been running since time 1 ms.
  const older = ["old/2", "promised"];
  const [first, newer] = [["old/1", "awarded"], "old/3"];
  expect(stages(met(replaced, other, ["old/2"]))).toEqual([first, [newer, "broken"], older]);
  const runs = (sinceMs: number): CohortState => {
    const report = { promise: newer, seq: 1, phase: "running", ready: true, restarts: 0, sinceMs } as const;
    const batches = [{ node: "b", reports: [{ ...report, containers: [] }] }];
    return applyCommand(replaced, { kind: "report", batches, ...stamp }, 4).state;
  };
  expect(stages(met(runs(4), other, ["old/2"]))).toEqual([first, [newer, "broken"], older]);
  expect(stages(met(runs(0), other, ["old/2"]))).toEqual([first, ["old/2", "broken"], [newer, "promised"]]);
});

test("the side that kept its quorum wins from the next epoch on", () => {
  const holding = after(state(), { kind: "hold", epoch: 3 });
  expect(holding).toMatchObject({ epoch: 3, charterVersion: 2, relations: { line: [], met: [] } });
  expect(after(holding, { kind: "hold", epoch: 3 }).charterVersion).toBe(2);
});

const pinOf = (build: string): Pin => ({
  image: "web:1",
  digest: `sha256:${build.repeat(64)}`,
  origin: "registry",
});

function pinned(build: string): CohortState {
  return { ...state(), pins: new Map([["web:1", [pinOf(build)]]]) };
}

test("the other lineage's image pin is adopted together with its spec", () => {
  const other = after(pinned("1"), { kind: "restart", pins: [pinOf("2")] });
  const next = met(recovered(pinned("1")), other);
  expect([...next.pins]).toEqual([
    ["web:1", [pinOf("1")]],
    [other.templateHash, [pinOf("2")]],
  ]);
  expect(next.templateHash).toBe(other.templateHash);
  expect(decodeState(encodeState(next))).toEqual(next);
});

test("if both lineages pinned one version, the winner's pin stays and replicas with the other pin are outdated", () => {
  const holding = recovered({ ...pinned("1"), promises: new Map() });
  const next = met(holding, pinned("2"), ["old/2"]);
  expect(next.pins.get("web:1")).toEqual([pinOf("1")]);
  expect(next.promises.get("old/2")?.templateHash).toBe("web:1+stray");
  expect(next.templates.get("web:1+stray")).toEqual(next.spec.template);
  expect(met(holding, pinned("1"), ["old/2"]).promises.get("old/2")?.templateHash).toBe("web:1");
});

test.each<UserChange>([
  { kind: "restart" },
  { kind: "configs", copies: [{ name: "word", version: 2, setMs: 2, content: "new" }] },
])("a $kind request replaces the replicas after the other side's higher version was taken over", (change) => {
  const template = {
    ...singleContainer({ image: "web:1", env: { WORD: { from: "word" } } }),
    configs: [{ name: "word", version: 1, setMs: 1, content: "old" }],
  };
  const spec = { ...specOf(2), template };
  const kept = after(state(), { kind: "declare", spec, templateHash: "word", createOnly: false });
  const joined = met(kept, after(after(recovered(kept), { kind: "restart" }), { kind: "restart" }));
  expect(joined.templateHash).toBe(`word+${joined.specVersion + 1}`);
  expect(
    after(joined, asLogged(change, joined, fleetOf({ alive: [], suspect: [], dead: [] }))).templateHash,
  ).not.toBe(joined.templateHash);
});

test.each([
  ["adds the slot of an everywhere replica", true, "web:1", 2],
  ["adds no slot for a stored entry without the flag", false, "web:1", 1],
  ["adds no slot for a replica of another version", true, "web:2", 1],
])("a merge %s", (_name, hasFlags, templateHash, replicas) => {
  const other = { ...state(), spec: { ...specOf(2), place: { everywhere: true } } } as const;
  const winner = {
    ...recovered(other),
    templateHash,
    spec: { ...other.spec, replicas: 1 },
    promises: new Map(),
  };
  const merged = met(winner, other, ["old/2"], { hasFlags });
  expect([merged.spec.replicas, merged.promises.has("old/2")]).toEqual([replicas, replicas === 2]);
});

test("a tombstone is a conflict although the winner has merged an earlier change of its lineage", () => {
  const other = scaled(recovered(state()), 4);
  const winner = met(state(), other);
  const tombstone = recordWithDeclaration(after(other, { kind: "delete" }));
  const deletion = defined(lateDeletionOf(tombstone, recordWithDeclaration(winner), "c"), "a deletion");
  expect(conflicts(after(winner, deletion))).toHaveLength(1);
});

test("a port that either side made private is private after a merge with a conflict", () => {
  const { template } = specOf(2, "web:1", [{ container: 5432, published: 5432, protocol: "tcp" }]);
  const common = { ...state(), spec: { ...state().spec, template } };
  const closed = (side: CohortState) => withSettings(side, { exposure: { "5432/tcp": "private" } });
  for (const merged of [
    met(scaled(common, 3), closed(recovered(common))),
    met(closed(common), scaled(recovered(common), 3)),
    met(common, closed(recovered(common))),
  ])
    expect(hasPrivatePort(merged.spec)).toBe(true);
});
