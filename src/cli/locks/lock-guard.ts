/**
 * The guard: the parent process of a command that runs under a lock. The guard is a separate process so that
 * the command is stopped in time even if `muster lock` is killed, suspended or hangs. The guard exits once
 * all of the command's processes have exited.
 */
import { writeFileSync } from "node:fs";
import { constants } from "node:os";
import { Descendants } from "../../linux/descendants.ts";
import { ignoreSignals, InheritingChild, type Inheritance } from "../../linux/inheritance.ts";
import { SystemCallError } from "../../linux/libc.ts";
import { sinceBootMs } from "../../linux/since-boot.ts";
import { lockGraceMs } from "../../client/locks/with-lock.ts";

/**
 * A message to the guard. `until` is the lease expiry on the `sinceBootMs` clock, and `end` means that the
 * lock is lost.
 */
export type GuardMessage = { readonly until: number } | { readonly signal: NodeJS.Signals } | "end";

export const passedSignals = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2"] as const;
/** Exit code when the lock is lost: EX_TEMPFAIL from sysexits.h. */
export const lostExitCode = 75;
const pollIntervalMs = 100;
/** The command gets SIGKILL at least this long before the lease expires. */
const marginMs = 300;
/**
 * Passed to `Descendants.signal` instead of the command's pid once the command's exit code is known, so that
 * the command is reaped like any other descendant.
 */
const noProcess = 0;

/**
 * Runs the guard. The arguments are the initial lease expiry, the signals and file descriptors inherited from
 * the user's shell (`Inheritance`, as JSON), and the command.
 */
export async function lockGuardMain([first = "", json = "", ...command]: readonly string[]): Promise<number> {
  // Rename the process so that killing `muster` by name does not kill the guard.
  writeFileSync("/proc/self/comm", "lock-guard");
  const { ignored, fds } = JSON.parse(json) as Inheritance;
  // The guard must survive the signals below, and does not forward them when it receives them directly. The
  // command gets terminal signals from the terminal, and `muster lock` sends all other signals in a
  // `GuardMessage`.
  for (const signal of [...passedSignals, "SIGTSTP", "SIGTTIN", "SIGTTOU"] as const)
    if (!ignored.includes(constants.signals[signal])) process.on(signal, () => {});
  ignoreSignals(ignored);
  let wake = Promise.withResolvers<undefined>();
  process.on("SIGCHLD", () => wake.resolve(undefined));
  const descendants = new Descendants();
  let until = Number(first);
  let isLost = false;
  const isDue = (): boolean => (isLost ||= sinceBootMs() >= until - lockGraceMs);
  if (isDue()) return lostExitCode;
  const child = start(command, fds);
  if (typeof child === "number") return child;
  process.on("disconnect", () => (isLost = true));
  process.on("message", (message: GuardMessage) => {
    if (message === "end") isLost = true;
    else if ("signal" in message) child.kill(message.signal);
    else if (!isDue()) until = message.until;
  });
  for (let polls = 1; child.poll() === undefined && !isDue(); polls++) {
    wake = Promise.withResolvers();
    await Promise.race([wake.promise, Bun.sleep(pollIntervalMs)]);
    // Reap orphans that have exited.
    if (polls % 50 === 0) descendants.signal(0, child.pid);
  }
  const code = child.poll() ?? lostExitCode;
  const killAt = Math.min(sinceBootMs() + lockGraceMs, until - marginMs);
  descendants.signal("SIGTERM", noProcess);
  while (descendants.signal(sinceBootMs() < killAt ? 0 : "SIGKILL", noProcess) > 0) await Bun.sleep(20);
  return code;
}

/** Starts the command. If that fails, returns the exit code that a shell would use. */
function start(command: readonly string[], fds: readonly number[]): InheritingChild | number {
  try {
    return new InheritingChild(command, process.env, fds);
  } catch (error) {
    if (!(error instanceof SystemCallError)) throw error;
    const isAbsent = error.errno === constants.errno.ENOENT;
    writeFileSync(2, `muster: ${error.message} (${isAbsent ? "not found" : "not executable"})\n`);
    return isAbsent ? 127 : 126;
  }
}
