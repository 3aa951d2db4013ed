import { expect, test } from "bun:test";
import type { Run } from "./job.ts";
import { unmetRun } from "./job-problems.ts";

type Given = Pick<Run, "result"> & Partial<Run>;

/** Run N is due at N * 100 by default. */
function runsOf(given: readonly Given[]): readonly Run[] {
  const plain = { cause: "schedule", tries: 0, completed: 0, completions: 1, nodes: [] };
  return given.map((run, at) => ({ ...plain, number: at + 1, dueMs: (at + 1) * 100, ...run }));
}

const [ok, missed, failed] = [{ result: "ok" }, { result: "missed" }, { result: "failed" }];
const cancelled = { result: "ended", cause: "asked" };

test.each<[string, readonly Given[], number | undefined]>([
  ["a missed run after a success counts", [ok, missed], 2],
  ["a success clears a missed run", [missed, ok], undefined],
  ["an active run does not clear a missed run", [missed, { result: "working" }], 1],
  ["a scheduled run that was stopped counts", [ok, { result: "ended" }], 2],
  ["a manual run that was stopped does not count", [ok, cancelled], undefined],
  ["a manual run that was stopped does not hide a failure", [failed, cancelled], 1],
  ["a run skipped because of a run that succeeds does not count", [ok, { result: "skipped" }], undefined],
  ["a run missed during a run that succeeds does not count", [{ ...ok, endedMs: 250 }, missed], undefined],
  ["a success from before the clock was set back hides nothing", [{ ...ok, dueMs: 9_000 }, missed], 2],
  [
    "a later success on the other side of a partition clears a missed run",
    [missed, { ...ok, isOfOtherSide: true }],
    undefined,
  ],
])("%s", (_name, given, number) => {
  expect(unmetRun(runsOf(given))?.number).toBe(number);
});
