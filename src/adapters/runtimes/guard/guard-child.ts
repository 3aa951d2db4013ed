/**
 * The guard: a watchdog process that stops the instances of exclusive deployments before their lease expires.
 * The guard never depends on the agent, which may be dead, hung, or still creating the container to be
 * killed.
 */
import { readdirSync, writeFileSync } from "node:fs";
import { isErrno, readIfExists } from "../../../linux/files.ts";
import { mountPoints } from "../../../linux/mount-points.ts";
import { sendSignal } from "../../../linux/processes.ts";
import { isWithin } from "../../../model/container/tree-path.ts";
import { dockerIdPattern, dockerScope } from "../docker/cgroup-names.ts";
import {
  cgroupProcesses,
  type CgroupTree,
  killCgroup,
  readCgroupTree,
} from "../monitored/cgroups/cgroups.ts";
import { thawCgroup } from "../monitored/cgroups/freezer.ts";
import { sinceBootMs } from "../../../linux/since-boot.ts";
import { isGuarded, type LeaseTimes, readLeases } from "./lease-file.ts";
import { StopFiles } from "./stop-files.ts";

/**
 * Maximum sleep between checks. Sleeps do not count time in system suspend, so this also limits the delay
 * after a resume.
 */
const pollIntervalMs = 1_000;

/**
 * Entry point. The arguments are the lease file, the guard's pid file, the containers' parent cgroup, and the
 * directory of the replicated volumes.
 */
export async function guardMain([
  leasesPath = "",
  recordPath = "",
  parent = "",
  copiesDirectory = "",
]: readonly string[]): Promise<number> {
  // Use a different process name, so that killing the agent by name spares the guard.
  writeFileSync("/proc/self/comm", "muster-guard");
  disableOomKill();
  const own = String(process.pid);
  writeFileSync(recordPath, own, { mode: 0o600 });
  writeFileSync(1, "ready\n");
  let stopping: ReadonlySet<string> = new Set();
  for (;;) {
    // Exit if another guard has taken over or there is nothing left to guard.
    if (readIfExists(recordPath) !== own) return 0;
    const leases = readLeases(leasesPath);
    if (![...leases.values()].some(isGuarded)) return 0;
    const now = sinceBootMs();
    const due = [...leases].filter(([, { stopAt }]) => stopAt <= now);
    const before = stopping;
    stopping = enforce(new Map(due), now, parent, new StopFiles(leasesPath));
    if (!before.isSubsetOf(stopping) && copiesDirectory !== "") syncMountsIn(copiesDirectory);
    const times = [...leases.values()].flatMap(({ stopAt, until }) => [stopAt, until]);
    const next = Math.min(...times.filter((time) => time > now), now + pollIntervalMs);
    await Bun.sleep(Math.max(1, next - sinceBootMs()));
  }
}

/** Exempts this process from the OOM killer, if permitted. */
function disableOomKill(): void {
  try {
    writeFileSync("/proc/self/oom_score_adj", "-1000");
  } catch (error) {
    if (!isErrno(error, "EACCES", "EPERM")) throw error;
  }
}

/**
 * Kills the containers whose lease has expired, and sends the others their stop signal. Returns the containers
 * that have received the guard's stop signal, and still have time to exit.
 */
function enforce(leases: LeaseTimes, now: number, parent: string, files: StopFiles): ReadonlySet<string> {
  const stopping = new Set<string>();
  if (leases.size === 0) return stopping;
  const tree = readCgroupTree();
  for (const id of childrenOf(tree, parent)) {
    const [, lease] = leases.entries().find(([instance]) => id.startsWith(`${instance}-`)) ?? [];
    if (lease === undefined) continue;
    try {
      const groups = cgroupsOf(tree, `${parent}/${id}`);
      const pids = new Set(groups.flatMap((group) => cgroupProcesses(tree, group)));
      const signal = files.signal(id);
      if (lease.until <= now) {
        if (pids.size > 0) files.markStopped(id);
        for (const group of groups) killCgroup(tree, group);
      } else if (signal !== undefined && pids.size > 0 && files.markStopped(id)) {
        // As in any stop, the main process passes the signal on to its children.
        for (const pid of [...pids].filter((one) => !pids.has(parentOf(one)))) sendSignal(pid, signal);
      }
      // A container that is frozen for a snapshot handles no stop signal and, with cgroup v1, no SIGKILL.
      for (const group of groups) thawCgroup(tree, group);
      if (now < lease.until && pids.size > 0 && files.isStopped(id)) stopping.add(id);
    } catch {
      // The kernel refuses an invalid stop signal, or a read of a cgroup that is being removed. Leases still expire.
    }
  }
  return stopping;
}

/** Starts to send a stopped container's last writes to the second copy, as the agent's unmount would. */
function syncMountsIn(directory: string): void {
  try {
    for (const { path } of mountPoints().filter((mount) => isWithin(mount.path, directory)))
      Bun.spawn(["sync", "-f", path], { stdout: "ignore" }).unref();
  } catch {
    // The guard must go on, also on a machine that cannot start another process.
  }
}

/** Returns a container's cgroup, after those that Docker has made for it. */
function cgroupsOf(tree: CgroupTree, group: string): readonly string[] {
  const docker = [...childrenOf(tree, group)].filter((child) => dockerIdPattern.test(child));
  return [...docker.flatMap((child) => [dockerScope(child), `${group}/${child}`]), group];
}

function parentOf(pid: number): number {
  return Number(/^PPid:\s*(\d+)/m.exec(readIfExists(`/proc/${pid}/status`) ?? "")?.[1]);
}

function childrenOf({ mounts }: CgroupTree, parent: string): ReadonlySet<string> {
  const ids = new Set<string>();
  for (const mount of mounts)
    try {
      for (const entry of readdirSync(`${mount}${parent}`, { withFileTypes: true }))
        if (entry.isDirectory()) ids.add(entry.name);
    } catch (error) {
      if (!isErrno(error, "ENOENT")) throw error;
    }
  return ids;
}
