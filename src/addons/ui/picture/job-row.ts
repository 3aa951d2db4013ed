/** A job as both dashboards show it. All texts are harmless. */
import { formatAge } from "../../../format/duration.ts";
import { resultWords } from "../../../format/run-words.ts";
import { hasFailed } from "../../../model/jobs/job-trouble.ts";
import type { JobView, RunView } from "../../../model/jobs/job.ts";
import { harmless } from "../../../model/unseen.ts";

export interface JobRow {
  /** Follows the job's name: `runs on a schedule`, `is stopped`. */
  readonly state: string;
  /** `30 2 * * * (Europe/Berlin)`. Undefined without a schedule. */
  readonly schedule: string | undefined;
  /** `in 3h`. Undefined when no run is planned. */
  readonly next: string | undefined;
  /** The open runs and the latest results, the newest first. */
  readonly runs: readonly RunRow[];
}

export interface RunRow {
  readonly number: number;
  /** When it was due: `3h ago`. */
  readonly due: string;
  /** `ok`, `failed: exited with 7`. */
  readonly result: string;
  readonly isBad: boolean;
}

export function jobRow(job: JobView, nowMs: number): JobRow {
  const { schedule, timeZone = "UTC", nextDueMs, waiting, working, last } = job;
  // A leader of 0.2.0 sends only the last run.
  const runs = [waiting, working, ...(job.recent ?? [last])].filter((run) => run !== undefined);
  return {
    state: stateOf(job),
    schedule: schedule === undefined ? undefined : harmless(`${schedule} (${timeZone})`),
    next: nextDueMs === undefined ? undefined : `in ${formatAge(nextDueMs - nowMs)}`,
    runs: runs.toSorted((a, b) => b.number - a.number).map((run) => runRow(run, nowMs)),
  };
}

function stateOf({ isStopped, working, schedule, nextDueMs, last }: JobView): string {
  if (isStopped === true) return "is stopped";
  if (working !== undefined) return `is in run ${working.number}`;
  if ((schedule ?? nextDueMs) !== undefined) return "runs on a schedule";
  if (last === undefined) return "has not run yet";
  return last.result === "ok" ? "has completed" : "has not completed";
}

function runRow(run: RunView, nowMs: number): RunRow {
  return {
    number: run.number,
    due: `${formatAge(nowMs - run.dueMs)} ago`,
    result: harmless(resultWords(run)),
    isBad: hasFailed(run) || run.result === "missed",
  };
}
