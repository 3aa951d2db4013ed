/**
 * A job: a deployment whose replicas run to completion, once or on a schedule.
 * docs/internals/protocols/jobs.md has the rules.
 */
import type { NodeId } from "../ids.ts";
import type { OpenEnum } from "../open-enum.ts";
import { backoffMs } from "../backoff.ts";

/**
 * The policy for a run that is due while another run is active. The new run is skipped, waits (at most one
 * run can wait), or replaces the active run.
 */
export const overlaps = ["skip", "wait", "replace"] as const;
export type Overlap = (typeof overlaps)[number];

/**
 * A deployment's `job` field with defaults resolved. The spec's `replicas` only says whether the job is
 * enabled (1) or stopped (0), and the template's `restart` is `restartOfJob`.
 */
export interface JobSpec {
  /**
   * Five cron fields, or a shorthand such as `@daily`. If undefined, the job runs once when it is created,
   * and again when its template changes.
   */
  readonly schedule?: string;
  /** The IANA name of the schedule's time zone. */
  readonly timeZone: string;
  /** Maximum tries per completion. A try whose node dies counts towards the limit. */
  readonly tries: number;
  /** Time limit per try. Unlimited if undefined. */
  readonly timeLimitMs?: number;
  readonly overlap: Overlap;
  /** How late a run may start after its due time. Defaults to the time until the next due time. */
  readonly startWithinMs?: number;
  /** The number of completions that must succeed in one run. */
  readonly completions: number;
  /** The number of completions that run at the same time. */
  readonly parallel: number;
  // The remaining fields are described in src/manifest/schemas/job-schema.ts.
  readonly paused?: true;
  readonly concurrentRuns?: number;
  readonly backoffMs?: number;
  readonly retryInPlace?: true;
  readonly failureLimit?: number;
  readonly failedCompletions?: number;
  readonly completionMode?: (typeof completionModes)[number];
  readonly deadlineMs?: number;
  readonly expireAfterMs?: number;
  readonly waitForImage?: true;
  readonly updateRun?: true;
}

export const completionModes = ["indexed", "queue"] as const;

export const jobDefaults: JobSpec = {
  timeZone: "UTC",
  tries: 3,
  overlap: "skip",
  completions: 1,
  parallel: 1,
};

export const triesMax = 100;
export const completionsMax = 10_000;
export const parallelMax = 100;
export const concurrentRunsMax = 10;
/** Maximum length of a schedule, and of a time zone's name. */
export const scheduleLengthMax = 256;
/** The number of runs that a job retains, in addition to the last successful and the last failed one. */
export const runsKept = 10;
/** Runs kept from the losing sides of partitions. Each due time can have a run from several sides. */
export const mergedRunsKept = 30;
/** How much of a run's output the cohort's state retains. */
export const outputBytesKept = 4 * 1024;

const tryPausesMs = [10_000, 60_000, 300_000] as const;
const backoffMsMax = 360_000;

/** Returns the backoff delay after `failed` failed tries. */
export function pauseAfterMs(failed: number, firstMs?: number): number {
  if (firstMs !== undefined) return backoffMs(firstMs, Math.max(firstMs, backoffMsMax), failed - 1);
  return tryPausesMs[failed - 1] ?? tryPausesMs[2];
}

/** Returns whether the settings suspend the run itself. The pause of a schedule affects only later runs. */
export function pausesRun(job: JobSpec | undefined): boolean {
  return job?.paused === true && job.schedule === undefined;
}

export function deletesItself(job: JobSpec | undefined): boolean {
  return job?.expireAfterMs !== undefined && job.schedule === undefined;
}

export function restartOfJob({ tries }: Pick<JobSpec, "tries">): "never" | "on-failure" {
  return tries === 1 ? "never" : "on-failure";
}

/** Returns the maximum number of simultaneous replicas for this spec. */
export function replicasAtOnce({
  replicas,
  job,
}: {
  readonly replicas: number;
  readonly job?: JobSpec;
}): number {
  if (job === undefined || replicas === 0) return replicas;
  return Math.min(job.parallel, job.completions) * (job.concurrentRuns ?? 1);
}

/**
 * Formats a job's settings. Equal text implies equal settings. The text is stored in histories, so it must
 * not change.
 */
export function formatJob(job: JobSpec | undefined): string {
  if (job === undefined) return "no job";
  const { schedule, timeZone, tries, timeLimitMs, overlap, startWithinMs, completions, parallel } = job;
  const settings = [
    timeZone !== jobDefaults.timeZone && `time zone ${timeZone}`,
    tries !== jobDefaults.tries && `tries ${tries}`,
    timeLimitMs !== undefined && `time limit ${timeLimitMs / 1_000} s`,
    overlap !== jobDefaults.overlap && `overlap ${overlap}`,
    startWithinMs !== undefined && `start within ${startWithinMs / 1_000} s`,
    completions !== jobDefaults.completions && `completions ${completions}`,
    parallel !== jobDefaults.parallel && `parallel ${parallel}`,
    job.paused === true && "paused",
    job.concurrentRuns !== undefined && `concurrent runs ${job.concurrentRuns}`,
    job.backoffMs !== undefined && `backoff ${job.backoffMs / 1_000} s`,
    job.retryInPlace === true && "retry in place",
    job.failureLimit !== undefined && `failure limit ${job.failureLimit}`,
    job.failedCompletions !== undefined && `failed completions ${job.failedCompletions}`,
    job.completionMode ?? false,
    job.deadlineMs !== undefined && `deadline ${job.deadlineMs / 1_000} s`,
    job.expireAfterMs !== undefined && `expire after ${job.expireAfterMs / 1_000} s`,
    job.waitForImage === true && "wait for image",
    job.updateRun === true && "update run",
  ].filter((text) => text !== false);
  const when = schedule === undefined ? "job once" : `job at "${schedule}"`;
  return settings.length === 0 ? when : `${when} (${settings.join(", ")})`;
}

export interface Schedule {
  readonly schedule: string;
  readonly timeZone: string;
}

/** The due times around a given moment, as wall-clock milliseconds since the Unix epoch. */
export interface DueTimes {
  /** The latest due time at or before the moment, if any. */
  readonly lastMs: number | undefined;
  /** The first due time after the moment. Undefined if there is none, or the schedule cannot be parsed. */
  readonly nextMs: number | undefined;
}

/**
 * Computes a schedule's due times around `atMs`, and never throws. Only the leader calls it, because nodes on
 * different releases may have different time zone rules, and could disagree.
 */
export type Calendar = (schedule: Schedule, atMs: number) => DueTimes;

export const noCalendar: Calendar = () => ({ lastMs: undefined, nextMs: undefined });

/** The part of an award that identifies its run. One promise is one try of one completion. */
export interface RunTerms {
  readonly number: number;
  readonly dueMs: number;
  /** Counted from 0. */
  readonly completion: number;
  /** Counted from 1. */
  readonly try: number;
  readonly timeLimitMs?: number;
  /** The first delay before a container restarts in place. */
  readonly backoffMs?: number;
}

/**
 * Returns the environment variables that identify a try to its containers. `MUSTER_DUE` is in Unix seconds.
 */
export function runVariables(run: RunTerms): Readonly<Record<string, string>> {
  return {
    MUSTER_RUN: String(run.number),
    MUSTER_DUE: String(Math.floor(run.dueMs / 1_000)),
    MUSTER_COMPLETION: String(run.completion),
    MUSTER_TRY: String(run.try),
  };
}

/** The trigger of a run: the schedule, the job's declaration, or a user's request. */
export const runCauses = ["schedule", "declared", "asked"] as const;
export type RunCause = (typeof runCauses)[number];

/**
 * The results of a run.
 * - Unfinished: `waiting` behind another run; `working`, also while the run is being scheduled or is in
 *   backoff between tries.
 * - Finished: `ok`; `failed`; `lost` because its node died, possibly halfway through; `ended` by a user, by
 *   stopping the job, or by a newer run.
 * - Due times without a run: `skipped` because another run was active or the job was stopped; `missed`
 *   because the run could not start in time.
 */
export const runResults = [
  "waiting",
  "working",
  "ok",
  "failed",
  "lost",
  "ended",
  "skipped",
  "missed",
] as const;
export type RunResult = (typeof runResults)[number];

/**
 * A run, or a record of due times that had no run. Times are wall-clock milliseconds since the Unix epoch.
 */
export interface Run {
  /** Counted from 1. */
  readonly number: number;
  readonly cause: OpenEnum<RunCause>;
  /** The user who started the run. Absent for root. */
  readonly by?: string;
  /** The due time or, for an unscheduled run, the time of the request. */
  readonly dueMs: number;
  /** Set if this entry stands for several due times. No due time from `dueMs` up to `untilMs` had a run. */
  readonly untilMs?: number;
  /** When the first try started. */
  readonly begunMs?: number;
  readonly endedMs?: number;
  readonly result: OpenEnum<RunResult>;
  /**
   * The human-readable reason, without the result: `exited with 7`, `run 38 was at work`. For an active run:
   * why its last try failed.
   */
  readonly reason?: string;
  /** The exit code of the last finished try. */
  readonly exitCode?: number;
  /** The number of tries started so far, across all completions. */
  readonly tries: number;
  /** How many of `completions` have succeeded. */
  readonly completed: number;
  readonly completions: number;
  /** The nodes of the run's tries, newest last. */
  readonly nodes: readonly NodeId[];
  /** Absent for due times without a run. */
  readonly templateHash?: string;
  /** The number of due times skipped while this run was active. Absent if none. */
  readonly skipped?: number;
  /**
   * Set if the run happened on the other side of a network partition. That side numbered its runs
   * independently, so another run may have the same number.
   */
  readonly isOfOtherSide?: true;
  /** The lowest replica number of the run. Absent for 0, which every run has unless it overlaps another. */
  readonly firstReplica?: number;
  /** With `retryInPlace`, the restarts of the last finished try. */
  readonly restarts?: number;
  /** Set after `expireAfter` or at a user's request. The run keeps its result and output. */
  readonly isExpired?: true;
}

/** A run as the API returns it. */
export interface RunView extends Run {
  /** The names of `nodes`, in the same order. */
  readonly nodeNames: readonly string[];
  /**
   * The tail of the last finished try's output, with stdout and stderr merged. Present only in a list of
   * runs, and only if there is output.
   */
  readonly output?: string;
  /** The unfinished completions of an active run, each with its replica number and its failed tries. */
  readonly tasks?: readonly { readonly slot: number; readonly completion: number; readonly failed: number }[];
}

/** The job status in a deployment's view. */
export interface JobView {
  /** `schedule` and `timeZone` are absent if the job has no schedule. */
  readonly schedule?: string;
  readonly timeZone?: string;
  /** Absent without a schedule, and while the job is stopped or paused. */
  readonly nextDueMs?: number;
  /** The newest active run. */
  readonly working?: RunView;
  /** The other active runs, newest first. */
  readonly earlier?: readonly RunView[];
  readonly isPaused?: true;
  /** Set if the spec's `replicas` is 0. */
  readonly isStopped?: true;
  readonly waiting?: RunView;
  /** The newest finished run, ignoring due times without a run. */
  readonly last?: RunView;
  /** The newest run or due time that did not succeed, unless a run has succeeded since. */
  readonly unmet?: RunView;
  /** The most recent finished runs and due times without a run, and the last success and failure, newest first. */
  readonly recent?: readonly RunView[];
}

export interface RunsView {
  readonly nextDueMs?: number;
  /** Sorted newest first. */
  readonly runs: readonly RunView[];
}

/**
 * `begin-run` starts an unscheduled run, and is refused while another run is active. `end-run` stops the
 * active run, or the run with the given number. With `expires`, that run may have finished already.
 */
export type RunChange =
  | { readonly kind: "begin-run" }
  | { readonly kind: "end-run"; readonly run?: number; readonly expires?: true };
