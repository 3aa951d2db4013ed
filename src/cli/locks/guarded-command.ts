/** The side of `muster lock` towards the guard of its command. */
import { constants } from "node:os";
import { Descendants, isInForeground } from "../../linux/descendants.ts";
import { dieBy } from "../../linux/inheritance.ts";
import type { HeldLock } from "../../client/locks/with-lock.ts";
import { childCommand } from "../machine/self-command.ts";
import type { CliContext } from "../terminal/console.ts";
import { passedSignals, type GuardOrder } from "./lock-guard.ts";

export class GuardedCommand {
  #until = 0;
  #sawControlC = false;
  #guard: Bun.Subprocess | undefined;

  /** `until` is by `sinceBootMs`. */
  leased(until: number): void {
    this.#until = until;
    this.#order({ until });
  }

  /** Resolves with the command's exit code when none of its processes is left. */
  async run(words: readonly string[], held: HeldLock, context: CliContext): Promise<number> {
    const { env, console, inherited = { ignored: [], fds: [] } } = context;
    const isIgnored = (signal: NodeJS.Signals): boolean =>
      inherited.ignored.includes(constants.signals[signal]);
    const descendants = new Descendants();
    const pass = (signal: NodeJS.Signals): void => {
      if (isIgnored(signal)) return;
      // The terminal has sent these to the command already.
      if (!((signal === "SIGINT" || signal === "SIGQUIT") && isInForeground())) this.#order({ signal });
      else if (signal === "SIGINT") this.#sawControlC = true;
    };
    const others = passedSignals.filter((one) => one !== "SIGINT" && one !== "SIGTERM" && !isIgnored(one));
    const startGuard = () =>
      (this.#guard = Bun.spawn(
        [...childCommand(), "internal-lock", String(this.#until), JSON.stringify(inherited), ...words],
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
    held.signal.addEventListener("abort", () => this.#order("end"));
    let code = await guard.exited;
    // The guard ignores such a signal before it starts the command, so the command has not run yet.
    while (typeof guard.signalCode === "string" && isIgnored(guard.signalCode) && !held.signal.aborted) {
      guard = startGuard();
      code = await guard.exited;
    }
    // A guard that was killed leaves the command to this process.
    if (guard.signalCode !== null) while (descendants.signal("SIGKILL", guard.pid) > 0) await Bun.sleep(20);
    for (const signal of others) process.off(signal, pass);
    undivert?.();
    return code;
  }

  /** If Ctrl-C has ended the command, ends this process by SIGINT too: only then does a shell stop its script. */
  endIfInterrupted(code: number): void {
    if (this.#sawControlC && code === 128 + constants.signals.SIGINT) dieBy("SIGINT");
  }

  #order(order: GuardOrder): void {
    try {
      this.#guard?.send(order);
    } catch {
      // The guard has ended, and `run` is about to see that.
    }
  }
}
