/** Creates the machines' cgroups, and reads their CPU time and memory, with cgroup v1, hybrid or v2. */
import { existsSync, mkdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { processesByContainer } from "../../src/lab/cgroups.ts";
import { type ProcessMemory, residentMiB } from "./figures.ts";

const top = "/sys/fs/cgroup";
const isV2 = existsSync(join(top, "cgroup.controllers"));
const read = (...path: string[]): string => readFileSync(join(...path), "utf8");
const hierarchies = read("/proc/mounts").match(/\/sys\/fs\/cgroup\S*(?= cgroup2? )/g) ?? [];

/** Creates a cgroup, whose parent must exist and have no processes. Returns its `cgroup.procs` files. */
export function createCgroup(group: string): string[] {
  return hierarchies.map((hierarchy) => {
    const path = join(hierarchy, group);
    const parent = dirname(path);
    mkdirSync(path);
    if (isV2) {
      const controllers = read(parent, "cgroup.controllers").replaceAll(/\w+/g, "+$&");
      writeFileSync(join(parent, "cgroup.subtree_control"), controllers);
    } else if (existsSync(join(path, "cpuset.cpus")))
      for (const file of ["cpuset.cpus", "cpuset.mems"]) writeFileSync(join(path, file), read(parent, file));
    return join(path, "cgroup.procs");
  });
}

/** Returns the CPU time of a cgroup and its descendants, including processes that have exited. */
export function cpuSeconds(group: string): number {
  if (isV2) return Number(/^usage_usec (\d+)/m.exec(read(top, group, "cpu.stat"))?.[1]) / 1e6;
  return Number(read(top, "cpuacct", group, "cpuacct.usage")) / 1e9;
}

/** Returns a function that gives the share of all cores that processes outside the cgroup have used since this call. */
export function watchOtherCpu(group: string): () => number {
  const cores = read("/proc/stat").match(/^cpu\d/gm)?.length ?? 1;
  const others = (): number => cpuSeconds("") - cpuSeconds(group);
  const [before, startedAt] = [others(), performance.now()];
  return () => Math.max(0, ((others() - before) * 1000) / (performance.now() - startedAt) / cores);
}

/** The programs that emulate a machine and start its daemons. */
const emulation = new Set(["nsenter", "dash", "bash", "sleep"]);

/** Returns the resident memory of a machine's processes, except the replicas. */
export function memoryMiB(group: string, replicas: ReadonlySet<number>): number {
  const pids = [...processesByContainer(group).values()].flat().filter((pid) => !replicas.has(pid));
  return residentMiB(pids.flatMap(memoryOf).filter(({ program }) => !emulation.has(program)));
}

function memoryOf(pid: number): ProcessMemory[] {
  try {
    const text = read(`/proc/${pid}/smaps_rollup`);
    const field = (name: string): number => Number(new RegExp(`^${name}: +(\\d+)`, "m").exec(text)?.[1] ?? 0);
    const program = basename(readlinkSync(`/proc/${pid}/exe`));
    return [{ program, anonymousKiB: field("Anonymous"), fileKiB: field("Rss") - field("Anonymous") }];
  } catch {
    // The process has exited.
    return [];
  }
}
