/**
 * Inspects other processes through /proc. Pids are reused, so most checks also verify the process's identity,
 * by its cgroup or its arguments.
 */
import { readdirSync } from "node:fs";
import { constants } from "node:os";
import { isErrno, readIfExists } from "./files.ts";

export const SIGKILL = constants.signals.SIGKILL;
const exitPollMs = 5;

/**
 * Returns whether `pid` is alive and in the cgroup `group`. Container IDs are never reused, so the cgroup
 * identifies the process.
 */
export function livesInCgroup(pid: number, group: string): boolean {
  if (isDead(readIfExists(`/proc/${pid}/stat`))) return false;
  const groups = readIfExists(`/proc/${pid}/cgroup`) ?? "";
  return groups.split("\n").some((line) => `${line}/`.includes(`${group}/`));
}

/** Returns whether the pid exists, including as a zombie. Does not check identity. */
export function pidExists(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    if (isErrno(error, "ESRCH")) return false;
    throw error;
  }
}

/** Returns a process's arguments; empty for a dead process, a kernel thread, or during an exec. */
export function argumentsOf(pid: number): readonly string[] {
  const text = readIfExists(`/proc/${pid}/cmdline`) ?? "";
  return text === "" ? [] : text.split("\0");
}

/** Whether `pid` is alive and `argument` is one of its arguments. */
export function livesWithArgument(pid: number, argument: string): boolean {
  return argumentsOf(pid).includes(argument);
}

/**
 * Returns whether `pid` is alive and belongs to the container. Before the container's program starts, the
 * process may be outside the cgroup, and has the path of config.json as an argument. During execve(2), /proc
 * shows no arguments, and only the parent identifies the process: conmon has the bundle as an argument.
 */
export function isProcessOf(
  pid: number,
  {
    cgroup,
    paths,
  }: { readonly cgroup: string; readonly paths: Readonly<Record<"config" | "directory", string>> },
): boolean {
  // Check the cgroup first, because reading the arguments can block while a process waits for a volume.
  if (livesInCgroup(pid, cgroup) || livesWithArgument(pid, paths.config)) return true;
  const stat = readIfExists(`/proc/${pid}/stat`);
  return !isDead(stat) && livesWithArgument(Number(stateAndParent(stat)[1]), paths.directory);
}

/**
 * Returns all processes that have `argument` as an argument. Scans all of /proc, so use it only for crash
 * cleanup.
 */
export function processesWithArgument(argument: string): number[] {
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => pid !== process.pid && livesWithArgument(pid, argument));
}

/** Returns whether any thread of the process is still running. A zombie has none. */
export function hasThreads(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).some(
      (thread) => !isDead(readIfExists(`/proc/${pid}/task/${thread}/stat`)),
    );
  } catch (error) {
    if (isErrno(error, "ENOENT", "ESRCH")) return false;
    throw error;
  }
}

/** Resolves when the process has exited, or after the timeout. */
export async function waitForExit(pid: number, timeoutMs: number): Promise<void> {
  const deadline = performance.now() + timeoutMs;
  while (hasThreads(pid) && performance.now() < deadline) await Bun.sleep(exitPollMs);
}

/** Returns whether a process is gone or a zombie, given the text of its /proc/PID/stat. */
function isDead(stat: string | undefined): boolean {
  const [state] = stateAndParent(stat);
  return state === undefined || state === "" || state === "Z" || state === "X";
}

/** Returns the state and the parent's pid from the text of /proc/PID/stat. */
function stateAndParent(stat: string | undefined): readonly string[] {
  // The command name is in parentheses and may contain any character, so the state follows the last `)`.
  return stat?.slice(stat.lastIndexOf(")") + 2).split(" ", 2) ?? [];
}

/** Sends a signal, ignoring a process that no longer exists. */
export function sendSignal(pid: number, signal: number): void {
  try {
    process.kill(pid, signal);
  } catch (error) {
    if (!isErrno(error, "ESRCH")) throw error;
  }
}
