/** A job's list of runs: how runs are queued, started and ended, and which ones are kept. */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import { byField } from "../../../model/cohort/event.ts";
import {
  pausesRun,
  runsKept,
  type JobSpec,
  type Run,
  type RunCause,
  type RunResult,
} from "../../../model/jobs/job.ts";
import {
  activeRuns,
  activeTasks,
  noRuns,
  type ActiveRun,
  type JobState,
  type KeptRun,
} from "../../../model/jobs/job-state.ts";
import { note, type Draft } from "../log/draft.ts";

/** Maximum length of a reason, in characters. The cohort record carries all kept runs. */
const reasonMax = 300;

export function jobOf(draft: Draft): JobState {
  return draft.job ?? noRuns;
}

export function settingsOf(draft: Draft): JobSpec {
  return defined(draft.spec.job, "the settings of a job");
}

/** Returns a key that identifies the due times of these settings, or undefined without a schedule. */
export function scheduleKey({ schedule, timeZone }: JobSpec): string | undefined {
  return schedule === undefined ? undefined : `${schedule} ${timeZone}`;
}

export function isOpen({ result }: Run): boolean {
  return result === "waiting" || result === "working";
}

/** Returns whether the entry is a placeholder for due times that had no run. */
export function isPlaceholder({ result }: Run): boolean {
  return result === "skipped" || result === "missed";
}

export function runWithResult({ runs }: JobState, result: "waiting" | "working"): KeptRun | undefined {
  return runs.findLast((run) => run.result === result);
}

/**
 * Updates the job and raises the cohort record's version, so that the directory nodes receive the change.
 */
export function revise(draft: Draft, job: JobState): void {
  draft.job = { ...job, revision: job.revision + 1 };
  draft.charterVersion += 1;
}

export function amendRun(draft: Draft, number: number, amend: (run: KeptRun) => KeptRun): void {
  const job = jobOf(draft);
  const isIt = (run: Run): boolean => run.number === number && run.isOfOtherSide !== true;
  draft.job = { ...job, runs: job.runs.map((run) => (isIt(run) ? amend(run) : run)) };
}

export function runOf({ runs }: JobState, number: number | undefined): KeptRun | undefined {
  return runs.find((run) => run.number === number && run.isOfOtherSide !== true);
}

export function withActiveRuns(
  { work: _work, earlier: _earlier, ...job }: JobState,
  active: readonly ActiveRun[],
): JobState {
  const work = active.at(-1);
  return { ...job, ...(work && { work }), ...(active.length > 1 && { earlier: active.slice(0, -1) }) };
}

export function amendActiveRun(draft: Draft, number: number, amend: (work: ActiveRun) => ActiveRun): void {
  const active = activeRuns(draft.job).map((work) => (work.number === number ? amend(work) : work));
  draft.job = withActiveRuns(jobOf(draft), active);
}

export function hasRoomForRun(draft: Draft): boolean {
  return activeRuns(draft.job).length < (settingsOf(draft).concurrentRuns ?? 1);
}

function addRun(draft: Draft, run: Pick<Run, "cause" | "dueMs" | "result"> & Partial<Run>): number {
  const job = jobOf(draft);
  const number = job.nextNumber;
  const { completions } = settingsOf(draft);
  const added = { number, tries: 0, completed: 0, completions, nodes: [], ...run };
  revise(draft, { ...job, nextNumber: number + 1, runs: bounded([...job.runs, added]) });
  return number;
}

/**
 * Trims the list to the latest `runsKept` runs, plus all unfinished runs, the last success and the last
 * failure. Runs that were merged from another lineage are limited by the merge.
 */
export function bounded(runs: readonly KeptRun[]): readonly KeptRun[] {
  const own = runs.filter((run) => run.isOfOtherSide !== true);
  const kept = new Set([
    ...own.slice(-runsKept),
    ...own.filter(isOpen),
    own.findLast(({ result }) => result === "ok"),
    own.findLast(({ result }) => result === "failed" || result === "lost"),
  ]);
  return runs.filter((run) => run.isOfOtherSide === true || kept.has(run));
}

/**
 * Records due times that had no run. Consecutive times with the same reason share one entry, so that they do
 * not push real runs out of the list.
 */
export function addPlaceholder(
  draft: Draft,
  line: {
    readonly result: "skipped" | "missed";
    readonly reason: Cause;
    readonly dueMs: number;
    readonly untilMs?: number;
  },
): void {
  const { result, reason, dueMs, untilMs = dueMs } = line;
  const last = jobOf(draft).runs.findLast((run) => run.isOfOtherSide !== true);
  if (last?.result === result && last.reason === reason && last.dueMs < dueMs) {
    amendRun(draft, last.number, (run) => ({ ...run, untilMs }));
    revise(draft, jobOf(draft));
  } else {
    const number = addRun(draft, { ...line, cause: "schedule" });
    note(draft, { kind: "run", cause: causeText("run-result", { run: number, result, cause: reason }) });
  }
}

/**
 * Queues a run, replacing any run that was already queued. `promote` starts it once there is room for it.
 */
export function queueRun(draft: Draft, cause: RunCause, dueMs: number): number {
  const waiting = runWithResult(jobOf(draft), "waiting");
  if (waiting !== undefined)
    closeRun(draft, waiting.number, "skipped", causeText("run-replaced", { run: jobOf(draft).nextNumber }));
  return addRun(draft, {
    cause,
    dueMs,
    result: "waiting",
    ...byField(cause === "asked" ? draft.by : undefined),
  });
}

export function promote(draft: Draft): void {
  const waiting = runWithResult(jobOf(draft), "waiting");
  if (waiting === undefined || !hasRoomForRun(draft) || pausesRun(draft.spec.job)) return;
  const { number } = waiting;
  const { templateHash } = draft;
  const settings = settingsOf(draft);
  const { completions, parallel } = settings;
  const length = Math.min(completions, parallel);
  const taken = activeTasks(jobOf(draft));
  let first = 0;
  while (taken.some(({ slot }) => slot >= first && slot < first + length)) first += length;
  const tasks = Array.from({ length }, (_, at) => ({ slot: first + at, completion: at, failed: 0 }));
  const offset = first === 0 ? {} : { firstReplica: first };
  amendRun(draft, number, (run) => ({ ...run, result: "working", templateHash, completions, ...offset }));
  const since = (settings.deadlineMs ?? settings.updateRun) === undefined ? {} : { sinceMs: draft.atMs };
  const work = { number, settings, templateHash, nextCompletion: length, tasks, ...since };
  revise(draft, withActiveRuns(jobOf(draft), [...activeRuns(draft.job), work]));
  note(draft, { kind: "run", cause: causeText("run-started", { run: number }) });
}

/** Ends a run. The promises of its unfinished attempts are then released. */
export function closeRun(draft: Draft, number: number, result: RunResult, why?: Cause): void {
  const reason = why === undefined ? {} : { reason: why.slice(0, reasonMax).toWellFormed() };
  amendRun(draft, number, ({ reason: _reason, ...run }) => ({
    ...run,
    result,
    endedMs: draft.atMs,
    ...reason,
  }));
  const job = jobOf(draft);
  const others = activeRuns(job).filter((work) => work.number !== number);
  revise(draft, { ...withActiveRuns(job, others), runs: bounded(job.runs) });
  note(draft, { kind: "run", cause: causeText("run-result", { run: number, result, cause: why }) });
}

export function expireRun(draft: Draft, number: number): void {
  amendRun(draft, number, (run) => ({ ...run, isExpired: true }));
  revise(draft, jobOf(draft));
}

/** Returns whether the run has no attempt left, and may start none. */
export function isStuck({ mayRunElsewhere, tasks }: ActiveRun): boolean {
  return mayRunElsewhere === true && tasks.every(({ promise }) => promise === undefined);
}

/** Returns whether no attempt of the run has been awarded to a node. */
export function isUnstarted(job: JobState, { number, tries }: Run): boolean {
  const tasks = activeRuns(job).find((work) => work.number === number)?.tasks ?? [];
  return tries === 0 && tasks.every(({ promise }) => promise === undefined);
}
