/**
 * The runner of the user's command for `muster lock`. The command is the child of a guard process
 * (lock-guard.ts), which kills the command before the lock's lease expires. `GuardedCommand` starts the
 * guard, and sends the guard signals and lease renewals.
 */
import { constants } from "node:os";
import { Descendants, isInForeground } from "../../linux/descendants.ts";
import { terminateWithSignal } from "../../linux/inheritance.ts";
import type { HeldLock } from "../../client/locks/with-lock.ts";
import { childCommand } from "../machine/self-command.ts";
import type { CliContext } from "../terminal/console.ts";
import { passedSignals, type GuardMessage } from "./lock-guard.ts";

export class GuardedCommand {
  #until = 0;
  #sawControlC = false;
  #guard: Bun.Subprocess | undefined;

  /** Extends the lease. `until` is on the `sinceBootMs` clock. */
  extendLease(until: number): void {
    this.#until = until;
    this.#send({ until });
  }

  /** Runs the command, and resolves with its exit code once all of its processes have exited. */
  async run(args: readonly string[], held: HeldLock, context: CliContext): Promise<number> {
    const { env, console, inherited = { ignored: [], fds: [] } } = context;
    const isIgnored = (signal: NodeJS.Signals): boolean =>
      inherited.ignored.includes(constants.signals[signal]);
    const descendants = new Descendants();
    const pass = (signal: NodeJS.Signals): void => {
      if (isIgnored(signal)) return;
      // In the foreground, the terminal has already sent SIGINT and SIGQUIT to the command, so forwarding
      // them would deliver them twice.
      if (!((signal === "SIGINT" || signal === "SIGQUIT") && isInForeground())) this.#send({ signal });
      else if (signal === "SIGINT") this.#sawControlC = true;
    };
    const others = passedSignals.filter((one) => one !== "SIGINT" && one !== "SIGTERM" && !isIgnored(one));
    const startGuard = () =>
      (this.#guard = Bun.spawn(
        [...childCommand(), "internal-lock", String(this.#until), JSON.stringify(inherited), ...args],
        {
          env: { ...env, MUSTER_LOCK: held.lock, MUSTER_LOCK_FENCE: String(held.fence) },
          stdio: ["inherit", "inherit", "inherit", ...inherited.fds],
          serialization: "json",
          ipc: () => {},
        },
      ));
    let guard = startGuard();
    const undivert = console.divertSignals?.(pass);
    for (const signal of others) process.on(signal, pass);
    held.signal.addEventListener("abort", () => this.#send("end"));
    let code = await guard.exited;
    // A signal that the user's shell ignores can kill the guard only during startup, before the guard ignores
    // that signal too. The command has not started at that point, so it is safe to start the guard again.
    while (typeof guard.signalCode === "string" && isIgnored(guard.signalCode) && !held.signal.aborted) {
      guard = startGuard();
      code = await guard.exited;
    }
    // If the guard was killed, `muster lock` itself must kill the command.
    if (guard.signalCode !== null) while (descendants.signal("SIGKILL", guard.pid) > 0) await Bun.sleep(20);
    for (const signal of others) process.off(signal, pass);
    undivert?.();
    return code;
  }

  /**
   * If Ctrl-C stopped the command, kills `muster lock` with SIGINT too. A shell aborts its script only if the
   * child died from SIGINT, not if the child exited with code 130.
   */
  exitIfInterrupted(code: number): void {
    if (this.#sawControlC && code === 128 + constants.signals.SIGINT) terminateWithSignal("SIGINT");
  }

  #send(message: GuardMessage): void {
    try {
      this.#guard?.send(message);
    } catch {
      // The guard has already exited. `run` is waiting for that exit and handles it.
    }
  }
}
