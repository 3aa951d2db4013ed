/** The readers of the kernel's load, cgroup and filesystem counters. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { mkdtempSync, rmSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { cpuDelaysBetween } from "../../src/model/usage/usage-rates.ts";
import { readUsage } from "../../src/adapters/runtimes/monitored/cgroups/cgroup-usage.ts";
import { parseFilesystemUsage, readFilesystemUsage } from "../../src/adapters/system/filesystem-usage.ts";
import { machineLoadReader } from "../../src/adapters/system/machine-load.ts";

let root: string;
beforeEach(() => void (root = mkdtempSync(join(tmpdir(), "muster-readers-"))));
afterEach(() => rmSync(root, { recursive: true }));

async function write(files: Readonly<Record<string, string>>): Promise<void> {
  for (const [name, text] of Object.entries(files)) await Bun.write(join(root, name), text);
}

function psi(some: number, full: number): string {
  const averages = "avg10=1.00 avg60=2.00 avg300=3.00";
  return `some ${averages} total=${some}\nfull ${averages} total=${full}\n`;
}

test.each([
  ["with", { cpuWait: 0.7, memoryWait: 0.2, ioWait: 0.4 }],
  ["without", { cpuWait: 0.5, memoryWait: 0, ioWait: 0.125 }],
])("the machine's load is measured %s PSI", async (mode, waits) => {
  let seconds = 0;
  const read = machineLoadReader(() => seconds * 1_000, root);
  const loads = [];
  for (seconds of [10, 20]) {
    const ticks = [100, 0, 25, 25, 25, 0, 0, 25, 90, 0].map((one) => one * seconds).join(" ");
    await write({
      stat: `cpu  ${ticks}\ncpu0 0\ncpu1 0\nprocs_running 4\n`,
      meminfo: "MemTotal:  1000 kB\nMemAvailable:  100 kB\n",
      "spl/kstat/zfs/arcstats": "c_min  4  102400\nmfu_size  4  1\nsize  4  409600\n",
      diskstats: ` 254  0 vda 1 2 3 4 5 6 7 8 9 ${seconds * 900} 11\n   7  0 loop${seconds} 1 2 3 4 5 6 7 8 9 99999 11\n`,
      ...(mode === "with" && {
        "pressure/cpu": psi(seconds * 700_000, 0),
        "pressure/memory": psi(seconds * 200_000, 0),
        "pressure/io": psi(seconds * 900_000, seconds * 400_000),
      }),
    });
    loads.push(read());
  }
  expect(loads).toEqual([undefined, { cpuBusy: 0.75, memoryUsed: 0.6, diskBusy: 0.9, ...waits }]);
});

function groupUsage(isV2: boolean) {
  const tree = {
    mounts: [root],
    controllers: new Map([["cpu", root]]),
    unified: isV2 ? root : undefined,
    isV2,
  };
  return readUsage(tree, "/", undefined);
}

test("a short burst in cgroup v2 counts as its share of the time, although every period was throttled", async () => {
  await write({ "cpu.stat": "usage_usec 1\nnr_periods 1\nnr_throttled 1\n", "cpu.pressure": psi(0, 0) });
  const before = groupUsage(true);
  await write({
    "cpu.stat": "usage_usec 2\nnr_periods 4\nnr_throttled 4\n",
    "cpu.pressure": psi(200_000, 0),
  });
  expect(cpuDelaysBetween(before, groupUsage(true), 10_000)).toEqual({
    cpuWaitPercent: 2,
    throttledPercent: 3,
  });
});

test("cgroup v1 without PSI gives the waiting time of the threads that still exist", async () => {
  await write({
    "cpu.stat": "nr_periods 9\nnr_throttled 7\nthrottled_time 5\n",
    tasks: `99999999\n${process.pid}\n`,
  });
  expect(groupUsage(false).throttledPeriods).toBe(7);
  expect(groupUsage(false).cpuWaitMicros).toBeGreaterThan(0);
});

test("a cgroup without a limit or threads has neither counter", async () => {
  await write({ "cpu.stat": "nr_periods 0\nnr_throttled 0\n" });
  expect(groupUsage(false)).not.toContainAnyKeys(["throttledPeriods", "cpuWaitMicros"]);
});

test("a directory has the usage of its filesystem, and a missing one has none", async () => {
  const { blocks, bsize } = statfsSync(root);
  expect((await readFilesystemUsage(root))?.freeBytes).toBeWithin(1, blocks * bsize + 1);
  expect(await readFilesystemUsage(join(root, "missing"))).toBeUndefined();
});

test("reserved blocks are not free, and -1 free inodes mean no limit", () => {
  expect(parseFilesystemUsage("ab 1000 100 10 5 77 -1\n")).toMatchObject({
    usedBytes: 90_000,
    freeBytes: 5_000,
    inodes: 0,
  });
});
