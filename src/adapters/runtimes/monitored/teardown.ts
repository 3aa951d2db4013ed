/** Removes a container in any state, including after a crash. Every step is idempotent. */
import { rm } from "node:fs/promises";
import { type Clock, pause } from "../../../ports/clock.ts";
import { readPid, type BundlePaths } from "./bundle/layout.ts";
import { cgroupProcesses, killCgroup, removeCgroup, type CgroupTree } from "./cgroups/cgroups.ts";
import type { MonitoredContainer } from "./container-kind.ts";
import {
  argumentsOf,
  hasThreads,
  livesInCgroup,
  livesWithArgument,
  processesWithArgument,
  sendSignal,
  SIGKILL,
} from "./processes.ts";

/**
 * A killed process that outlasts this timeout is stuck in the kernel. conmon gets the same time to record the
 * exit.
 */
const endTimeoutMs = 5_000;
const pollMinMs = 2;
const pollMaxMs = 40;
/** Pause between process scans, to cover the time from fork to exec on a slow machine. */
const forkToExecMs = 10;
/** Time to wait for an exec to finish in a process with a known pid. */
const execTimeoutMs = 50;

export interface TeardownPorts {
  readonly clock: Clock;
  readonly tree: CgroupTree;
  /** Releases the resources outside the bundle directory. */
  readonly release: () => Promise<void>;
}

/** Removes the container completely. Rejects if a process does not die or a directory cannot be removed. */
export async function tearDown(
  container: MonitoredContainer,
  { clock, tree, release }: TeardownPorts,
): Promise<void> {
  const { id, paths, cgroup } = container;
  const pid = readPid(paths.pid);
  if (pid === undefined) await killInterruptedCreate(paths, clock);
  else await killProcess(pid, container, clock);
  if (cgroupProcesses(tree, cgroup).length > 0) killCgroup(tree, cgroup);
  const isEmpty = () => cgroupProcesses(tree, cgroup).length === 0;
  if (!(await waitUntil(clock, isEmpty))) throw new Error(`processes of ${id} did not exit after SIGKILL`);
  // Wait for conmon, which records the exit in directories that are removed below.
  await stopMonitor(id, paths, clock);
  await release();
  if (!(await waitUntil(clock, () => removeCgroup(tree, cgroup))))
    throw new Error(`the cgroup of ${id} is still in use`);
  await rm(paths.exit, { force: true });
  await rm(paths.directory, { recursive: true, force: true });
}

/**
 * Kills `pid` if it belongs to the container: it is in its cgroup or, before the program starts, has the
 * config path as an argument. A process has no arguments during an exec, so wait briefly in that case. Other
 * arguments mean that the pid has been reused.
 */
async function killProcess(pid: number, { paths, cgroup }: MonitoredContainer, clock: Clock): Promise<void> {
  const end = clock.now() + execTimeoutMs;
  for (;;) {
    // Read the arguments once, because an exec may start or finish between two reads.
    const args = argumentsOf(pid);
    if (args.includes(paths.config) || livesInCgroup(pid, cgroup)) return sendSignal(pid, SIGKILL);
    if (args.length > 0 || !hasThreads(pid) || clock.now() >= end) return;
    await pause(clock, 1);
  }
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
 * Kills the conmon and OCI runtime left by an agent that died during create. Both have the bundle as an
 * argument. A process in the middle of an exec has no arguments, so two consecutive scans must find nothing.
 */
async function killInterruptedCreate(paths: BundlePaths, clock: Clock): Promise<void> {
  for (let emptyScans = 0; emptyScans < 2; emptyScans += 1) {
    if (emptyScans > 0) await pause(clock, forkToExecMs);
    const working = processesWithArgument(paths.directory);
    if (working.length === 0) continue;
    for (const pid of working) sendSignal(pid, SIGKILL);
    // A process loses its arguments before its last thread exits, and that thread may still create a cgroup.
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
