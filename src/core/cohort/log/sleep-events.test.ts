import { beforeEach, expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { isSleepEvent } from "../../../model/cohort/event.ts";
import type { SleepStatus } from "../../../model/deployment/sleep.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { initialCohortState } from "../bootstrap.ts";
import type { CohortState } from "../state.ts";
import { slotsThatRan } from "../versions/past-runs.ts";
import { applyCommand } from "./apply.ts";
import type { LeaderChange } from "./commands.ts";
import { consecutiveSleepsMax, sleepsMax } from "./sleep-events.ts";

let state: CohortState;
let atMs: number;

function apply(change: LeaderChange): void {
  state = applyCommand(state, { ...change, atMs, actor: "a", proposal: 0 }, state.index + 1).state;
}

function report(...statuses: readonly (SleepStatus | undefined)[]): void {
  for (const sleep of statuses) {
    const running = { promise: "g/1", phase: "running", restarts: 0, sinceMs: 0, containers: [] } as const;
    const one = { ...running, seq: state.index, ready: sleep !== "timed-out", ...omitUndefined({ sleep }) };
    apply({ kind: "report", batches: [{ node: "a", reports: [one] }] });
  }
}

const kinds = (): readonly string[] => state.history.map(({ kind }) => kind);

beforeEach(() => {
  atMs = 0;
  const spec = { namespace: "shop", name: "web", replicas: 1, template: singleContainer({ image: "web" }) };
  const cohort = { group: "g", deployment: "d".repeat(32), epoch: 1, founder: "a", voters: ["a"] };
  state = initialCohortState({ ...cohort, spec, templateHash: "web", requestId: "create", atMs });
  apply({
    kind: "award",
    templateHash: "web",
    awards: [{ replica: 0, node: "a" }],
    reason: asCause("best offer"),
  });
  report(undefined);
});

test("a wake that times out is recorded as unready, and as awake once the replica is ready", () => {
  report("asleep", "waking", "timed-out", undefined);
  expect(kinds().slice(-5)).toEqual(["running", "asleep", "unready", "ready", "awake"]);
});

test("a replica that sleeps a thousand times a day adds one sleep and one wake per day", () => {
  const before = kinds();
  for (let sleeps = 0; sleeps < 3_500; sleeps++) {
    report("asleep", undefined);
    atMs += 86_400;
  }
  const pairs = Array.from({ length: consecutiveSleepsMax + 3 }, () => ["asleep", "awake"]);
  expect(kinds()).toEqual([...before, ...pairs.flat()]);
  expect(state.history.at(-2)?.cause).toEndWith("recorded once a day");
  expect(state.historyCount).toBe(state.history.length);
});

test("sleeps between other events fill only a part of the history", () => {
  for (let round = 0; round < 2 * sleepsMax; round++)
    report("asleep", undefined, "asleep", "timed-out", undefined);
  expect(state.history.filter(isSleepEvent)).toHaveLength(2 * sleepsMax);
});

test("a replica that falls asleep soon after its start still counts as having run", () => {
  report("asleep");
  expect([...slotsThatRan(state.history, 60_000)]).toEqual([0]);
});
