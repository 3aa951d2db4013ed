/** Reads a cgroup's resource usage, and the traffic counters of a process's network namespace. */
import { readlinkSync } from "node:fs";
import { readIfExists } from "../../../../linux/files.ts";
import type { ContainerUsage } from "../../../../ports/container-runtime.ts";
import type { CgroupTree } from "./cgroups.ts";
import { readStallMicros } from "../../../../linux/pressure.ts";
import { omitUndefined } from "../../../../model/omit-undefined.ts";

export type GroupUsage = Omit<ContainerUsage, "id" | "labels" | "atMs">;

/** cgroup v1 represents "no limit" as the largest multiple of the page size. */
const noLimit = 2 ** 60;
/** Bounds the cost of a sample on a kernel without PSI. */
const threadsReadMax = 32;

export function readUsage(tree: CgroupTree, group: string, pid: number | undefined): GroupUsage {
  const read = readerOf(tree, group);
  const network = pid === undefined ? { receivedBytes: 0, sentBytes: 0 } : readNetwork(pid);
  const cpu = read("cpu", "cpu.stat");
  return {
    cpuMicros: readCpuMicros(tree, group),
    ...omitUndefined({ cpuWaitMicros: readCpuWaitMicros(tree, group) }),
    ...(fieldIn(cpu, "nr_periods") > 0 && { throttledPeriods: fieldIn(cpu, "nr_throttled") }),
    ...(tree.isV2 ? readUnified(read) : readSeparate(read)),
    ...(!tree.controllers.has("memory") && { isMemoryUnknown: true }),
    pids: tree.controllers.has("pids") ? numberIn(read("pids", "pids.current")) : countThreads(tree, group),
    ...network,
  };
}

/** Returns the cgroup's cumulative CPU time, or 0 if the cgroup does not exist. */
export function readCpuMicros(tree: CgroupTree, group: string): number {
  // Every v2 cgroup has `cpu.stat`, even without the cpu controller.
  if (tree.unified !== undefined && !tree.controllers.has("cpuacct"))
    return fieldIn(readIfExists(`${tree.unified}/${group}/cpu.stat`) ?? "", "usage_usec");
  return Math.floor(numberIn(readerOf(tree, group)("cpuacct", "cpuacct.usage")) / 1_000);
}

function countThreads({ mounts, unified }: CgroupTree, group: string): number {
  const lists = mounts.map((mount) => `${mount}/${group}/${mount === unified ? "cgroup.threads" : "tasks"}`);
  return new Set(lists.flatMap((path) => readIfExists(path)?.match(/\d+/g) ?? [])).size;
}

/** Without PSI, adds up the threads' time on a run queue, which is the second field of `schedstat`, in nanoseconds. */
function readCpuWaitMicros(tree: CgroupTree, group: string): number | undefined {
  const stalled =
    tree.unified === undefined ? undefined : readStallMicros(`${tree.unified}/${group}/cpu.pressure`, "some");
  if (stalled !== undefined) return stalled;
  const threads = readerOf(tree, group)("cpu", tree.isV2 ? "cgroup.threads" : "tasks")
    .split("\n", threadsReadMax)
    .filter(Boolean);
  const waits = threads.flatMap((id) => readIfExists(`/proc/${id}/schedstat`)?.split(" ")[1] ?? []);
  return waits.length === 0 ? undefined : waits.reduce((sum, ns) => sum + Math.floor(Number(ns) / 1_000), 0);
}

function readerOf(tree: CgroupTree, group: string): Read {
  return (controller: string, file: string): string => {
    const mount = tree.controllers.get(controller);
    return mount === undefined ? "" : (readIfExists(`${mount}/${group}/${file}`) ?? "");
  };
}

type Read = (controller: string, file: string) => string;
type ControllerUsage = Omit<GroupUsage, "cpuMicros" | "pids" | "receivedBytes" | "sentBytes">;

export function readUnified(read: Read): ControllerUsage {
  const io = read("io", "io.stat");
  return {
    memoryBytes: memoryOf(
      read("memory", "memory.current"),
      fieldIn(read("memory", "memory.stat"), "inactive_file"),
    ),
    memoryLimitBytes: limitIn(read("memory", "memory.max")),
    readBytes: sumOf(io, /\brbytes=(\d+)/g),
    writtenBytes: sumOf(io, /\bwbytes=(\d+)/g),
  };
}

function readSeparate(read: Read): ControllerUsage {
  const io =
    read("blkio", "blkio.throttle.io_service_bytes_recursive") ||
    read("blkio", "blkio.throttle.io_service_bytes");
  return {
    memoryBytes: memoryOf(
      read("memory", "memory.usage_in_bytes"),
      fieldIn(read("memory", "memory.stat"), "total_inactive_file"),
    ),
    memoryLimitBytes: limitIn(read("memory", "memory.limit_in_bytes")),
    readBytes: sumOf(io, /^\d+:\d+ Read (\d+)$/gm),
    writtenBytes: sumOf(io, /^\d+:\d+ Write (\d+)$/gm),
  };
}

function memoryOf(text: string, droppable: number): number {
  return Math.max(0, numberIn(text) - droppable);
}

/** Parses a limit. Returns 0 for unlimited: `max` in v2, or a huge number in v1. */
function limitIn(text: string): number {
  const limit = numberIn(text);
  return limit >= noLimit ? 0 : limit;
}

function numberIn(text: string): number {
  return Math.max(0, Number.parseInt(text, 10) || 0);
}

/** Returns a value from a file of `name value` lines. */
export function fieldIn(text: string, name: string): number {
  const at = `\n${text}`.indexOf(`\n${name} `);
  return at < 0 ? 0 : numberIn(text.slice(at + name.length));
}

function sumOf(text: string, pattern: RegExp): number {
  let sum = 0;
  for (const match of text.matchAll(pattern)) sum += Number(match[1]);
  return sum;
}

function readNetwork(pid: number): Pick<GroupUsage, "receivedBytes" | "sentBytes"> {
  const none = { receivedBytes: 0, sentBytes: 0 };
  if (networkOf(pid) === networkOf("self")) return none;
  return parseNetwork(readIfExists(`/proc/${pid}/net/dev`) ?? "");
}

function networkOf(pid: number | "self"): string {
  try {
    return readlinkSync(`/proc/${pid}/ns/net`);
  } catch {
    return "";
  }
}

/** Parses /proc/PID/net/dev: two header lines, then `name: received ... sent ...`. */
function parseNetwork(text: string): Pick<GroupUsage, "receivedBytes" | "sentBytes"> {
  let receivedBytes = 0;
  let sentBytes = 0;
  for (const line of text.split("\n").slice(2)) {
    const [name, counters] = line.split(":");
    // A VM's tap device repeats the traffic of the replica's interface.
    if (counters === undefined || /^\s*(lo|vmtap\d+)$/.test(name ?? "")) continue;
    const fields = counters.trim().split(/\s+/);
    receivedBytes += numberIn(fields[0] ?? "");
    sentBytes += numberIn(fields[8] ?? "");
  }
  return { receivedBytes, sentBytes };
}
