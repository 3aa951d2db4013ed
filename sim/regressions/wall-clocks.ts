/** Bugs in which an agent believes a wrong wall clock. */
import type { Regression } from "./regression.ts";

export const wallClocks: readonly Regression[] = [
  {
    bug: "a wrong clock deletes a moved volume's old copy at once",
    patches: [{ file: "node/turn/ages.ts", original: "isPlausible ? claimed : now", replacement: "claimed" }],
    testFile: "./sim/storage/wrong-clocks.test.ts",
    testName: "a moved volume's old copy stays",
  },
  {
    bug: "a machine that restarts daily never deletes an old copy",
    patches: [
      {
        file: "node/turn/ages.ts",
        original: "if (now - this.#savedAt >= saveIntervalMs)",
        replacement: "if (false)",
      },
    ],
    testFile: "./src/node/turn/ages.test.ts",
    testName: "across daily reboots",
  },
  {
    bug: "a wrong clock deletes a replaced copy at once",
    patches: [
      {
        file: "node/replication/replication.ts",
        original: "expired.some((one) => one.copy === copy)",
        replacement: "this.#ports.clock.wallMs() >= (copy.setAsideMs ?? 0) + oldCopyKeptMs",
      },
    ],
    testFile: "./sim/storage/copy-damage.test.ts",
    testName: "a replaced copy expires only",
  },
  {
    bug: "a wrong clock deletes crash output at once",
    patches: [
      {
        file: "node/promises/output/crash-output.ts",
        original: "expired.includes(one)",
        replacement: "this.#wallMs() - one.atMs > keptMs",
      },
    ],
    testFile: "./sim/storage/wrong-clocks.test.ts",
    testName: "crash output stays",
  },
  {
    bug: "a wrong clock deletes the logs of removed containers at once",
    patches: [
      {
        file: "adapters/runtimes/log-archive/file-log-archive.ts",
        original: "(_, at) => (ages[at] ?? 0) >=",
        replacement: "({ lastMs }) => Date.now() - lastMs >=",
      },
    ],
    testFile: "./test/contract/log-archive.files.test.ts",
    testName: "dated 1970 or a year ahead",
  },
  {
    bug: "a corrected clock deletes an upload in progress",
    patches: [
      { file: "server/http/spooled-archive.ts", original: "!inUse.has(directory)", replacement: "true" },
    ],
    testFile: "./src/server/http/spooled-archive.test.ts",
    testName: "before the clock was corrected",
  },
  {
    bug: "a wrong clock drops the tombstones of promises, or keeps them",
    patches: [
      {
        file: "core/supervisor/promises/tombstones.ts",
        original: "{ promise } of oldestFirst) this.#since.set(promise, now)",
        replacement: "{ promise, atMs } of oldestFirst) this.#since.set(promise, atMs - 2e12)",
      },
    ],
    testFile: "./src/core/supervisor/promises/tombstones.test.ts",
    testName: "lasts for its time after a restart",
  },
  {
    bug: "a timestamp from the future postpones the comparison of copies",
    patches: [
      {
        file: "node/replication/verifier.ts",
        original: "Math.abs(clock.wallMs() - endedMs)",
        replacement: "clock.wallMs() - endedMs",
      },
    ],
    testFile: "./sim/storage/wrong-clocks.test.ts",
    testName: "does not postpone the next one",
  },
  {
    bug: "the copies are compared without a pause if the leader's clock differs",
    patches: [
      {
        file: "node/replication/verifier.ts",
        original: "if (this.#endedAt !== undefined)",
        replacement: "if (false)",
      },
    ],
    testFile: "./sim/storage/wrong-clocks.test.ts",
    testName: "does not postpone the next one",
  },
  {
    bug: "a leader keeps the wall clock of its start",
    patches: [
      { file: "node/turn/machine-lane.ts", original: "      this.#followWallClock();\n", replacement: "" },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "dated by the corrected clock",
  },
  {
    bug: "a restarted agent ends a try early after a correction of the clock",
    patches: [
      {
        file: "core/supervisor/promises/promise-table.ts",
        original: "startedMs + stepMs",
        replacement: "startedMs",
      },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "a time limit keeps its rest",
  },
  {
    bug: "a corrected clock ends a run at its deadline early, or a year late",
    patches: [
      {
        file: "core/cohort/jobs/job-controller.ts",
        original: "this.#timers.dueAt(one) <= now",
        replacement: "timeOf(one) <= step.wallMs",
      },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "on time after a correction",
  },
  {
    bug: "a new leader believes the timestamp of one whose clock was behind",
    patches: [
      {
        file: "core/cohort/jobs/run-timers.ts",
        original: "claimed + afterMs >= latest - overdueMsMax",
        replacement: "true",
      },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "under a new leader",
  },
  {
    bug: "a restart of the agent restarts a deadline",
    patches: [
      {
        file: "core/cohort/jobs/run-timers.ts",
        original: "mayBeOld ? now - Math.max(0, wallMs - moment.atMs) : now",
        replacement: "now",
      },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "includes the time before a restart",
  },
  {
    bug: "a job never expires on a machine that restarts daily",
    patches: [
      { file: "core/cohort/jobs/run-timers.ts", original: "now - (ages.get(key) ?? 0)", replacement: "now" },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "with daily restarts",
  },
  {
    bug: "the expiry of a run dated a year ahead expires all later runs",
    patches: [
      { file: "core/cohort/jobs/timeouts.ts", original: "isExact ? timeOf", replacement: "false ? timeOf" },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "takes no later run with it",
  },
  {
    bug: "a schedule is silent for a day after a clock was a day ahead",
    patches: [
      {
        file: "core/cohort/jobs/job-controller.ts",
        original: "correctionMs = 3 * 3_600_000",
        replacement: "correctionMs = 7 * 24 * 3_600_000",
      },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "a schedule continues",
  },
  {
    bug: "a boot in 1970 repeats the last scheduled run",
    patches: [
      {
        file: "core/cohort/jobs/job-controller.ts",
        original: "hasRun ? undefined : runMs",
        replacement: "runMs",
      },
    ],
    testFile: "./sim/deployments/job-clocks.test.ts",
    testName: "a boot in 1970",
  },
  {
    bug: "a restart of the agent ends the warning about its clock",
    patches: [
      {
        file: "node/containers/clock-monitor.ts",
        original: "if (clock.now() < this.#startedAt + joinMs)",
        replacement: "if (false)",
      },
    ],
    testFile: "./sim/observability/clock-warnings.test.ts",
    testName: "also after its restart",
  },
];
