import { expect, test } from "bun:test";
import type { InstancePhase } from "../../../model/cohort/promise.ts";
import type { Probes } from "../../../model/container/probe.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { initialCohortState } from "../bootstrap.ts";
import type { CohortState } from "../state.ts";
import { observationsOf, type Observations } from "./observations.ts";
import { Trial, type Verdict } from "./trial.ts";

const trialMs = 3_000;

/** Builds a state whose three slots should run "new", from what each slot runs now. */
function stateOf(
  slots: readonly (readonly [hash: "old" | "new", phase: InstancePhase, restarts?: number])[],
  probes: Probes = {},
): CohortState {
  const template = singleContainer({ image: "web", probes });
  const base = initialCohortState({
    group: "g",
    deployment: "d".repeat(32),
    epoch: 1,
    founder: "a",
    spec: { namespace: "shop", name: "web", replicas: 3, template },
    templateHash: "new",
    voters: ["a"],
    requestId: "founding",
    atMs: 0,
  });
  const promises = slots.map(([templateHash, phase, restarts = 0], replica) => ({
    id: `${templateHash}${replica}`,
    replica,
    node: "n",
    templateHash,
    stage: "promised" as const,
    phase,
    ready: phase === "running",
    containers: [],
    seq: 0,
    restarts,
    sinceMs: 0,
  }));
  return { ...base, promises: new Map(promises.map((promise) => [promise.id, promise] as const)) };
}

const untouched = stateOf([
  ["old", "running"],
  ["old", "running"],
]);
const begun = (phase: InstancePhase, restarts = 0, probes: Probes = {}) =>
  stateOf(
    [
      ["new", phase, restarts],
      ["old", "running"],
    ],
    probes,
  );

/** Returns a `Trial` together with the observations that a leader keeps for it. */
function watchedTrial(): { look(state: CohortState, now: number): Verdict } {
  const trial = new Trial(trialMs);
  let memberUpdates: Observations = new Map();
  return {
    look(state, now) {
      memberUpdates = observationsOf(state, memberUpdates, now);
      return trial.check(state, memberUpdates, now);
    },
  };
}

function looked(
  trial: ReturnType<typeof watchedTrial>,
  state: CohortState,
  now: number,
): Pick<Verdict, "isOver" | "dueAt"> {
  const { isProven: _proven, isWatched: _watched, ...rest } = trial.look(state, now);
  return rest;
}

test("the first replica is replaced immediately, and the next after the first has run for a while", () => {
  const trial = watchedTrial();
  expect(looked(trial, untouched, 0)).toEqual({ isOver: true });
  expect(looked(trial, begun("starting"), 100)).toEqual({ isOver: false });
  expect(looked(trial, begun("running"), 200)).toEqual({ isOver: false, dueAt: 200 + trialMs });
  expect(looked(trial, begun("running"), 199 + trialMs)).toEqual({ isOver: false, dueAt: 200 + trialMs });
  expect(looked(trial, begun("running"), 200 + trialMs)).toEqual({ isOver: true });
  // From then on, the update proceeds as fast as replicas start.
  expect(looked(trial, begun("starting"), 300 + trialMs)).toEqual({ isOver: true });
});

test("a crash restarts the trial, even if the replica was never seen down", () => {
  const trial = watchedTrial();
  trial.look(begun("running"), 0);
  expect(looked(trial, begun("running", 1), trialMs)).toEqual({ isOver: false, dueAt: 2 * trialMs });
  trial.look(begun("backoff", 1), trialMs + 1);
  expect(looked(trial, begun("running", 1), 2 * trialMs)).toEqual({ isOver: false, dueAt: 3 * trialMs });
});

test("a later crash revokes the proof until all new replicas have run for the trial time", () => {
  const trial = watchedTrial();
  const both = (first: number, second: number) =>
    stateOf([
      ["new", "running", first],
      ["new", "running", second],
      ["old", "running"],
    ]);
  trial.look(begun("running"), 0);
  expect(looked(trial, begun("running"), trialMs)).toEqual({ isOver: true });
  expect(looked(trial, both(0, 0), 4_000)).toEqual({ isOver: true });
  expect(looked(trial, both(1, 0), 6_000)).toEqual({ isOver: false, dueAt: 6_000 + trialMs });
  expect(looked(trial, both(1, 1), 8_000)).toEqual({ isOver: false, dueAt: 8_000 + trialMs });
  expect(looked(trial, both(1, 1), 8_000 + trialMs)).toEqual({ isOver: true });
});

test("a passing probe or a completed run ends the trial early", () => {
  const action = { kind: "tcp", port: 80 } as const;
  const probe = {
    action,
    initialDelayMs: 0,
    periodMs: 1,
    timeoutMs: 1,
    successThreshold: 1,
    failureThreshold: 1,
  };
  expect(looked(watchedTrial(), begun("running", 0, { readiness: probe }), 0)).toEqual({ isOver: true });
  expect(looked(watchedTrial(), begun("completed"), 0)).toEqual({ isOver: true });
});

test("with `watch`, each replica counts only after that time, regardless of its probes", () => {
  const trial = watchedTrial();
  const watched = (...slots: Parameters<typeof stateOf>[0]): CohortState => {
    const state = stateOf([...slots, ["old", "running"]]);
    return { ...state, spec: { ...state.spec, update: { watchMs: 5_000 } } };
  };
  const counts = (state: CohortState, now: number): readonly boolean[] => {
    const { isWatched } = trial.look(state, now);
    return [...state.promises.values()].map(isWatched);
  };
  expect(looked(trial, watched(["new", "running"]), 0)).toEqual({ isOver: false, dueAt: 5_000 });
  expect(looked(trial, watched(["new", "running"]), 5_000)).toEqual({ isOver: true });
  const two = watched(["new", "running"], ["new", "running"]);
  expect(looked(trial, two, 6_000)).toEqual({ isOver: true, dueAt: 11_000 });
  expect(counts(two, 10_999)).toEqual([true, false, true]);
  expect(counts(two, 11_000)).toEqual([true, true, true]);
});

test("there is no trial if no replica needs replacing", () => {
  expect(looked(watchedTrial(), stateOf([["new", "backoff"]]), 0)).toEqual({ isOver: true });
});
