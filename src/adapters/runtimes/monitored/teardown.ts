/** Removes a container in any state, including after a crash. Every step is idempotent. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { type Clock, pause } from "../../../ports/clock.ts";
import { bundlePaths, listIds, readPid, type BundlePaths, type RuntimeDirectories } from "./bundle/layout.ts";
import { cgroupProcesses, killCgroup, removeCgroup, type CgroupTree } from "./cgroups/cgroups.ts";
import { thawCgroup } from "./cgroups/freezer.ts";
import type { MonitoredContainer } from "./container-kind.ts";
import {
  hasThreads,
  isProcessOf,
  livesWithArgument,
  processesWithArgument,
  sendSignal,
  SIGKILL,
} from "../../../linux/processes.ts";
import type { BundleMetas } from "./bundle/metadata-cache.ts";

/**
 * Time allowed for killed processes to exit. A process that takes longer is stuck in the kernel. conmon gets
 * the same time to record the exit.
 */
const endTimeoutMs = 5_000;
const pollMinMs = 2;
const pollMaxMs = 40;
/**
 * Pause between two scans of /proc, long enough for a forked process to finish its execve(2) even on a slow
 * machine.
 */
const forkToExecMs = 10;

export interface TeardownPorts {
  readonly clock: Clock;
  readonly tree: CgroupTree;
  /** Releases the resources outside the bundle directory. */
  readonly release: () => Promise<void>;
  /** Called just before the bundle directory is removed. */
  readonly keepLog: () => void;
}

/** Removes the container completely. Rejects if a process does not die or a directory cannot be removed. */
export async function tearDown(
  container: MonitoredContainer,
  { clock, tree, release, keepLog }: TeardownPorts,
): Promise<void> {
  const { id, paths, cgroup } = container;
  const pid = readPid(paths.pid);
  if (pid === undefined) await killInterruptedCreate(paths, clock);
  else if (isProcessOf(pid, container)) sendSignal(pid, SIGKILL);
  const isEmpty = () => cgroupProcesses(tree, cgroup).length === 0;
  const wasEmpty = isEmpty();
  if (!wasEmpty) killCgroup(tree, cgroup);
  // cgroup v1 delivers SIGKILL to a frozen process only after the thaw.
  thawCgroup(tree, cgroup);
  if (!wasEmpty && !(await waitUntil(clock, isEmpty)))
    throw new Error(`the processes of container ${id} did not exit after SIGKILL`);
  // Wait for conmon, which records the exit in directories that are removed below.
  await stopMonitor(id, paths, clock);
  await release();
  if (!(await waitUntil(clock, () => removeCgroup(tree, cgroup))))
    throw new Error(`cannot remove the cgroup of container ${id}: the cgroup is still in use`);
  await rm(paths.exit, { force: true });
  keepLog();
  await rm(paths.directory, { recursive: true, force: true });
}

/** Removes image volumes that no container uses. Does nothing if any container's metadata is unreadable. */
export async function removeUnusedVolumes(
  directories: RuntimeDirectories,
  cache: BundleMetas,
): Promise<void> {
  const volumes = listIds(directories.volumes);
  if (volumes.length === 0) return;
  const metas = listIds(directories.containers).map((id) => cache.read(bundlePaths(directories, id)));
  if (metas.includes(undefined)) return;
  const kept = new Set(metas.map((meta) => meta?.volumes));
  for (const id of volumes)
    if (!kept.has(id)) await rm(join(directories.volumes, id), { recursive: true, force: true });
}

async function stopMonitor(id: string, paths: BundlePaths, clock: Clock): Promise<void> {
  const pid = readPid(paths.conmonPid);
  if (pid === undefined) return;
  const isGone = () => !livesWithArgument(pid, id);
  if (await waitUntil(clock, isGone)) return;
  sendSignal(pid, SIGKILL);
  await waitUntil(clock, isGone);
}

/**
 * Kills the conmon and OCI runtime left by an agent that died during create. Both have the bundle directory
 * as an argument. A process shows no arguments during execve(2), so one scan could miss it: two consecutive
 * scans must find nothing.
 */
async function killInterruptedCreate(paths: BundlePaths, clock: Clock): Promise<void> {
  for (let emptyScans = 0; emptyScans < 2; emptyScans += 1) {
    if (emptyScans > 0) await pause(clock, forkToExecMs);
    const working = processesWithArgument(paths.directory);
    if (working.length === 0) continue;
    for (const pid of working) sendSignal(pid, SIGKILL);
    // Wait for all threads to exit. A killed process shows no arguments while its last thread still runs, and
    // that thread may yet create a cgroup.
    await waitUntil(clock, () => working.every((pid) => !hasThreads(pid)));
    emptyScans = -1;
  }
}

/** Polls `condition`, and returns whether it became true before the timeout. */
async function waitUntil(clock: Clock, condition: () => boolean): Promise<boolean> {
  const end = clock.now() + endTimeoutMs;
  for (let pauseMs = pollMinMs; !condition(); pauseMs *= 2) {
    if (clock.now() >= end) return false;
    await pause(clock, Math.min(pauseMs, pollMaxMs));
  }
  return true;
}
