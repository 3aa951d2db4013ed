/** A job: a deployment whose replicas do a piece of work and end, once or on a schedule. docs/internals/protocols/jobs.md has the rules. */
import type { NodeId } from "../ids.ts";
import type { Told } from "../told.ts";

/** When a run is due while another is at work: the new one is skipped, waits (one at most), or replaces the old one. */
export const overlaps = ["skip", "wait", "replace"] as const;
export type Overlap = (typeof overlaps)[number];

/**
 * The field `job` of a deployment, defaults resolved. The `replicas` beside it say only whether the job is on (1) or stopped (0),
 * and the template's `restart` is `restartOfJob`.
 */
export interface JobSpec {
  /** Five fields of cron, or `@daily` and the like. Undefined: it runs once when declared, and again when its template changes. */
  readonly schedule?: string;
  /** Of the schedule, by its IANA name. */
  readonly timeZone: string;
  /** For each completion; a lost machine counts as one. */
  readonly tries: number;
  /** Of each try. Undefined: none. */
  readonly timeLimitMs?: number;
  readonly overlap: Overlap;
  /** How late a due time may still get its run. Undefined: until the next one. */
  readonly startWithinMs?: number;
  /** So many have to end well in one run. */
  readonly completions: number;
  /** So many of them at a time. */
  readonly parallel: number;
}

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
/** Characters of a schedule, and of a time zone's name. */
export const scheduleLengthMax = 256;
/** Runs that a job keeps, beside the last good and the last failed one. */
export const runsKept = 10;
/** Of a run's output in the cohort's state. */
export const outputBytesKept = 4 * 1024;

const tryPausesMs = [10_000, 60_000, 300_000] as const;

/** After so many tries have failed. */
export function pauseAfterMs(failed: number): number {
  return tryPausesMs[failed - 1] ?? tryPausesMs[2];
}

export function restartOfJob({ tries }: Pick<JobSpec, "tries">): "never" | "on-failure" {
  return tries === 1 ? "never" : "on-failure";
}

/** The most replicas that a deployment has at a time when it is declared so. */
export function replicasAtOnce({
  replicas,
  job,
}: {
  readonly replicas: number;
  readonly job?: JobSpec;
}): number {
  return job === undefined || replicas === 0 ? replicas : Math.min(job.parallel, job.completions);
}

/** For people. Equal words mean equal settings. */
export function jobWords(job: JobSpec | undefined): string {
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
  ].filter((words) => words !== false);
  const when = schedule === undefined ? "job once" : `job at "${schedule}"`;
  return settings.length === 0 ? when : `${when} (${settings.join(", ")})`;
}

export interface Schedule {
  readonly schedule: string;
  readonly timeZone: string;
}

/** The times of a schedule around a moment; all are wall clock, milliseconds since 1970. */
export interface DueTimes {
  /** The newest that is not after the moment; undefined: there is none. */
  readonly lastMs: number | undefined;
  /** The first after the moment; undefined: there is none, or the schedule cannot be read. */
  readonly nextMs: number | undefined;
}

/** Never throws. Only a steward asks it: releases may know other rules of time zones. */
export type Calendar = (schedule: Schedule, atMs: number) => DueTimes;

export const noCalendar: Calendar = () => ({ lastMs: undefined, nextMs: undefined });

/** What an award says of the run that it is for. One promise is one try of one completion. */
export interface RunTerms {
  readonly number: number;
  readonly dueMs: number;
  /** From 0. */
  readonly completion: number;
  /** From 1. */
  readonly try: number;
  readonly timeLimitMs?: number;
}

/** The variables by which a try's containers learn what they are. `MUSTER_DUE` is in seconds since 1970. */
export function runVariables(run: RunTerms): Readonly<Record<string, string>> {
  return {
    MUSTER_RUN: String(run.number),
    MUSTER_DUE: String(Math.floor(run.dueMs / 1_000)),
    MUSTER_COMPLETION: String(run.completion),
    MUSTER_TRY: String(run.try),
  };
}

/** Why there is a run: its time had come, the job was declared, or a person began it. */
export const runCauses = ["schedule", "declared", "asked"] as const;
export type RunCause = (typeof runCauses)[number];

/**
 * Not over: `waiting` behind another run; `working`, also while it looks for a place or pauses between tries.
 * Over: `ok`; `failed`; `lost` with its machine, and may have run halfway; `ended` by a person, a stop or a newer run.
 * Due times without a run: `skipped` for another run or a stop; `missed` because nobody could begin it in time.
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

/** A run, or a line for due times that had none. Times are wall clock, milliseconds since 1970. */
export interface Run {
  /** From 1. */
  readonly number: number;
  readonly cause: Told<RunCause>;
  /** The person who began it, where that was not root. */
  readonly by?: string;
  /** Of a run that no schedule brought: when it was asked for. */
  readonly dueMs: number;
  /** Of a line for several due times: none of those from `dueMs` up to this moment had a run. */
  readonly untilMs?: number;
  /** When its first try began. */
  readonly begunMs?: number;
  readonly endedMs?: number;
  readonly result: Told<RunResult>;
  /** In words for people, without the result: `exited with 7`, `run 38 was at work`. Of one at work: why its last try failed. */
  readonly reason?: string;
  /** Of the try that ended last. */
  readonly exitCode?: number;
  /** Begun so far, of all completions together. */
  readonly tries: number;
  /** So many of `completions` have ended well. */
  readonly completed: number;
  readonly completions: number;
  /** Where its tries were, the newest last. */
  readonly nodes: readonly NodeId[];
  /** Absent where nothing was to run. */
  readonly templateHash?: string;
  /** Due times that were skipped while it was at work; absent: none. */
  readonly skipped?: number;
  /** It ran on the other side of a cut, which counted for itself: another run may have its number. */
  readonly isOfOtherSide?: true;
}

/** As the API shows it. */
export interface RunView extends Run {
  /** Of `nodes`, in their order. */
  readonly nodeNames: readonly string[];
  /** The end of what the try wrote that ended last, both streams as one text. Only in a list of runs, and absent where there is none. */
  readonly output?: string;
}

/** What a deployment's view says of its job. */
export interface JobView {
  /** These two are absent without a schedule, and from a leader of 0.2.0. */
  readonly schedule?: string;
  readonly timeZone?: string;
  /** Absent without a schedule, and while the job is stopped. */
  readonly nextDueMs?: number;
  readonly working?: RunView;
  /** Its `replicas` are 0. */
  readonly isStopped?: true;
  readonly waiting?: RunView;
  /** The newest run that is over; no line of due times without a run. */
  readonly last?: RunView;
  /** The newest run or due time that did not succeed, unless a run has succeeded since. */
  readonly unmet?: RunView;
  /** The newest runs and lines that are over, the newest first. */
  readonly recent?: readonly RunView[];
}

export interface RunsView {
  readonly nextDueMs?: number;
  /** The newest first. */
  readonly runs: readonly RunView[];
}

/** `begin-run`: one beside the schedule, refused while another is at work. `end-run`: the one at work, or that with this number. */
export type RunChange = { readonly kind: "begin-run" } | { readonly kind: "end-run"; readonly run?: number };
