/**
 * A freeze that ends without the agent. A watchdog shell thaws the container at the deadline, and as soon as the
 * agent dies. The watchdog has its own cgroup beside the containers, so that a kill of the agent's whole systemd
 * unit spares it. That cgroup also shows the next agent which container to thaw, if the watchdog was killed too.
 */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { sendSignal, SIGKILL } from "../../../../linux/processes.ts";
import { type Clock, pause } from "../../../../ports/clock.ts";
import type { TimedFreeze } from "../../../../ports/container-runtime.ts";
import { cgroupProcesses, type CgroupTree, removeCgroup } from "./cgroups.ts";
import { createCgroup } from "./create-cgroup.ts";
import { freezeCgroup, isFrozen, thawCgroup, thawWrites } from "./freezer.ts";

export interface FreezeTarget {
  readonly tree: CgroupTree;
  readonly cgroup: string;
  readonly watchdogCgroup: string;
}

/**
 * The arguments are pairs of a value and a control file. The first line of input has the seconds until the
 * deadline. The end of the input thaws again, because a stalled agent may freeze after the deadline.
 */
const script = `
thaw() { while [ $# -gt 0 ]; do echo "$1" >"$2"; shift 2; done; }
trap 'thaw "$@"; kill -s KILL 0' EXIT HUP INT TERM
echo -1000 >/proc/self/oom_score_adj
read -r seconds || exit
{ sleep "$seconds"; thaw "$@"; } &
read -r _`;

const removalAttemptsMax = 50;
const removalPauseMs = 5;

/** Implements `ContainerRuntime.freezeFor`. */
export async function freezeCgroupFor(
  target: FreezeTarget,
  clock: Clock,
  limitMs: number,
  signal: AbortSignal,
): Promise<TimedFreeze> {
  const { tree, cgroup } = target;
  if (isFrozen(tree, cgroup)) {
    // An agent may have died before a sleeping replica's freeze was complete.
    await freezeCgroup(tree, cgroup, clock);
    return { end: async () => isFrozen(tree, cgroup) };
  }
  const deadline = clock.now() + limitMs;
  const stopWatchdog = await startWatchdog(target, clock, deadline);
  const thaw = async (): Promise<void> => {
    thawCgroup(tree, cgroup);
    await stopWatchdog();
  };
  const isEmpty = (): boolean => cgroupProcesses(tree, cgroup).length === 0;
  try {
    await freezeCgroup(tree, cgroup, clock, signal);
  } catch (error) {
    await thaw();
    if (!isEmpty()) throw error;
  }
  // The cgroup of a container that has just exited may be removed at any time.
  const hasExited = isEmpty();
  return {
    end: async () => {
      const hasLasted = hasExited || (isFrozen(tree, cgroup) && clock.now() < deadline);
      await thaw();
      return hasLasted;
    },
  };
}

/** Ends a timed freeze that was left behind, and removes the cgroup of its watchdog. */
export function endAbandonedFreeze({ tree, cgroup, watchdogCgroup }: FreezeTarget): void {
  if (!tree.mounts.some((mount) => existsSync(`${mount}${watchdogCgroup}`))) return;
  thawCgroup(tree, cgroup);
  removeCgroup(tree, watchdogCgroup);
}

/** Returns a function that kills the watchdog. */
async function startWatchdog(
  { tree, cgroup, watchdogCgroup }: FreezeTarget,
  clock: Clock,
  deadline: number,
): Promise<() => Promise<void>> {
  if (Bun.which("sleep") === null) throw new Error("the program sleep is missing; install coreutils");
  const child = Bun.spawn(["/bin/sh", "-c", script, "thaw-watchdog", ...thawWrites(tree, cgroup).flat()], {
    stdio: ["pipe", "ignore", "ignore"],
    env: { PATH: process.env["PATH"] ?? "/usr/bin:/bin" },
    cwd: "/",
    detached: true,
  });
  const stop = async (): Promise<void> => {
    if (child.exitCode === null && child.signalCode === null) sendSignal(-child.pid, SIGKILL);
    await child.exited;
    for (let count = 0; count < removalAttemptsMax && !removeCgroup(tree, watchdogCgroup); count++)
      await pause(clock, removalPauseMs);
  };
  try {
    for (const path of createCgroup(tree, watchdogCgroup, { cpuMillis: 0, memoryBytes: 0, pids: 0 }))
      await writeFile(path, String(child.pid));
    await child.stdin.write(`${(Math.max(0, Math.ceil(deadline - clock.now())) / 1_000).toFixed(3)}\n`);
    await child.stdin.flush();
  } catch (error) {
    await stop();
    throw error;
  }
  return stop;
}
