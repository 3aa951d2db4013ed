/** Reads a lab's processes from the host's /proc. */
import { readFileSync, readdirSync, readlinkSync } from "node:fs";

export function allPids(): number[] {
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .map(Number);
}

/** Returns a process's arguments: undefined if it does not exist, and empty for a zombie. */
export function argumentsOf(pid: number): readonly string[] | undefined {
  const text = read(`/proc/${pid}/cmdline`);
  return text?.split("\0").slice(0, -1);
}

/**
 * Returns whether any thread of the process is still running. The main thread of a killed process can be a
 * zombie while other threads are still exiting, and the process's listening sockets accept connections until
 * the last thread has exited.
 */
export function isAlive(pid: number): boolean {
  let threads: readonly string[];
  try {
    threads = readdirSync(`/proc/${pid}/task`);
  } catch {
    return false;
  }
  return threads.some((thread) => {
    const stat = read(`/proc/${pid}/task/${thread}/stat`);
    // The process name is in parentheses and may contain any character, so the state follows the last closing
    // parenthesis.
    return stat !== undefined && !["Z", "X"].includes(stat.charAt(stat.lastIndexOf(")") + 2));
  });
}

export function parentOf(pid: number): number | undefined {
  const match = /^PPid:\s+(\d+)$/m.exec(read(`/proc/${pid}/status`) ?? "");
  return match === null ? undefined : Number(match[1]);
}

/**
 * Returns the pid in the innermost PID namespace, which is 1 for the first process of a container or machine.
 */
export function innerPid(pid: number): number | undefined {
  const match = /^NSpid:.*\s(\d+)$/m.exec(read(`/proc/${pid}/status`) ?? "");
  return match === null ? undefined : Number(match[1]);
}

/** Returns the identifier of the process's PID namespace. */
export function pidNamespace(pid: number): string | undefined {
  try {
    return readlinkSync(`/proc/${pid}/ns/pid`);
  } catch {
    return undefined;
  }
}

/** Sends a signal. Does nothing if the process no longer exists. */
export function killProcess(pid: number, signal: NodeJS.Signals = "SIGKILL"): void {
  try {
    process.kill(pid, signal);
  } catch {
    // The process has already exited.
  }
}

function read(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return undefined;
  }
}
