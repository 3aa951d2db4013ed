/** The view model of a job, shared by both dashboards. All texts are sanitized. */
import { formatAge } from "../../../format/duration.ts";
import { formatRunResult, formatUntilDue } from "../../../format/job-status.ts";
import { hasFailed } from "../../../model/jobs/job-problems.ts";
import type { JobView, RunView } from "../../../model/jobs/job.ts";
import { sanitize } from "../../../model/sanitize.ts";

export interface JobRow {
  /** A phrase that follows the job's name, such as `runs on a schedule` or `is stopped`. */
  readonly state: string;
  /** The schedule, such as `30 2 * * * (Europe/Berlin)`. Undefined if there is none. */
  readonly schedule: string | undefined;
  /** The time until the next run, such as `in 3h`. Undefined if no run is planned. */
  readonly next: string | undefined;
  /** The unfinished runs and the latest results, newest first. */
  readonly runs: readonly RunRow[];
}

export interface RunRow {
  readonly number: number;
  /** When the run was due, such as `3h ago`. */
  readonly due: string;
  /** The result, such as `ok` or `failed: exited with 7`. */
  readonly result: string;
  readonly isBad: boolean;
}

export function jobRow(job: JobView, nowMs: number): JobRow {
  const { schedule, timeZone = "UTC", nextDueMs, waiting, working, last } = job;
  const runs = [waiting, working, ...(job.earlier ?? []), ...(job.recent ?? [last])].filter(
    (run) => run !== undefined,
  );
  return {
    state: stateOf(job),
    schedule: schedule === undefined ? undefined : sanitize(`${schedule} (${timeZone})`),
    next: nextDueMs === undefined ? undefined : formatUntilDue(nextDueMs, nowMs),
    runs: runs.toSorted((a, b) => b.number - a.number).map((run) => runRow(run, nowMs)),
  };
}

function stateOf({ isStopped, isPaused, working, schedule, nextDueMs, last }: JobView): string {
  if (isStopped === true) return "is stopped";
  if (isPaused && (working === undefined || schedule === undefined)) return "is paused";
  if (working !== undefined) return `is running (run ${working.number})`;
  if ((schedule ?? nextDueMs) !== undefined) return "runs on a schedule";
  if (last === undefined) return "has not run yet";
  return last.result === "ok" ? "has completed" : "did not complete";
}

function runRow(run: RunView, nowMs: number): RunRow {
  return {
    number: run.number,
    due: `${formatAge(nowMs - run.dueMs)} ago`,
    result: sanitize(formatRunResult(run)),
    isBad: hasFailed(run) || run.result === "missed",
  };
}
