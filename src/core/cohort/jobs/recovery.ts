/**
 * Carries a job across cohorts: after quorum loss, after a restore from backup, and when the two sides of a
 * partition merge.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { Branch } from "../../../model/cohort/ancestry.ts";
import { mergedRunsKept, runsKept, type Run } from "../../../model/jobs/job.ts";
import {
  activeRuns,
  noRuns,
  type ActiveRun,
  type JobState,
  type KeptRun,
  type Task,
} from "../../../model/jobs/job-state.ts";
import { baseHash } from "../../../model/deployment/spec-version.ts";
import type { Draft } from "../log/draft.ts";
import type { CohortState } from "../state.ts";
import { bounded, isPlaceholder, isOpen, revise, withActiveRuns } from "./runs.ts";

/**
 * Tolerated clock skew when two lineages merge. If the losing lineage's last due time is further in the
 * future than this, that lineage's clock was wrong and its schedule position is ignored.
 */
const aheadMaxMs = 60_000;

function lost(run: KeptRun, reason: Cause, atMs: number): KeptRun {
  return isOpen(run)
    ? { ...run, result: "lost", reason: causeText("partly-run", { cause: reason }), endedMs: atMs }
    : run;
}

/** Keeps the active runs of a job with `tries: 1` open through a recovery, so that their attempts can finish. */
export function withFrozenRuns(state: CohortState): CohortState {
  const { job, spec, promises } = state;
  if (job === undefined || spec.guarantee !== undefined || spec.job?.tries !== 1) return state;
  const known = ({ promise = "", ...task }: Task): Task =>
    promises.has(promise) ? { ...task, promise } : task;
  const active = activeRuns(job).map((work): ActiveRun => ({
    ...work,
    tasks: work.tasks.map(known),
    mayRunElsewhere: true,
  }));
  return { ...state, job: withActiveRuns(job, active) };
}

/**
 * Returns the job's state after recovery from quorum loss. The surviving log may lack the last entries, which
 * may have started more attempts. If the job must not run twice, its unfinished runs therefore get the result
 * `lost`. The exceptions are the runs of `withFrozenRuns`, and runs whose remaining attempts all have a promise.
 */
export function jobRecovered({ job, spec, promises }: CohortState, atMs: number): JobState | undefined {
  if (job === undefined) return undefined;
  const sharedBelow = job.runs.find(isOpen)?.number ?? job.nextNumber;
  if (spec.guarantee === undefined && spec.job?.tries !== 1) return { ...job, sharedBelow };
  const followed = activeRuns(job).filter(
    (work) =>
      work.mayRunElsewhere ??
      (work.nextCompletion === work.settings.completions &&
        work.tasks.every(({ promise }) => promise !== undefined && promises.has(promise))),
  );
  const goesOn = (run: Run): boolean => followed.some(({ number }) => number === run.number);
  const runs = job.runs.map((run) => (goesOn(run) ? run : lost(run, causeText("lost-in-recovery"), atMs)));
  return { ...withActiveRuns(job, followed), runs, sharedBelow, isInDoubt: true };
}

/**
 * Returns the job's state after a restore. `last` is the latest run in the backup. Runs that were due after
 * the backup may already have taken place, so the schedule continues from the present.
 */
export function jobRestored(last: Run, templateHash: string, atMs: number): JobState {
  const isServed = last.templateHash !== undefined && baseHash(last.templateHash) === templateHash;
  const run = lost(isServed ? { ...last, templateHash } : last, causeText("lost-in-restore"), atMs);
  return {
    ...noRuns,
    nextNumber: last.number + 1,
    runs: [run],
    ...(isServed ? { servedHash: templateHash } : {}),
  };
}

/**
 * Merges the runs of a losing lineage into this job's run list, so that the winning lineage does not repeat
 * them.
 */
export function mergeJob(draft: Draft, from: Branch, other: JobState | undefined, keepsRuns?: true): void {
  const { job } = draft;
  if (job === undefined || other === undefined) return;
  const isOlder = draft.relations?.line.some(({ group }) => group === from.group) === true;
  const isYounger = from.line.some(({ group }) => group === draft.base.group);
  const [own, its] = [job.sharedBelow ?? 0, other.sharedBelow ?? 0];
  const lastFork = isOlder ? own : isYounger ? its : Math.min(own, its);
  // A side that was recovered several times knows only its last fork. Runs that this list covers can be compared.
  const [oldest] = job.runs.filter((run) => run.isOfOtherSide !== true).slice(-runsKept);
  const sharedBelow = keepsRuns ? Math.min(lastFork, oldest?.number ?? lastFork) : lastFork;
  const isSame = (a: Run, b: Run): boolean => a.number === b.number && a.dueMs === b.dueMs;
  // Compare start times too, because a third lineage may have used the same run number for the same due time.
  const isSameOfOther = (one: Run, run: Run): boolean =>
    isSame(one, run) &&
    (one.begunMs === run.begunMs ||
      (one.begunMs === undefined && !isPlaceholder(one)) ||
      (run.begunMs === undefined && isOpen(run)));
  // An awarded try may have started, even if the losing lineage's leader never received a status report for
  // it.
  const isForeign = ({ promise }: Task): boolean =>
    promise !== undefined &&
    !draft.promises.has(promise) &&
    !draft.base.history.some((line) => line.promise === promise);
  const hasOwnTry = (one: Run, run: Run): boolean =>
    run.tries > one.tries ||
    run.nodes.some((node) => !one.nodes.includes(node)) ||
    activeRuns(other).some(({ number, tasks }) => number === run.number && tasks.some(isForeign));
  const isKnown = (run: Run): boolean =>
    job.runs.some((one) => {
      if (one.isOfOtherSide === true) return isSameOfOther(one, run) && isOpen(run);
      if (!isSame(one, run) || hasOwnTry(one, run)) return false;
      return one.begunMs === run.begunMs && (isOpen(run) || one.endedMs === run.endedMs);
    });
  const news = other.runs
    .filter((run) => run.number >= sharedBelow && !isKnown(run))
    .map((run): KeptRun => ({
      ...lost(run, causeText("lost-in-partition"), draft.atMs),
      isOfOtherSide: true,
    }));
  const stale = (one: Run): boolean =>
    one.isOfOtherSide === true && news.some((run) => isSameOfOther(one, run));
  const others = [...job.runs.filter((one) => one.isOfOtherSide === true && !stale(one)), ...news];
  const runs = [
    ...newest(others, keepsRuns ? mergedRunsKept : runsKept),
    ...job.runs.filter((one) => one.isOfOtherSide !== true),
  ];
  const { plan, lastDueMs = 0 } = other;
  const isAhead =
    plan !== undefined &&
    lastDueMs <= draft.atMs + aheadMaxMs &&
    plan.schedule === job.plan?.schedule &&
    (plan.nextMs ?? 0) > (job.plan.nextMs ?? Infinity);
  const isServed = other.runs.some(
    (run) => run.templateHash === draft.templateHash && !isOpen(run) && !isPlaceholder(run),
  );
  revise(draft, {
    ...job,
    runs: bounded(runs),
    nextNumber: Math.max(job.nextNumber, other.nextNumber),
    ...(isAhead ? { plan, lastDueMs } : {}),
    ...(isServed ? { servedHash: draft.templateHash } : {}),
  });
}

/** Returns the newest runs, oldest first. Only `runsKept` of them keep their output, which bounds the state's size. */
function newest(runs: readonly KeptRun[], count: number): readonly KeptRun[] {
  const sorted = runs.toSorted((a, b) => a.dueMs - b.dueMs).slice(-count);
  const older = sorted.slice(0, -runsKept).map(({ sealedOutput: _output, ...run }) => run);
  return [...older, ...sorted.slice(-runsKept)];
}
