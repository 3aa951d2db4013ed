/** The problems of a job's runs. A job needs attention from a due time without success until the next success. */
import type { DeploymentName } from "../ids.ts";
import type { JobView, Run } from "./job.ts";
import type { DeploymentProblem } from "../problems/diagnosis.ts";
import { omitUndefined } from "../omit-undefined.ts";

export type RunAtWork = Pick<Run, "number" | "begunMs" | "completed" | "completions" | "skipped">;

export type RunSymptom =
  | (Pick<Run, "number" | "result" | "reason" | "exitCode"> & { readonly kind: "run-failed" })
  /** A due time was missed, or its run was ended early. */
  | (Pick<Run, "number" | "result" | "reason" | "dueMs"> & { readonly kind: "run-missed" })
  | { readonly kind: "try-failed"; readonly number: number; readonly reason: string }
  /** `nowMs` is the time of the observation. */
  | (RunAtWork & { readonly kind: "run-overdue"; readonly nowMs: number });

export function hasFailed({ result }: Pick<Run, "result">): boolean {
  return result === "failed" || result === "lost";
}

/**
 * Returns the newest run or due time that did not succeed, unless a run has succeeded since. A skipped time
 * never counts, because the run that was active decides. Neither does a run that a user started or declared
 * and then stopped.
 */
export function unmetRun<R extends Run>(runs: readonly R[]): R | undefined {
  const isCut = ({ cause, result }: Run): boolean =>
    cause === "schedule" && (result === "missed" || result === "ended");
  const successes = runs.filter(({ result }) => result === "ok");
  return runs.findLast(
    (run) =>
      run.isOfOtherSide !== true &&
      (hasFailed(run) || isCut(run)) &&
      !successes.some((success) => makesUpFor(success, run)),
  );
}

/**
 * Runs on one side of a partition are ordered by number. Runs on different sides can only be ordered by time.
 */
function makesUpFor({ number, dueMs, endedMs = dueMs, isOfOtherSide }: Run, run: Run): boolean {
  const atMs = run.untilMs ?? run.dueMs;
  if (isOfOtherSide === true) return endedMs >= atMs;
  return number > run.number || (dueMs <= atMs && atMs <= endedMs);
}

/** Returns whether the active run has outlasted a due time. */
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
      ...{ kind: "run-overdue", number, completed, completions, nowMs },
      ...omitUndefined({ skipped, begunMs }),
      needs: "attention",
      helps: [logs, { kind: "end-run", deployment }],
    });
  }
  if (working?.reason !== undefined) {
    const { number, reason } = working;
    found.push({ kind: "try-failed", number, reason, needs: "attention", helps: [logs] });
  }
  // A scheduled run that is still active does not clear a failure. Without a schedule, the active run is a
  // user's retry.
  if (isStopped === true || (working !== undefined && nextDueMs === undefined)) return found;
  const failed = [last, unmet].find((run) => run !== undefined && hasFailed(run));
  if (failed !== undefined) {
    const { number, result, reason, exitCode } = failed;
    found.push({
      ...{ kind: "run-failed", number, result },
      ...omitUndefined({ reason, exitCode }),
      needs: "attention",
      helps: working === undefined ? [logs, again] : [list],
    });
  }
  if (unmet !== undefined && !hasFailed(unmet) && schedule !== undefined) {
    const { number, result, reason, dueMs } = unmet;
    found.push({
      ...{ kind: "run-missed", number, result, dueMs },
      ...omitUndefined({ reason }),
      needs: "attention",
      helps: working === undefined ? [list, again] : [list],
    });
  }
  return found;
}
