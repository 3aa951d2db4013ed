import { expect, test } from "bun:test";
import type { Run } from "../../src/model/jobs/job.ts";
import { checkDueTimes, type JobRecord } from "./due-times.ts";

const run: Run = {
  ...{ number: 1, cause: "schedule", dueMs: 0, result: "ok" },
  ...{ tries: 1, completed: 1, completions: 1, nodes: [] },
};
const other: Run = { ...run, isOfOtherSide: true };
const line: Run = { ...run, result: "missed", reason: "no place" };
const first = { dueMs: 0, try: 1 };

test.each<[string, Partial<JobRecord>]>([
  ["", {}],
  ["", { runs: [{ ...run, tries: 2 }], begun: [first, { ...first, try: 2 }] }],
  ["2 tries, listed 1", { begun: [first, { ...first, try: 2 }] }],
  ["", { runs: [run, other], begun: [first, first] }],
  ["", { runs: [line], begun: [] }],
  ["not listed as run, skipped or missed", { runs: [], begun: [] }],
  ["skipped or missed without a reason", { runs: [{ ...line, reason: "" }], begun: [] }],
  ["two runs on the same side of a partition", { runs: [run, run] }],
  ["started 2 times, listed 1", { begun: [first, first] }],
  ["started 2 times, listed 1", { runs: [line, other], begun: [first, first] }],
  ["started 1 times, listed 0", { runs: [line] }],
  ["exclusive, but started 2 times", { isExclusive: true, runs: [run, other], begun: [first, first] }],
  ["listed as ok, but never started", { begun: [] }],
  ["a run at a time that was not due", { dueTimes: [] }],
])("record %#: %s", (words, record) => {
  const { faults } = checkDueTimes({
    isExclusive: false,
    dueTimes: [0],
    runs: [run],
    begun: [first],
    ...record,
  });
  expect(faults).toEqual(words === "" ? [] : [`1970-01-01T00:00:00.000Z: ${words}`]);
});
