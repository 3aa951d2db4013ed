/** Reads, kills and removes container cgroups. Supports cgroup v1, hybrid and v2. */
import {
  closeSync,
  constants,
  openSync,
  existsSync,
  readFileSync,
  readdirSync,
  rmdirSync,
  writeFileSync,
} from "node:fs";
import { dirname } from "node:path";
import { cgroupRoot, hasUnifiedRoot, processesBelow } from "../../../../linux/cgroup-root.ts";
import { isErrno, readIfExists } from "../../../../linux/files.ts";
import { sendSignal, SIGKILL } from "../../../../linux/processes.ts";
import type { CgroupFeature } from "../../../../model/usage/cgroup-features.ts";

/** The mounted cgroup hierarchies: one per controller in v1, and a single one in v2. */
export interface CgroupTree {
  /** Mount points of all hierarchies in which a container's group may be. */
  readonly mounts: readonly string[];
  /** Mount points of the available controllers, by name, such as `memory`. */
  readonly controllers: ReadonlyMap<string, string>;
  /** Mount point of the v2 hierarchy, even if it has no controllers. */
  readonly unified: string | undefined;
  readonly isV2: boolean;
}

const used: ReadonlySet<string> = new Set([
  "blkio",
  "cpu",
  "cpuacct",
  "cpuset",
  "freezer",
  "io",
  "memory",
  "pids",
]);

/** Finds the mounted cgroup hierarchies. `mounts` is the text of /proc/self/mounts. */
export function readCgroupTree(mounts = readFileSync("/proc/self/mounts", "utf8")): CgroupTree {
  const found: string[] = [];
  const controllers = new Map<string, string>();
  const add = (names: readonly string[], path: string): void => {
    for (const name of names) if (used.has(name)) controllers.set(name, path);
  };
  let unified: string | undefined;
  let isV2 = true;
  const isRootOnly = hasUnifiedRoot(mounts);
  for (const line of mounts.split("\n")) {
    const [, path, type, options] = line.split(" ");
    if (path === undefined || options === undefined || (isRootOnly && path !== cgroupRoot)) continue;
    if (type === "cgroup2") unified = path;
    else if (type !== "cgroup") continue;
    found.push(path);
    if (type !== "cgroup") continue;
    isV2 = false;
    add(options.split(","), path);
  }
  if (isV2 && unified !== undefined)
    add((readIfExists(`${unified}/cgroup.controllers`) ?? "").trim().split(" "), unified);
  return { mounts: [...new Set(found)], controllers, unified, isV2 };
}

/** Writes a cgroup's control file. Does nothing if the file is missing or the cgroup is being removed. */
export function writeCgroupFile(path: string, value: string): void {
  let fd: number | undefined;
  try {
    // With O_CREAT, the error for a missing file would be EACCES.
    fd = openSync(path, constants.O_WRONLY | constants.O_TRUNC);
    writeFileSync(fd, value);
  } catch (error) {
    if (!isErrno(error, "ENOENT", "ENODEV")) throw error;
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

/** Returns the number of OOM kills in the cgroup. */
export function oomKills(tree: CgroupTree, group: string): number {
  const memory = tree.controllers.get("memory");
  if (memory === undefined) return 0;
  const file = tree.isV2 ? "memory.events" : "memory.oom_control";
  const text = readIfExists(`${memory}${group}/${file}`) ?? "";
  return Number(/^oom_kill (\d+)$/m.exec(text)?.[1] ?? 0);
}

/** Returns the number of forks in the cgroup that the pids limit refused. */
export function refusedForks(tree: CgroupTree, group: string): number {
  const pids = tree.controllers.get("pids");
  if (pids === undefined) return 0;
  return Number(/^max (\d+)$/m.exec(readIfExists(`${pids}${group}/pids.events`) ?? "")?.[1] ?? 0);
}

/** Returns whether swap accounting is enabled, which a swap limit requires. */
export function hasSwapLimit(tree: CgroupTree): boolean {
  const root = tree.controllers.get("memory");
  if (root === undefined) return false;
  if (!tree.isV2) return existsSync(`${root}/memory.memsw.limit_in_bytes`);
  // The v2 root has no limit files, so check its child cgroups.
  return readdirSync(root, { withFileTypes: true }).some(
    (entry) => entry.isDirectory() && existsSync(`${root}/${entry.name}/memory.swap.max`),
  );
}

/** Returns the features that the kernel lacks or has disabled. */
export function missingCgroupFeatures(tree: CgroupTree): readonly CgroupFeature[] {
  const missing = (["memory", "cpu", "pids"] as const).filter((name) => !tree.controllers.has(name));
  return lacksCpuQuota(tree) ? [...missing, "cpu-quota"] : missing;
}

/** Returns whether the cpu controller exists, but was built without CONFIG_CFS_BANDWIDTH. */
function lacksCpuQuota({ controllers, isV2 }: CgroupTree): boolean {
  const root = controllers.get("cpu");
  if (root === undefined) return false;
  if (!isV2) return !existsSync(`${root}/cpu.cfs_quota_us`);
  // The v2 root has no limit files, so check its child cgroups. A child may be removed between two checks.
  return readdirSync(root).some(
    (child) =>
      existsSync(`${root}/${child}/cpu.weight`) &&
      !existsSync(`${root}/${child}/cpu.max`) &&
      existsSync(`${root}/${child}/cpu.weight`),
  );
}

/**
 * Returns the pids in the cgroup and its descendants. With cgroup v2, a container that runs systemd or Docker keeps
 * all its processes in descendants.
 */
export function cgroupProcesses(tree: CgroupTree, group: string): number[] {
  const pids = new Set(tree.mounts.flatMap((mount) => processesBelow(`${mount}${group}`)));
  return [...pids].toSorted((a, b) => a - b);
}

/**
 * Sends SIGKILL to all processes in the cgroup. Writes `cgroup.kill` where available (Linux 5.14), and also
 * signals each pid.
 */
export function killCgroup(tree: CgroupTree, group: string): void {
  if (tree.unified !== undefined)
    try {
      writeFileSync(`${tree.unified}${group}/cgroup.kill`, "1");
    } catch (error) {
      if (!isErrno(error, "ENOENT", "ENODEV", "EOPNOTSUPP", "EACCES")) throw error;
    }
  for (const pid of cgroupProcesses(tree, group)) sendSignal(pid, SIGKILL);
}

/** Removes the cgroup and its descendants from every hierarchy. Returns false if any is still in use. */
export function removeCgroup(tree: CgroupTree, group: string): boolean {
  return tree.mounts.map((mount) => removeGroup(`${mount}${group}`)).every(Boolean);
}

/** The default parent of all node cgroups on a machine. */
const nodesGroup = "/muster";

/** Removes a node's cgroup, and `/muster` too if this was the machine's last node. */
export function removeNodeCgroup(tree: CgroupTree, group: string): void {
  if (!removeCgroup(tree, group) || dirname(group) !== nodesGroup) return;
  for (const mount of tree.mounts) removeIfEmpty(`${mount}${nodesGroup}`);
}

/** Returns whether the cgroup is gone. */
function removeIfEmpty(path: string): boolean {
  try {
    if (existsSync(path)) rmdirSync(path);
    return true;
  } catch (error) {
    if (!isErrno(error, "ENOENT", "EBUSY", "ENOTEMPTY")) throw error;
    return isErrno(error, "ENOENT");
  }
}

function removeGroup(path: string): boolean {
  if (removeIfEmpty(path)) return true;
  try {
    for (const entry of readdirSync(path, { withFileTypes: true }))
      if (entry.isDirectory() && !removeGroup(`${path}/${entry.name}`)) return false;
    return removeIfEmpty(path);
  } catch (error) {
    if (isErrno(error, "ENOENT")) return true;
    throw error;
  }
}
