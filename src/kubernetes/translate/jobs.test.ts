import { expect, test } from "bun:test";
import { specOf, workload } from "./testing/objects.ts";

test.each([
  ["*/2 * 1", "1-31/2 * 1"],
  ["1 * */2", "1 * 0-6/2"],
  ["* * 1/2", "* * 1-6/2"],
  ["? * MON/2,2-4/2", "* * MON-6/2,2-4/2"],
  ["*/1 * 1", "* * 1"],
  ["5,* * 1", "* * 1"],
  ["*/2 * *", "*/2 * *"],
])("the day fields %s of a CronJob become %s", (days, translated) => {
  const { job } = specOf(workload({ kind: "CronJob", spec: `schedule: "0 0 ${days}"` }));
  expect(job?.schedule).toBe(`0 0 ${translated}`);
});

test.each([
  ["ttlSecondsAfterFinished: 0, activeDeadlineSeconds: 9", { expireAfterMs: 5_000, deadlineMs: 9_000 }],
  ["parallelism: 3", { completionMode: "queue", completions: 3, failureLimit: 7 }],
  ["completionMode: Indexed, completions: 4, backoffLimitPerIndex: 1", { tries: 2, failedCompletions: 4 }],
  ["parallelism: 0, completions: 2", { paused: true }],
])("a Job with %s gets %j", (spec, job) => {
  expect(specOf(workload({ kind: "Job", spec })).job).toMatchObject(job);
});
