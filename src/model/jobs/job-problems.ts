/**
 * Diagnoses the problems of a job's runs. Once a run fails or a scheduled time is missed, the job needs
 * attention until a run succeeds.
 */
import type { DeploymentName } from "../ids.ts";
import type { JobView, Run } from "./job.ts";
import { omitUndefined } from "../omit-undefined.ts";
import type { DeploymentProblem } from "../problems/deployment-problem.ts";

export function hasFailed({ result }: Pick<Run, "result">): boolean {
  return result === "failed" || result === "lost";
}

/**
 * Returns the newest run that failed, or scheduled run that was missed or stopped, unless a run has succeeded
 * since. A due time that was skipped because another run was active is ignored: the result of the active run
 * counts instead. An unscheduled run that a user stopped is ignored too.
 */
export function unmetRun<R extends Run>(runs: readonly R[]): R | undefined {
  const isCut = ({ cause, result, isExpired }: Run): boolean =>
    cause === "schedule" && (result === "missed" || (result === "ended" && isExpired !== true));
  const successes = runs.filter(({ result }) => result === "ok");
  return runs.findLast(
    (run) =>
      run.isOfOtherSide !== true &&
      (hasFailed(run) || isCut(run)) &&
      !successes.some((success) => makesUpFor(success, run)),
  );
}

/**
 * Returns whether a successful run clears the unsuccessful `run`. Runs are compared by run number. A success
 * on the other side of a network partition is compared by time instead, because each side numbered its runs
 * independently.
 */
function makesUpFor({ number, dueMs, endedMs = dueMs, isOfOtherSide }: Run, run: Run): boolean {
  const atMs = run.untilMs ?? run.dueMs;
  if (isOfOtherSide === true) return endedMs >= atMs;
  return number > run.number || (dueMs <= atMs && atMs <= endedMs);
}

/** Returns whether the active run is still going after the next scheduled time. */
export function isOverdue({ working, waiting }: JobView): boolean {
  return working !== undefined && (working.skipped !== undefined || waiting?.cause === "schedule");
}

export function problemsOfRuns(
  deployment: DeploymentName,
  job: JobView,
  nowMs: number,
): readonly DeploymentProblem[] {
  const { working, last, unmet, schedule, nextDueMs, isStopped } = job;
  const logs = { kind: "read-logs", deployment } as const;
  const list = { kind: "list-runs", deployment } as const;
  const again = { kind: "begin-run", deployment } as const;
  const found: DeploymentProblem[] = [];
  if (working !== undefined && isOverdue(job)) {
    const { number, begunMs, completed, completions, skipped } = working;
    found.push({
      kind: "run-overdue",
      number,
      completed,
      completions,
      nowMs,
      ...omitUndefined({ skipped, begunMs }),
      needs: "attention",
      helps: [logs, { kind: "end-run", deployment }],
    });
  }
  if (working?.reason !== undefined) {
    const { number, reason } = working;
    found.push({ kind: "try-failed", number, reason, needs: "attention", helps: [logs] });
  }
  // While a scheduled job runs again, its last failure is still reported. For a job without a schedule, the
  // failure is hidden during a new run, because that run is the user's retry.
  if (isStopped === true || (working !== undefined && nextDueMs === undefined)) return found;
  const failed = [last, unmet].find((run) => run !== undefined && hasFailed(run));
  if (failed !== undefined) {
    const { number, result, reason, exitCode } = failed;
    found.push({
      kind: "run-failed",
      number,
      result,
      ...omitUndefined({ reason, exitCode }),
      needs: "attention",
      helps: working === undefined ? [logs, again] : [list],
    });
  }
  if (unmet !== undefined && !hasFailed(unmet) && schedule !== undefined) {
    const { number, result, reason, dueMs } = unmet;
    found.push({
      kind: "run-missed",
      number,
      result,
      dueMs,
      ...omitUndefined({ reason }),
      needs: "attention",
      helps: working === undefined ? [list, again] : [list],
    });
  }
  return found;
}
