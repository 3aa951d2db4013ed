/** Polls until a write has taken effect, for `--wait`. */
import type { DeploymentKey } from "../../api/deployments.ts";
import type { WriteResponse } from "../../api/writes.ts";
import { ProblemError, hasCode } from "../../model/problems/problem.ts";
import { problemsOf } from "../../model/problems/diagnosis.ts";
import type { DeploymentView } from "../../model/views.ts";
import { AgentUnreachable, Interrupted } from "../failures.ts";
import type { MusterClient } from "../muster-client.ts";
import { CommandFailure } from "../failures.ts";
import { waitFailure, WriteProgress } from "./write-progress.ts";
import { formatAge } from "../../format/duration.ts";
import { formatSymptom } from "../../format/deployment-status.ts";
import { formatReplica } from "../../format/volume-names.ts";
import { allowanceOf, findAllowance, stopAllowance, type Allowance } from "./allowance.ts";
import { PollHistory } from "./poll-history.ts";
import { formatTrial, isWorking } from "./working.ts";

export interface WaitOptions {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  /** Start of the timeout on the `performance` clock. Defaults to the time of the call. */
  readonly beganMs?: number;
  /**
   * Set if the timeout is a default, and shared by concurrent waits: the last time that any of them saw an
   * `Allowance`. The timeout restarts at that time.
   */
  readonly work?: { seenMs: number } | undefined;
  /** Even an explicit timeout pauses while a replica uses its grace period. */
  readonly excludesStops?: boolean;
  /** Called with a human-readable progress line whenever that line changes. */
  readonly onState?: ((state: string) => void) | undefined;
}

/** The poll interval starts short, because most operations finish quickly. */
const firstPauseMs = 20;
const pauseMsMax = 250;

/** The parts of the error message for a wait that times out or is interrupted. */
export interface WaitSubject {
  /** The subject of the message. */
  readonly name: string;
  readonly lacks: string;
  readonly next: string;
}

function arrival({ name, namespace }: DeploymentKey): WaitSubject {
  const next = `the change remains in effect; muster events ${name} -n ${namespace} shows its progress`;
  return { name: `${namespace}/${name}`, lacks: "is still not ready", next };
}

/**
 * Returns the error text for a deletion that is not finished. The hint suggests `inspect` instead of
 * `events`, because a deployment's history is not served while the deployment is being deleted.
 */
function deletion({ name, namespace }: DeploymentKey): WaitSubject {
  const next = `the deletion continues; muster inspect ${name} -n ${namespace} shows what is left`;
  return { name: `${namespace}/${name}`, lacks: "is still not deleted", next };
}

/** Transient errors that occur while a cohort recovers. */
const transientCodes: ReadonlySet<string> = new Set([
  "no-quorum",
  "no-steward",
  "unreachable",
  "too-many-requests",
]);

/**
 * Returns the message of a transient poll error, or undefined if a retry would not help. An unreachable agent
 * is often just restarting.
 */
function transientMessage(error: unknown): string | undefined {
  if (error instanceof Interrupted) return "";
  const isPassing =
    error instanceof AgentUnreachable ||
    (error instanceof ProblemError && transientCodes.has(error.problem.code));
  return isPassing ? error.problem.message : undefined;
}

/**
 * Resolves with the deployment once exactly the desired replicas run the version that `write` declared.
 * Rejects if that can no longer happen: see `WriteProgress`.
 */
export function waitUntilReady(
  client: MusterClient,
  key: DeploymentKey,
  write: WriteResponse,
  options: WaitOptions,
): Promise<DeploymentView> {
  return readinessWaiter(client, key, write)(options);
}

/** Returns a reusable `waitUntilReady`, which remembers each replica's initial restart count across calls. */
export function readinessWaiter(
  client: MusterClient,
  key: DeploymentKey,
  write: WriteResponse,
): (options: WaitOptions) => Promise<DeploymentView> {
  const polls = new PollHistory();
  const fulfilment = new WriteProgress(write, polls);
  return (options) =>
    poll(arrival(key), options, async () => {
      const view = await client.inspect(key);
      const { isDone, onlyOldRemain, ...seen } = fulfilment.check(view);
      return {
        ...seen,
        done: isDone ? view : undefined,
        doneAtTimeout: onlyOldRemain === true ? view : undefined,
        allowance: isDone ? undefined : await findAllowance(client, view, polls),
      };
    });
}

/** Resolves once the replica's restart count exceeds `before`, and the replica runs again. */
export function waitUntilRestarted(
  client: MusterClient,
  key: DeploymentKey,
  { replica, before }: { readonly replica: number; readonly before: number },
  options: WaitOptions,
): Promise<true> {
  const beganMs = performance.now();
  const polls = new PollHistory();
  return poll(arrival(key), options, async () => {
    const view = await client.inspect(key);
    polls.observe(view);
    const one = view.replicas.find((each) => each.replica === replica);
    const problem = problemsOf(view, { nowMs: Date.now() }).find(
      (each) => "replica" in each && each.replica === replica,
    );
    const hasRestarted = one !== undefined && one.restarts > before;
    if (hasRestarted && problem?.needs === "person") throw waitFailure(view, problem);
    const trial = formatTrial(view);
    const state =
      problem === undefined
        ? `${formatReplica(view.name, replica)} is ${one?.phase ?? "gone"}${trial === undefined ? "" : `; ${trial}`}`
        : formatSymptom(problem, view.name);
    const isDone = hasRestarted && isWorking(one) && view.freshness.source === "steward";
    // A replica is reported as running while its containers stop for a restart.
    const stop = hasRestarted ? undefined : one && stopAllowance(view, one, performance.now() - beganMs);
    return {
      done: isDone || undefined,
      state: stop === undefined ? state : "restarting",
      allowance: stop ?? allowanceOf(view, polls),
    };
  });
}

/**
 * Resolves once the deleted deployment is completely gone. A new deployment with the same name also counts as
 * the old one being gone.
 */
export async function waitUntilGone(
  client: MusterClient,
  key: DeploymentKey,
  write: WriteResponse,
  options: WaitOptions,
): Promise<void> {
  const polls = new PollHistory();
  const check = async (): Promise<PollResult<true>> => {
    try {
      const view = await client.inspect(key);
      const isGone = view.epoch > write.epoch || (view.status === "deleted" && view.replicas.length === 0);
      polls.observe(view);
      const state = stillThere(view.replicas.length);
      return { done: isGone || undefined, state, allowance: allowanceOf(view, polls) };
    } catch (error) {
      if (hasCode(error, "not-found")) return { done: true, state: "" };
      throw error;
    }
  };
  await poll(deletion(key), options, check);
}

interface PollResult<T> {
  /** Replaces the advice of the subject if the wait ends in this state. */
  readonly next?: string;
  readonly done: T | undefined;
  readonly state: string;
  /** Requests the next poll after this delay, if that is sooner than the regular interval. */
  readonly againMs?: number;
  readonly allowance?: Allowance | undefined;
  /** The result if the timeout expires in this state, in which only replaced replicas have yet to stop. */
  readonly doneAtTimeout?: T | undefined;
}

export async function poll<T>(
  { name, lacks, next: defaultNext }: WaitSubject,
  options: WaitOptions,
  check: () => Promise<PollResult<T>>,
): Promise<T> {
  const { work, excludesStops = false } = options;
  let { beganMs = performance.now() } = options;
  let polledMs = performance.now();
  let pauseMs = firstPauseMs;
  let state = "";
  let next = defaultNext;
  const report = (now: string): void => {
    if (now !== state) options.onState?.(`${name}: ${now}`);
    state = now;
  };
  for (;;) {
    let againMs = pauseMs;
    let doneAtTimeout: T | undefined;
    try {
      const seen = await check();
      if (seen.done !== undefined) return seen.done;
      const { allowance } = seen;
      report([seen.state, allowance?.text].filter(Boolean).join("; "));
      next = seen.next ?? defaultNext;
      if (work !== undefined && allowance !== undefined) work.seenMs = performance.now();
      if (allowance?.step === "stop") {
        ({ doneAtTimeout } = seen);
        if (excludesStops && doneAtTimeout === undefined) beganMs += performance.now() - polledMs;
      }
      againMs = Math.min(pauseMs, seen.againMs ?? pauseMs);
    } catch (error) {
      const why = transientMessage(error);
      if (why === undefined) throw error;
      if (why !== "") report(why);
    }
    if (options.signal.aborted)
      throw new CommandFailure({
        code: "interrupted",
        message: `stopped waiting for ${name}: ${state}`,
        next,
      });
    polledMs = performance.now();
    if (polledMs + againMs > Math.max(beganMs, work?.seenMs ?? 0) + options.timeoutMs) {
      if (doneAtTimeout !== undefined) return doneAtTimeout;
      throw new CommandFailure({
        code: "timeout",
        message: `${name} ${lacks} after ${formatAge(options.timeoutMs)}: ${state}`,
        next,
      });
    }
    await Bun.sleep(againMs);
    pauseMs = Math.min(pauseMsMax, pauseMs * 1.5);
  }
}

function stillThere(replicas: number): string {
  return replicas === 1 ? "1 replica is still there" : `${replicas} replicas are still there`;
}
