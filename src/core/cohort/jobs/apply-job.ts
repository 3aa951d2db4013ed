/**
 * Applies the log entries about a job's runs, and updates the job after any other entry. This code reads
 * neither the calendar nor a clock, so that all voters compute the same state (invariant J2 in
 * docs/internals/protocols/jobs.md).
 */
import { causeText, joinCauses, type Cause } from "../../../model/causes/cause.ts";
import type { RunChange } from "../../../model/jobs/job.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import { workloadOf } from "../../../model/deployment/workload.ts";
import { isStopped } from "../../../model/deployment/replica-count.ts";
import type { Draft } from "../log/draft.ts";
import { note } from "../log/draft.ts";
import { isWaiting } from "../dependencies.ts";
import { isServing } from "../state.ts";
import type { DueChange } from "./commands.ts";
import { countDetached } from "./joined-runs.ts";
import {
  addPlaceholder,
  amendRun,
  closeRun,
  expireRun,
  hasRoomForRun,
  isOpen,
  isStuck,
  isUnstarted,
  jobOf,
  promote,
  queueRun,
  revise,
  runOf,
  runWithResult,
  scheduleKey,
  settingsOf,
} from "./runs.ts";
import { followSettings, followTries } from "./tries.ts";
import { activeRuns, activeTasks } from "../../../model/jobs/job-state.ts";

/** Brings the job in line with the rest of the state. Called after every entry. */
export function settleJob(draft: Draft, reports: readonly InstanceReport[] = []): void {
  if (workloadOf(draft.spec).kind !== "job" && draft.job === undefined) return;
  draft.job = jobOf(draft);
  followTries(draft, reports);
  const idle = whyIdle(draft);
  if (idle === undefined) {
    followDeclaration(draft);
    followPause(draft);
    for (const work of activeRuns(draft.job)) followSettings(draft, work);
    promote(draft);
    if (draft.base.job === undefined) followTries(draft, []);
  } else suspendJob(draft, idle);
  releaseUnbound(draft, idle === undefined);
  if (workloadOf(draft.spec).kind !== "job") draft.job = undefined;
  else if (draft.rollout?.isUnderWay === true) draft.rollout = { ...draft.rollout, isUnderWay: false };
}

/** Returns the reason why no run may be active, or undefined if one may. */
function whyIdle(draft: Draft): Cause | undefined {
  if (draft.status !== "active") return causeText("job-deleted");
  if (workloadOf(draft.spec).kind !== "job") return causeText("job-removed");
  if (isStopped(draft.spec)) return causeText("job-stopped");
  return isWaiting(draft) ? causeText("job-waiting") : undefined;
}

/**
 * Ends all unfinished runs, because the job was stopped or deleted, or must wait for a dependency. If one of
 * those runs was triggered by applying the spec, the job runs again after resuming. Scheduled times that pass
 * while the job is suspended are skipped.
 */
function suspendJob(draft: Draft, why: Cause): void {
  const open = jobOf(draft).runs.filter(isOpen);
  for (const { number } of open) closeRun(draft, number, "ended", why);
  const { plan, servedHash, ...job } = jobOf(draft);
  const isServed = servedHash !== undefined && !open.some(({ cause }) => cause === "declared");
  if (plan !== undefined || open.length > 0) revise(draft, isServed ? { ...job, servedHash } : job);
}

function followDeclaration(draft: Draft): void {
  const settings = settingsOf(draft);
  const { plan, ...unplanned } = jobOf(draft);
  if (plan !== undefined && plan.schedule !== scheduleKey(settings)) revise(draft, unplanned);
  if (jobOf(draft).servedHash !== draft.templateHash) {
    revise(draft, { ...jobOf(draft), servedHash: draft.templateHash });
    if (settings.schedule === undefined) queueRun(draft, "declared", draft.atMs);
  }
  const job = jobOf(draft);
  const next = runWithResult(job, "waiting");
  if (job.work === undefined || next?.cause !== "declared") return;
  // A run of a new template is queued, and may fix the active run's failure. End the active run, unless one
  // of its attempts has already started and `overlap` is not `replace`.
  const isBusy = job.work.tasks.some(({ isBegun }) => isBegun === true);
  if (!isBusy || settings.overlap === "replace")
    closeRun(draft, job.work.number, "ended", causeText("run-replaced", { run: next.number }));
}

function followPause(draft: Draft): void {
  const { paused, schedule } = settingsOf(draft);
  if (paused !== true || schedule === undefined) return;
  draft.job = { ...jobOf(draft), wasPaused: true };
  const waiting = runWithResult(draft.job, "waiting");
  if (waiting?.cause === "schedule") closeRun(draft, waiting.number, "skipped", causeText("job-paused"));
}

function releaseUnbound(draft: Draft, keepsDetached: boolean): void {
  const bound = new Set(activeTasks(jobOf(draft)).map(({ promise }) => promise));
  for (const promise of draft.promises.values()) {
    if (!isServing(promise) || bound.has(promise.id)) continue;
    if (promise.isDetached === true && keepsDetached) {
      countDetached(draft, promise);
      continue;
    }
    draft.promises.set(promise.id, { ...promise, stage: "releasing", sinceMs: draft.atMs });
    note(draft, { kind: "releasing", cause: causeText("attempt-ended") }, promise);
  }
}

export function applyDue(draft: Draft, change: DueChange): void {
  const job = jobOf(draft);
  if (change.kind === "too-late") {
    const run = job.runs.find((one) => one.number === change.run && isOpen(one));
    if (activeRuns(job).some((work) => work.number === change.run && isStuck(work)))
      closeRun(draft, change.run, "lost", causeText("partly-run", { cause: causeText("lost-in-recovery") }));
    else if (run !== undefined && isUnstarted(job, run))
      closeRun(draft, run.number, "missed", whyNotStarted(draft, run.result));
    return;
  }
  const { schedule, wasMs, runMs, nextMs, nowMs } = change;
  if (whyIdle(draft) !== undefined || schedule !== scheduleKey(settingsOf(draft))) return;
  if (settingsOf(draft).paused === true) return;
  if (job.plan === undefined ? wasMs !== undefined : wasMs === undefined || wasMs !== job.plan.nextMs) return;
  const plan = nextMs === undefined ? { schedule } : { schedule, nextMs };
  const { isInDoubt = false, wasPaused, ...rest } = job;
  revise(draft, { ...rest, plan, lastDueMs: runMs ?? nowMs });
  if (wasMs === undefined || runMs === undefined) return;
  const { startWithinMs = Infinity } = settingsOf(draft);
  const reason = causeText(isInDoubt ? "may-have-run" : wasPaused ? "job-paused" : "no-leader-in-time");
  const result = wasPaused ? "skipped" : "missed";
  const isMissed = isInDoubt || nowMs - runMs > startWithinMs;
  if (wasMs < runMs) addPlaceholder(draft, { result, reason, dueMs: wasMs, untilMs: runMs - 1 });
  if (isMissed) addPlaceholder(draft, { result, reason, dueMs: runMs });
  else runOrSkip(draft, runMs);
}

function whyNotStarted({ unplaced }: Draft, result: string): Cause {
  if (result === "waiting") return causeText("previous-run-too-long");
  return joinCauses([causeText("not-scheduled-in-time"), ...unplaced.reasons], ": ");
}

function runOrSkip(draft: Draft, dueMs: number): void {
  const job = jobOf(draft);
  const newest = runWithResult(job, "working");
  const working = hasRoomForRun(draft) ? undefined : runOf(job, activeRuns(job)[0]?.number);
  const { overlap } = settingsOf(draft);
  if (newest?.cause === "schedule" && isUnstarted(job, newest))
    closeRun(draft, newest.number, "missed", whyNotStarted(draft, newest.result));
  else if (working !== undefined && overlap === "replace")
    closeRun(draft, working.number, "ended", causeText("run-replaced", { run: job.nextNumber }));
  else if (working !== undefined && (overlap === "skip" || runWithResult(job, "waiting") !== undefined)) {
    amendRun(draft, (newest ?? working).number, (run) => ({ ...run, skipped: (run.skipped ?? 0) + 1 }));
    return addPlaceholder(draft, {
      result: "skipped",
      reason: causeText("run-overlaps", { run: working.number }),
      dueMs,
    });
  }
  queueRun(draft, "schedule", dueMs);
}

/** Starts or ends a run at a user's request, and returns the run's number. */
export function applyRunChange(draft: Draft, change: RunChange): Outcome<number, Problem> {
  const name = deploymentName(draft.spec);
  if (workloadOf(draft.spec).kind !== "job") return refused(noJobProblem(name));
  const job = jobOf(draft);
  if (change.kind === "end-run") {
    const number = change.run ?? activeRuns(job)[0]?.number;
    const run = runOf(job, number);
    if (run === undefined || !(isOpen(run) || change.expires))
      return refused({
        code: "conflict",
        message:
          number === undefined
            ? causeText("no-active-run", { name })
            : causeText("run-not-active", { run: number, name }),
      });
    if (isOpen(run))
      closeRun(draft, run.number, "ended", causeText("run-stopped", { user: draft.by ?? "a user" }));
    for (const { isDetached, ...promise } of draft.promises.values())
      if (isDetached) draft.promises.set(promise.id, promise);
    if (change.expires) expireRun(draft, run.number);
    return ok(run.number);
  }
  const idle = whyIdle(draft);
  if (idle !== undefined)
    return refused({ code: "conflict", message: causeText("job-idle", { name, cause: idle }) });
  if (job.work !== undefined && !hasRoomForRun(draft))
    return refused({
      code: "conflict",
      message: causeText("run-active", { run: job.work.number, name }),
      next: causeText("wait-for-run"),
    });
  return ok(queueRun(draft, "asked", draft.atMs));
}

export function noJobProblem(name: string): Problem {
  return {
    code: "invalid-request",
    message: causeText("not-a-job", { name }),
    next: causeText("set-job"),
  };
}
