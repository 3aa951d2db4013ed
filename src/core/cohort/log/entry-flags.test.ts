/**
 * Replays entries with and without their flags. The other flags are tested with their features:
 *
 * - `keepsAdvice`, `comparesSettings` and `addsSlots` in lineages/lineages.test.ts
 * - `opensConflict`, `endsConflicts`, `restatesSpec` and `prefers` in lineages/conflicts.test.ts
 * - `checksEnds` and `keepsCopies` in versions/single-replica.test.ts
 * - `keepsRuns` of `met` in jobs/jobs.test.ts
 * - `attempts` and `keepsAttempts` of `met` in jobs/jobs.test.ts
 * - `restricted` in leader/restriction-checks.test.ts
 * - `fencesByEpoch` in locks/apply-locks.test.ts
 * - `keepsCurrent` and `staysCurrent` in storage/copies.test.ts
 * - `isUnconfirmed` in sim/network/restrictions.test.ts
 */
import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import { asCause } from "../../../model/causes/cause.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { jobDefaults } from "../../../model/jobs/job.ts";
import { initialCohortState } from "../bootstrap.ts";
import { timeOf, timeoutsOf } from "../jobs/timeouts.ts";
import type { CohortState } from "../state.ts";
import { specOf } from "../testing/harness.ts";
import { applyCommand } from "./apply.ts";
import type { LeaderChange, RequestStamp, UserChange } from "./commands.ts";

type Change = LeaderChange | (UserChange & Omit<RequestStamp, "requestId">);

const cause = asCause("test");

function after(state: CohortState, change: Change): CohortState {
  const index = state.index + 1;
  const stamp = { atMs: index, actor: "a", proposal: index, requestId: `r${index}` };
  return applyCommand(state, { ...change, ...stamp }, index).state;
}

/** Returns the states after the entry without its flag and with it. */
function replayed<Given extends Change>(
  state: CohortState,
  change: Given,
  flag: Partial<Extract<Change, Pick<Given, "kind">>>,
): readonly CohortState[] {
  return [after(state, change), after(state, { ...change, ...flag })];
}

/** Returns a new cohort with the template hash `first`, whose replicas g/1, g/2 and so on are awarded to a. */
function created(spec: DeploymentSpec, templateHash = "first"): CohortState {
  const names = { group: "g", deployment: "d", epoch: 1, founder: "a", voters: ["a"], requestId: "r" };
  const awards = Array.from({ length: spec.replicas }, (_, replica) => ({ replica, node: "a" }));
  const state = initialCohortState({ ...names, spec, templateHash, atMs: 0 });
  return after(state, { kind: "award", templateHash, awards, reason: cause });
}

function report(promise: string, more: Partial<InstanceReport> = {}): Extract<Change, { kind: "report" }> {
  const running = { seq: 1, phase: "running", ready: true, restarts: 0, sinceMs: 1, containers: [] } as const;
  return { kind: "report", batches: [{ node: "a", reports: [{ promise, ...running, ...more }] }] };
}

const running = (spec: DeploymentSpec): CohortState => after(created(spec), report("g/1"));
const declare = (spec: DeploymentSpec, templateHash: string) =>
  ({ kind: "declare", spec, templateHash, createOnly: false }) as const;
/** Returns a cohort whose version `first` ran, and whose version `second` is under way. */
const updating = (first: DeploymentSpec, second: DeploymentSpec): CohortState =>
  after(running(first), { ...declare(second, "second"), keepsVersion: true });
const failed = { kind: "failed", templateHash: "second", cause } as const;

test("a restart without `skipsUsedNumbers` repeats the hash that came from another lineage", () => {
  const states = replayed(created(specOf(1), "first+2"), { kind: "restart" }, { skipsUsedNumbers: true });
  expect(states.map(({ templateHash }) => templateHash)).toEqual(["first+2", "first+3"]);
});

test.each([{ kind: "scale", replicas: 1 }, declare(specOf(1), "first")] as const)(
  "a $kind without `keepsRunning` removes the highest slot, although only that replica runs",
  (change) => {
    const states = replayed(after(created(specOf(2)), report("g/2")), change, { keepsRunning: true });
    expect(states.map(({ closed }) => [...closed])).toEqual([[], [0]]);
  },
);

test("a declaration without `keepsVersion` starts no version history", () => {
  const states = replayed(running(specOf(1)), declare(specOf(1, "web:2"), "second"), { keepsVersion: true });
  expect(states.map(({ rollout }) => rollout?.former.length)).toEqual([undefined, 1]);
});

test("a declaration without `endsFailure` leaves the last rollback reported", () => {
  const rolledBack = after(updating(specOf(1), specOf(1, "web:2")), failed);
  const states = replayed(rolledBack, declare(specOf(1), "first"), { endsFailure: true });
  expect(states.map(({ rollout }) => defined(rollout?.failure, "a failure").isOver)).toEqual([
    undefined,
    true,
  ]);
});

test.each([{ kind: "undo" }, failed] as const)(
  "an entry $kind without `resetsOrder` keeps start-first for a template with a volume",
  (change) => {
    const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
    const first = { ...specOf(1), template: singleContainer({ image: "web:1", mounts }) };
    const state = updating(first, { ...specOf(1, "web:2"), update: { order: "start-first" } });
    const states = replayed(state, change, { resetsOrder: true });
    expect(states.map(({ templateHash, spec }) => [templateHash, spec.update?.order])).toEqual([
      ["first", "start-first"],
      ["first", undefined],
    ]);
  },
);

test("a new config without `keepsLoaded` drops the pin of a loaded image", () => {
  const config = (version: number) => ({ name: "word", version, setMs: version, content: `${version}` });
  const template = singleContainer(
    { image: "web:1", env: { WORD: { from: "word" } } },
    { configs: [config(1)] },
  );
  const pins = [{ image: "web:1", digest: "sha256:1", origin: "node" }] as const;
  const state = { ...running({ ...specOf(1), template }), pins: new Map([["first", pins]]) };
  const states = replayed(state, { kind: "configs", copies: [config(2)] }, { keepsLoaded: true });
  expect(states.map((one) => one.pins.get(one.templateHash))).toEqual([undefined, pins]);
});

test("a conflict without `keepsOutcomes` forgets that the other side's version ran", () => {
  const met = {
    kind: "met",
    node: "b",
    from: { group: "other", specVersion: 5, line: [{ group: "g", specVersion: 1 }] },
    declared: { spec: specOf(3), templateHash: "first", isDeleted: false },
    held: [],
  } as const;
  const states = replayed(updating(specOf(1), specOf(1, "web:2")), met, { keepsOutcomes: true });
  expect(states.map(({ rollout }) => rollout?.former.map(({ outcome }) => outcome))).toEqual([
    ["replaced"],
    ["ran"],
  ]);
});

test("a move without `keepsRuns` releases a replica that runs once", () => {
  const state = running({ ...specOf(1), template: singleContainer({ image: "once" }, { restart: "never" }) });
  const move = { kind: "move", stage: "moved", from: "a", to: "b", slots: [0], cause } as const;
  const states = replayed(state, move, { keepsRuns: true });
  expect(states.map(({ promises }) => promises.get("g/1")?.stage)).toEqual(["releasing", "promised"]);
});

test("a timeout without `isExact` also expires the runs that ended earlier", () => {
  const job = { ...jobDefaults, schedule: "@yearly", expireAfterMs: 60_000 };
  const run: readonly Change[] = [{ kind: "begin-run" }, { kind: "end-run" }];
  const state = [...run, ...run].reduce(after, created({ ...specOf(1), job }));
  const nowMs = Math.max(...timeoutsOf(state).map(timeOf));
  const states = replayed(state, { kind: "job-timeout", nowMs }, { isExact: true });
  expect(states.map((one) => one.job?.runs.filter(({ isExpired }) => isExpired).length)).toEqual([2, 1]);
});

test("a report without `isUnstarted` counts a returned replica as broken", () => {
  const state = after(created(specOf(1)), { kind: "answer", promised: ["g/1"], refused: [] });
  const stopped = { phase: "stopped", ready: false } as const;
  const states = replayed(state, report("g/1", stopped), report("g/1", { ...stopped, isUnstarted: true }));
  expect(states.map(({ history }) => history.at(-1)?.kind)).toEqual(["broken", "refused"]);
});

test("a failure without `protectsData` rolls back", () => {
  const states = replayed(updating(specOf(1), specOf(1, "web:2")), failed, { protectsData: true });
  expect(states.map(({ templateHash }) => templateHash)).toEqual(["first", "second"]);
});

test("an award without `protectsData` gives no slot the desired version during a pause", () => {
  const paused = after(updating(specOf(1), specOf(2, "web:2")), { kind: "pause" });
  const award = {
    kind: "award",
    templateHash: "second",
    awards: [{ replica: 1, node: "a" }],
    reason: cause,
  } as const;
  const states = replayed(paused, award, { protectsData: true });
  expect(states.map(({ promises }) => promises.size)).toEqual([1, 2]);
});

test("isUntried records a version that is up as replaced", () => {
  const first = running(specOf(1));
  const rollout = { version: 2, declaredMs: 0, isUnderWay: true, former: [] };
  const states = replayed({ ...first, rollout }, declare(specOf(1, "web:3"), "third"), { isUntried: true });
  expect(states.map((state) => state.rollout?.former[0]?.outcome)).toEqual(["ran", "replaced"]);
});
