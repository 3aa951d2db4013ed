/**
 * The parent of a command under a lock. It is a process of its own, so that the command ends in time also when
 * `muster lock` is killed, stopped or hangs. It ends when nothing is left of the command.
 */
import { writeFileSync } from "node:fs";
import { constants } from "node:os";
import { Descendants } from "../../linux/descendants.ts";
import { ignoreSignals, InheritingChild, type Inheritance } from "../../linux/inheritance.ts";
import { SystemCallError } from "../../linux/libc.ts";
import { sinceBootMs } from "../../linux/since-boot.ts";
import { lockGraceMs } from "../../client/locks/with-lock.ts";

/** `until`: the end of the lease by `sinceBootMs`. `end`: the lock is lost. */
export type GuardOrder = { readonly until: number } | { readonly signal: NodeJS.Signals } | "end";

export const passedSignals = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGUSR1", "SIGUSR2"] as const;
/** EX_TEMPFAIL of sysexits.h. */
export const lostExitCode = 75;
const lookMs = 100;
/** SIGKILL goes out so long before the lease ends. */
const marginMs = 300;
/** Once the exit code is known, the command is reaped like any other descendant. */
const noProcess = 0;

/** `words`: the end of the first lease, the caller's `Inheritance` as JSON, and the command. */
export async function lockGuardMain([first = "", json = "", ...command]: readonly string[]): Promise<number> {
  // Who ends `muster` by its name does not mean this one.
  writeFileSync("/proc/self/comm", "lock-guard");
  const { ignored, fds } = JSON.parse(json) as Inheritance;
  // The command gets those of a terminal by itself, and the others by an order.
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
  process.on("message", (order: GuardOrder) => {
    if (order === "end") isLost = true;
    else if ("signal" in order) child.kill(order.signal);
    else if (!isDue()) until = order.until;
  });
  for (let looks = 1; child.poll() === undefined && !isDue(); looks++) {
    wake = Promise.withResolvers();
    await Promise.race([wake.promise, Bun.sleep(lookMs)]);
    // Orphans that have ended are reaped.
    if (looks % 50 === 0) descendants.signal(0, child.pid);
  }
  const code = child.poll() ?? lostExitCode;
  const killAt = Math.min(sinceBootMs() + lockGraceMs, until - marginMs);
  descendants.signal("SIGTERM", noProcess);
  while (descendants.signal(sinceBootMs() < killAt ? 0 : "SIGKILL", noProcess) > 0) await Bun.sleep(20);
  return code;
}

/** Or the code that a shell ends with when it cannot. */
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
