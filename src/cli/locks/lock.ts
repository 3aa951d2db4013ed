import { formatDuration } from "../../format/duration.ts";
import { sinceBootMs } from "../../linux/since-boot.ts";
import { lockNamePattern, lockNameRule } from "../../model/storage/lock.ts";
import { CommandFailure, Interrupted } from "../../client/failures.ts";
import { LockLost, withLock } from "../../client/locks/with-lock.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { namePattern } from "../../manifest/values/fields.ts";
import { parseDuration } from "../../manifest/values/quantity.ts";
import { connect, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { formatProblem, usageFailure } from "../terminal/failure.ts";
import { flag } from "../terminal/flags.ts";
import { GuardedCommand } from "./guarded-command.ts";
import { lostExitCode } from "./lock-guard.ts";

/** The default store for locks that users name without a store. */
const defaultStore = "locks";

export function registerLock(program: Program, context: CliContext): void {
  program
    .command("lock")
    .argument("<name>", "LOCK, STORE/LOCK or NAMESPACE/STORE/LOCK")
    .argument("<command...>", "the command to run; options after it are passed to the command")
    .option("--timeout <duration>", "how long to wait for the lock (default: forever)", flag(parseDuration))
    .option("--no-wait", "fail immediately if the lock is already held")
    .action(async (name, args, { timeout, wait }, command) => {
      const flags = command.optsWithGlobals();
      const client = connect(flags, context);
      const target = await lockTarget(name, flags.namespace, client);
      const fullName = `${target.store.namespace}/${target.store.name}/${target.lock}`;
      const waiting = new AbortController();
      const isTimed = timeout !== undefined && timeout > 0;
      const timer = isTimed ? setTimeout(() => waiting.abort(), Math.min(timeout, 2 ** 31 - 1)) : undefined;
      const guarded = new GuardedCommand();
      let holder: string | undefined;
      const notHeld = (): CommandFailure => {
        const within = isTimed && wait ? ` after ${formatDuration(timeout)}` : "";
        const how = holder === undefined ? "unavailable" : `held by ${holder}`;
        return new CommandFailure({
          code: "timeout",
          message: `the lock ${fullName} is ${how}${within}; the command did not run`,
        });
      };
      const onWaiting = (by: string | undefined): void => {
        const isFirstHolder = holder === undefined && by !== undefined;
        holder = by ?? holder;
        if (!wait || timeout === 0) throw notHeld();
        if (isFirstHolder && context.console.terminal !== undefined)
          void context.console.writeError(
            formatProblem({ code: "conflict", message: `waiting for the lock ${fullName}, held by ${by}` }),
          );
      };
      const signal = AbortSignal.any([context.console.interrupted, waiting.signal]);
      const options = {
        signal,
        onWaiting,
        now: sinceBootMs,
        onLease: (until: number) => guarded.extendLease(until),
      };
      try {
        context.exitCode = await withLock(client.stores, target, options, (held) => {
          clearTimeout(timer);
          return guarded.run(args, held, context);
        });
        guarded.exitIfInterrupted(context.exitCode);
      } catch (error) {
        if (error instanceof Interrupted && waiting.signal.aborted) throw notHeld();
        if (!(error instanceof LockLost)) throw error;
        const problem = {
          code: "unreachable",
          message: `the lock ${fullName} was lost, so the command was stopped: ${error.message}`,
        } as const;
        await context.console.writeError(
          flags.json === true ? `${JSON.stringify({ problem })}\n` : formatProblem(problem),
        );
        context.exitCode = lostExitCode;
      } finally {
        clearTimeout(timer);
      }
    });
}

/**
 * Parses `LOCK`, `STORE/LOCK` or `NAMESPACE/STORE/LOCK`. Without a store, a command that runs inside a
 * replica uses the store named after its deployment, and a user gets `defaultStore`.
 */
async function lockTarget(text: string, given: string, client: MusterClient) {
  const [lock = "", store, namespace = given, ...more] = text.split("/").toReversed();
  const areNames = [store ?? defaultStore, namespace].every((name) => namePattern.test(name));
  if (more.length > 0 || !areNames || !lockNamePattern.test(lock))
    throw usageFailure(
      `${JSON.stringify(text)} is not a valid lock name`,
      `use LOCK, STORE/LOCK or NAMESPACE/STORE/LOCK; LOCK has ${lockNameRule}`,
    );
  const name = store ?? (await client.self()).deployment?.split("/")[1] ?? defaultStore;
  return { store: { namespace, name }, lock };
}
