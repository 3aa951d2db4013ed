/**
 * The guard: a watchdog process that kills the instances of exclusive deployments when their lease expires.
 * The guard never depends on the agent, which may be dead, hung, or still creating the container to be
 * killed.
 */
import { readdirSync, writeFileSync } from "node:fs";
import { isErrno, readIfExists } from "../../../linux/files.ts";
import { dockerIdPattern, dockerScope } from "../docker/cgroup-names.ts";
import { killCgroup, readCgroupTree, type CgroupTree } from "../monitored/cgroups/cgroups.ts";
import { sinceBootMs } from "../../../linux/since-boot.ts";
import { isGuarded, readLeases } from "./lease-file.ts";

/**
 * Maximum sleep between checks. Sleeps do not count time in system suspend, so this also limits the delay
 * after a resume.
 */
const pollIntervalMs = 1_000;

/** Entry point. The arguments are the lease file, the guard's pid file, and the containers' parent cgroup. */
export async function guardMain([
  leasesPath = "",
  recordPath = "",
  parent = "",
]: readonly string[]): Promise<number> {
  // Use a different process name, so that killing the agent by name spares the guard.
  writeFileSync("/proc/self/comm", "muster-guard");
  disableOomKill();
  const own = String(process.pid);
  writeFileSync(recordPath, own, { mode: 0o600 });
  writeFileSync(1, "ready\n");
  for (;;) {
    // Exit if another guard has taken over or there is nothing left to guard.
    if (readIfExists(recordPath) !== own) return 0;
    const leases = readLeases(leasesPath);
    if (![...leases.values()].some(isGuarded)) return 0;
    const now = sinceBootMs();
    const expired = [...leases].filter(([, until]) => until <= now).map(([instance]) => instance);
    if (expired.length > 0) killAll(expired, parent);
    const next = Math.min(...[...leases.values()].filter((until) => until > now), now + pollIntervalMs);
    Bun.sleepSync(Math.max(1, next - now));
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

function killAll(instances: readonly string[], parent: string): void {
  const tree = readCgroupTree();
  for (const id of childrenOf(tree, parent))
    if (instances.some((instance) => id.startsWith(`${instance}-`))) killContainer(tree, `${parent}/${id}`);
}

function killContainer(tree: CgroupTree, group: string): void {
  for (const child of childrenOf(tree, group)) {
    if (!dockerIdPattern.test(child)) continue;
    killCgroup(tree, dockerScope(child));
    killCgroup(tree, `${group}/${child}`);
  }
  killCgroup(tree, group);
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
