import { expect, test } from "bun:test";
import {
  levels,
  measureFilesystem,
  measureMachine,
  measureThrottling,
  nextWarnings,
  type WarningState,
} from "./thresholds.ts";

/** Returns the numbers of the samples, of 200, at which the warning begins or ends. */
function changes(percentAt: (sample: number) => number | undefined): readonly number[] {
  let state: WarningState = { active: [], counts: new Map() };
  return Array.from({ length: 200 }, (_, at) => at + 1).filter((sample) => {
    const before = state.active.length;
    state = nextWarnings(state, [measureThrottling("main", percentAt(sample))]);
    return state.active.length !== before;
  });
}

test.each<[string, (sample: number) => number | undefined, number[]]>([
  ["begins after three minutes, and ends after five", (at) => (at <= 50 ? 90 : 0), [18, 80]],
  ["does not begin for a burst every other minute", (at) => (at % 12 < 6 ? 100 : 0), []],
  ["begins despite short pauses", (at) => (at % 10 === 0 ? 0 : 100), [22]],
  ["stays between the thresholds", (at) => (at <= 20 ? 26 : 11), [18]],
  ["stays if the load comes and goes every four minutes", (at) => (at % 48 < 24 ? 100 : 0), [18]],
  ["stays while the value is unknown", (at) => (at <= 20 ? 100 : undefined), [18]],
])("a warning %s", (_name, percentAt, expected) => {
  expect(changes(percentAt)).toEqual(expected);
});

test.each([
  ["a container at its CPU limit", { cpuWait: 1 }, []],
  ["busy CPUs without waiting", { cpuBusy: 1 }, []],
  ["busy CPUs with waiting", { cpuBusy: 1, cpuWait: 0.6 }, ["cpu"]],
  ["a container at its memory limit", { memoryWait: 0.9 }, []],
  ["thrashing", { memoryWait: 0.3, memoryUsed: 0.8 }, ["memory"]],
  ["little available memory", { memoryUsed: 0.96 }, ["memory"]],
  ["iowait with idle disks", { ioWait: 1 }, []],
  ["iowait with a busy disk", { ioWait: 0.4, diskBusy: 1 }, ["io"]],
])("a machine with %s (%j) is short of %j", (_name, load, expected) => {
  const idle = { cpuBusy: 0.1, cpuWait: 0, memoryUsed: 0.3, memoryWait: 0, diskBusy: 0, ioWait: 0 };
  const high = measureMachine({ ...idle, ...load }).filter(({ level }) => level === levels.high);
  expect<readonly string[]>(high.map(({ warning }) => warning.kind)).toEqual(expected);
});

test.each([
  [90, 10, levels.high],
  [87, 13, levels.between],
  [9_500, 500, levels.low],
  [0, 0, levels.low],
])("a filesystem with %d GiB used, %d GiB free and no inode limit has level %d", (used, free, level) => {
  const usage = { id: "", usedBytes: used * 2 ** 30, freeBytes: free * 2 ** 30, inodes: 0, freeInodes: 0 };
  expect(measureFilesystem({}, usage).map((one) => one.level)).toEqual([level, levels.low]);
});
