/**
 * Runs a one-off (`muster run --rm`): declares its deployment, attaches the user's console to the container,
 * waits for the exit, and deletes the deployment.
 */
import { isCause } from "../../../model/causes/parse.ts";
import type { ExecSession } from "../../../model/container/exec.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import { deploymentName, type DeploymentSpec } from "../../../model/deployment/spec.ts";
import { mainContainer } from "../../../model/deployment/template.ts";
import type { ReplicaView } from "../../../model/views.ts";
import { AgentUnreachable, CommandFailure } from "../../../client/failures.ts";
import type { MusterClient } from "../../../client/muster-client.ts";
import { poll, waitUntilGone, type WaitSubject } from "../../../client/waiting/wait.ts";
import { attachConsole } from "../../replicas/session-console.ts";
import type { CliContext } from "../../terminal/console.ts";
import { exitCodes, usageFailure } from "../../terminal/failure.ts";
import { copyLogs } from "./logged-output.ts";
import { formatReason } from "../../../format/event-cause.ts";
import { exitCodeOf, progressOf } from "../../../client/one-off/progress.ts";
import { waitForSourceVolumes } from "./source-volumes.ts";
import type { OneOffRun } from "./spec.ts";
import { withoutControlChars } from "../../../model/sanitize.ts";

const signalNumbers = { SIGINT: 2, SIGKILL: 9, SIGTERM: 15 } as const;
/** Progress is printed only if the start takes longer than this. */
const progressDelayMs = 3_000;
/** Interval for checking that the node of a running one-off is still alive. */
const pollIntervalMs = 1_000;
/**
 * How long the fleet may be unreachable before the command fails. The timeout does not limit an image pull.
 */
const unreachableTimeoutMs = 60_000;
const deleteTimeoutMs = 5_000;

/** Runs the one-off and returns its exit code. */
export async function runOneOff(
  client: MusterClient,
  context: CliContext,
  { spec, pins, timeoutMs }: OneOffRun & { readonly timeoutMs: number },
): Promise<number> {
  const { stdin, terminal } = mainContainer(spec.template);
  if (stdin === true && terminal === true && context.console.terminal === undefined)
    throw usageFailure("-it requires a terminal on standard input and output", "omit -t in scripts");
  await waitForSourceVolumes(client, spec, { timeoutMs, signal: context.console.interrupted });
  const run = new OneOffRunner(client, context, spec);
  const undo = context.console.divertSignals?.((signal) => run.interrupt(signal));
  try {
    await client.declare(spec, { createOnly: true, pins });
    return await run.runToCompletion(timeoutMs);
  } finally {
    undo?.();
  }
}

class OneOffRunner {
  readonly #client: MusterClient;
  readonly #context: CliContext;
  readonly #spec: DeploymentSpec;
  readonly #aim: WaitSubject;
  /** Aborted when the caller cancels the run. */
  readonly #cancelled = new AbortController();
  #session: ExecSession | undefined;
  /** Set after a broken connection: whether the container's input or its output is incomplete. */
  #loss: "input" | "output" | undefined;
  /**
   * Whether an attach attempt lost its connection. Attaching starts the container's process, so that attempt
   * may have started the process.
   */
  #mayHaveStarted = false;
  /** The replica's node does not respond, and still has time to return. */
  #isSilent = false;
  #hasSignalled = false;
  #seenMs = performance.now();

  constructor(client: MusterClient, context: CliContext, spec: DeploymentSpec) {
    this.#client = client;
    this.#context = context;
    this.#spec = spec;
    const name = deploymentName(spec);
    this.#aim = { name, lacks: "has not started", next: "run it again, with a longer --timeout if needed" };
  }

  /**
   * Forwards the first signal to the container's process. A second signal cancels the run and kills the
   * process. If the CLI is not attached yet, the first signal already cancels the run.
   */
  interrupt(signal: "SIGINT" | "SIGTERM"): void {
    const isFirst = !this.#hasSignalled && this.#session !== undefined;
    this.#hasSignalled = true;
    this.#session?.signal?.(signalNumbers[isFirst ? signal : "SIGKILL"]);
    if (!isFirst) this.#cancelled.abort();
  }

  async runToCompletion(timeoutMs: number): Promise<number> {
    let shouldCleanUp = true;
    try {
      await this.#begin(timeoutMs);
      const replica = await (this.#session === undefined ? this.#followLog() : this.#follow(this.#session));
      const [container] = replica.containers;
      if (container?.oomKilled === true) await this.#note("was killed: out of memory");
      const exitCode = exitCodeOf(this.#spec, replica);
      const end = container?.lastEnd;
      const wasStopped = end !== undefined && !isCause(end, "exited", "exit-unobserved", "exit-on-leave");
      if (exitCode !== 0 && container?.oomKilled !== true && wasStopped)
        await this.#note(`was stopped: ${formatReason(end)}`);
      if (this.#loss !== undefined) throw lossFailure(this.#aim.name, this.#loss, exitCode);
      return exitCode;
    } catch (error) {
      if (this.#cancelled.signal.aborted) return exitCodes.interrupted;
      // If only the CLI's connection to the fleet was lost, the container may still be running normally, so
      // it is neither killed nor deleted.
      shouldCleanUp = !(error instanceof CommandFailure && error.problem.code === "unreachable");
      // Kill the container's process, because its output has no reader or is already incomplete.
      if (shouldCleanUp) this.#session?.signal?.(signalNumbers.SIGKILL);
      throw error;
    } finally {
      this.#session?.kill();
      if (shouldCleanUp) await this.#delete();
    }
  }

  async #begin(timeoutMs: number): Promise<void> {
    const beganMs = performance.now();
    let lastPrinted = "";
    await poll(this.#aim, { timeoutMs, signal: this.#cancelled.signal }, async () => {
      const { replica, state } = await this.#pollProgress(false);
      if (state !== lastPrinted && performance.now() > beganMs + progressDelayMs)
        await this.#note((lastPrinted = state));
      const phase = replica?.phase;
      if (this.#mayHaveStarted && (phase === "running" || phase === "completed")) this.#loss = "output";
      if (phase === "completed") return { done: true, state };
      if (phase === "starting" || phase === "running") this.#session = await this.#attach();
      return {
        done: this.#session === undefined ? undefined : true,
        state,
        againMs: this.#mayHaveStarted ? pollIntervalMs : 100,
      };
    });
  }

  async #pollProgress(hasBegun: boolean): ReturnType<typeof progressOf> {
    try {
      const progress = await progressOf(this.#client, this.#spec, { hasBegun });
      this.#seenMs = performance.now();
      const isSilent = progress.replica?.phase === "broken";
      if (hasBegun && isSilent && !this.#isSilent) await this.#note(progress.state);
      this.#isSilent = isSilent;
      return progress;
    } catch (error) {
      if (!(error instanceof AgentUnreachable) || performance.now() < this.#seenMs + unreachableTimeoutMs)
        throw error;
      const { name } = this.#aim;
      throw new CommandFailure({
        code: "unreachable",
        message: `${name} may still be running: ${error.problem.message}`,
        next: `muster logs ${name} shows its output, and muster delete ${name} stops it`,
      });
    }
  }

  /** Attaches to the container. Returns undefined if that is not possible yet. */
  async #attach(): Promise<ExecSession | undefined> {
    try {
      return await this.#client.attach(this.#spec, {}, this.#terminal?.size());
    } catch (error) {
      const code = error instanceof ProblemError ? error.problem.code : undefined;
      if (code !== "conflict" && code !== "unreachable") throw error;
      this.#mayHaveStarted ||= code === "unreachable";
      return undefined;
    }
  }

  get #terminal(): CliContext["console"]["terminal"] {
    return mainContainer(this.#spec.template).terminal === true ? this.#context.console.terminal : undefined;
  }

  /**
   * Connects the console to the session, and returns the replica once it has completed. The exit code comes
   * from the deployment's state, because a session cannot distinguish a failed start from an exit.
   *
   * If the connection breaks, the method attaches again. The container's process is killed only if it had not
   * yet received all of its input.
   */
  async #follow(first: ExecSession): Promise<ReplicaView> {
    const passesInput = mainContainer(this.#spec.template).stdin === true;
    const input = { isComplete: !passesInput };
    const join = (session: ExecSession, isFirst: boolean): Promise<unknown> =>
      attachConsole(session, this.#context, {
        terminal: this.#terminal,
        passesInput: passesInput && isFirst,
        detachKeys: [],
        onInputEnd: () => (input.isComplete ||= this.#loss === undefined),
      }).then(
        () => undefined,
        (error: unknown) => error,
      );
    let joined: Promise<unknown> | undefined = join(first, true);
    const options = { timeoutMs: Infinity, signal: this.#cancelled.signal };
    return poll(this.#aim, options, async () => {
      const end = joined === undefined ? undefined : await waitOneInterval(joined, this.#cancelled.signal);
      if (end !== undefined) joined = undefined;
      if (end?.value !== undefined) {
        if (!(end.value instanceof ProblemError)) throw end.value;
        this.#session = undefined;
        this.#loss = input.isComplete ? "output" : "input";
        await this.#note(
          `the connection broke; ${input.isComplete ? "attaching again" : "killing the program"}`,
        );
      }
      const { replica, state } = await this.#pollProgress(true);
      if (this.#session === undefined && replica?.phase !== "completed" && !this.#isSilent) {
        this.#session = await this.#attach();
        // An agent kills the container's process when the input stream breaks, but it may not have noticed
        // yet, so send SIGKILL here too.
        if (!input.isComplete) this.#session?.signal?.(signalNumbers.SIGKILL);
        if (this.#session !== undefined) joined = join(this.#session, false);
      }
      return {
        done: joined === undefined && replica?.phase === "completed" ? replica : undefined,
        state,
        againMs: 30,
      };
    });
  }

  #followLog(): Promise<ReplicaView> {
    const ended = poll(this.#aim, { timeoutMs: Infinity, signal: this.#cancelled.signal }, async () => {
      const { replica, state } = await this.#pollProgress(true);
      return { done: replica?.phase === "completed" ? replica : undefined, state };
    });
    return copyLogs(this.#client, this.#context.console, this.#spec, ended);
  }

  /**
   * Deletes the one-off's deployment. A failure is only printed as a note, so the command still exits with
   * the container's exit code.
   */
  async #delete(): Promise<void> {
    try {
      const write = await this.#client.delete(this.#spec);
      await waitUntilGone(this.#client, this.#spec, write, {
        timeoutMs: deleteTimeoutMs,
        signal: this.#context.console.interrupted,
      }).catch(() => undefined);
    } catch (error) {
      if (!(error instanceof ProblemError || error instanceof AgentUnreachable)) throw error;
      if (error.problem.code !== "not-found")
        await this.#note(`could not be deleted, so remove it with muster delete: ${error.problem.message}`);
    }
  }

  #note(text: string): Promise<void> {
    return this.#context.console.writeError(`${withoutControlChars(`muster: ${this.#aim.name}: ${text}`)}\n`);
  }
}

function lossFailure(name: string, loss: "input" | "output", exitCode: number): ProblemError {
  const result = loss === "input" ? "before its input was complete" : "and some of its output may be missing";
  return new ProblemError({
    code: "unreachable",
    message: `the connection to ${name} broke${loss === "input" ? "" : ","} ${result}; the program exited with ${exitCode}`,
    next: "check what the command has done, then run it again",
  });
}

/** Waits for `work`. Returns undefined after one polling interval, or if the caller has cancelled. */
async function waitOneInterval<T>(
  work: Promise<T>,
  cancelled: AbortSignal,
): Promise<{ readonly value: T } | undefined> {
  if (cancelled.aborted) return undefined;
  const late = Promise.withResolvers<undefined>();
  const timer = setTimeout(late.resolve, pollIntervalMs);
  try {
    return await Promise.race([work.then((value) => ({ value })), late.promise]);
  } finally {
    clearTimeout(timer);
  }
}
