/** Measures how busy the machine is, and how long its processes wait, from /proc. */
import { readIfExists } from "../../linux/files.ts";
import { readStallMicros } from "../../linux/pressure.ts";
import type { MachineLoad } from "../../model/usage/thresholds.ts";
import { parseMachineUsage } from "./machine-usage.ts";

/** Returns a function that gives the load since its previous call, and undefined at its first call. */
export function machineLoadReader(now: () => number, proc = "/proc"): () => MachineLoad | undefined {
  let last: Counters | undefined;
  return () => {
    const before = last;
    try {
      last = readCounters(proc, now());
    } catch {
      // An exhausted machine may refuse to open a file. The next call then covers both intervals.
      return undefined;
    }
    return before && loadBetween(before, last);
  };
}

type Counters = ReturnType<typeof readCounters>;

function readCounters(proc: string, atMs: number) {
  const read = (file: string): string => readIfExists(`${proc}/${file}`) ?? "";
  const stat = read("stat");
  // Columns: user nice system idle iowait irq softirq steal.
  const ticks = stat.split(/\s+/, 9).slice(1).map(Number);
  const disks = read("diskstats")
    .split("\n")
    .map((line) => line.trim().split(/\s+/));
  const zfs = read("spl/kstat/zfs/arcstats");
  const zfsBytes = (name: string): number =>
    Number(new RegExp(`^${name} +4 +(\\d+)`, "m").exec(zfs)?.[1] ?? 0);
  return {
    ...parseMachineUsage(stat, read("meminfo")),
    atMs,
    // ZFS shrinks its cache on demand, but MemAvailable does not include that memory.
    reclaimableBytes: Math.max(0, zfsBytes("size") - zfsBytes("c_min")),
    ticks: ticks.reduce((sum, one) => sum + one, 0),
    idle: ticks[3] ?? 0,
    iowait: ticks[4] ?? 0,
    // The agent itself runs while it reads the file.
    runnable: Number(/^procs_running (\d+)/m.exec(stat)?.[1] ?? 1) - 1,
    diskBusyMs: new Map(disks.map((fields) => [fields[2], Number(fields[12] ?? 0)])),
    cpu: readStallMicros(`${proc}/pressure/cpu`, "some"),
    memory: readStallMicros(`${proc}/pressure/memory`, "some"),
    io: readStallMicros(`${proc}/pressure/io`, "full"),
  };
}

function loadBetween(before: Counters, after: Counters): MachineLoad | undefined {
  const [ms, ticks] = [after.atMs - before.atMs, after.ticks - before.ticks];
  if (ms <= 0 || ticks <= 0) return undefined;
  const stalled = (resource: "cpu" | "memory" | "io"): number | undefined => {
    const [from, to] = [before[resource], after[resource]];
    return from === undefined || to === undefined ? undefined : (to - from) / (ms * 1_000);
  };
  const iowait = (after.iowait - before.iowait) / ticks;
  const busyMs = [...after.diskBusyMs].map(([disk, total]) => total - (before.diskBusyMs.get(disk) ?? total));
  return {
    cpuBusy: 1 - (after.idle - before.idle) / ticks - iowait,
    cpuWait: stalled("cpu") ?? Math.min(1, Math.max(0, after.runnable / after.cpuCount - 1)),
    memoryUsed: (after.memoryBytes - after.reclaimableBytes) / after.memoryTotalBytes,
    memoryWait: stalled("memory") ?? 0,
    diskBusy: Math.max(0, ...busyMs) / ms,
    ioWait: stalled("io") ?? iowait,
  };
}
