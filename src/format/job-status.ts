/** Formats the status of jobs and their runs. */
import { counted } from "./counting.ts";
import type { JobView, Run } from "../model/jobs/job.ts";
import type { RunWait } from "../model/jobs/run-wait.ts";
import { isOverdue } from "../model/jobs/job-problems.ts";
import { formatAge } from "./duration.ts";
import { formatReason } from "./event-cause.ts";
import type { RunAtWork } from "../model/problems/deployment-problem.ts";

/** Formats a time as `22 Dec 02:30 CET`. A zone without an abbreviation is shown as an offset. */
export function formatDueTime(atMs: number, timeZone: string): string {
  const parts = new Intl.DateTimeFormat("en-GB", {
    timeZone,
    timeZoneName: "short",
    hourCycle: "h23",
    day: "numeric",
    month: "short",
    hour: "2-digit",
    minute: "2-digit",
  }).formatToParts(atMs);
  const of = (kind: Intl.DateTimeFormatPartTypes): string =>
    parts.find(({ type }) => type === kind)?.value ?? "";
  return `${of("day")} ${of("month").slice(0, 3)} ${of("hour")}:${of("minute")} ${of("timeZoneName")}`;
}

/** Formats a run's result: `ok`, `failed: exited with 7`, `running: 3 of 10 done`. */
export function formatRunResult(run: Pick<Run, "result" | "reason" | "completed" | "completions">): string {
  const { result, completed, completions } = run;
  const reason = run.reason && formatReason(run.reason);
  const isPart = completions > 1 && completed < completions && (completed > 0 || result === "working");
  const details = [
    ...(reason === undefined ? [] : [result === "working" ? `the last attempt failed: ${reason}` : reason]),
    ...(isPart ? [`${completed} of ${completions} done`] : []),
  ];
  return `${result === "working" ? "running" : result}${details.length === 0 ? "" : `: ${details.join(", ")}`}`;
}

/**
 * Returns the parts of a job's status that are not problems: `run 41 running for 26h, 1 time skipped`, `next
 * in 3h`.
 */
export function formatJobStatus(job: JobView, nowMs: number): readonly string[] {
  const { working, waiting, last, unmet, nextDueMs, isStopped, isPaused, earlier = [] } = job;
  if (isPaused && working !== undefined && job.schedule === undefined)
    return [`run ${working.number} paused, ${working.completed} of ${working.completions} done`];
  const isProblem = last?.number === unmet?.number && isStopped !== true;
  const lastResult =
    last === undefined ? [] : [`run ${last.number} ${last.result} ${formatAgo(last, nowMs)}`];
  return [
    ...(isStopped === true ? ["stopped"] : isPaused ? ["paused"] : []),
    ...earlier.toReversed().map((run) => formatActiveRun(run, nowMs)),
    // Skip overdue and unsuccessful runs, because they are already reported as problems.
    ...(working === undefined || isOverdue(job) ? [] : [formatActiveRun(working, nowMs)]),
    ...(working === undefined && !isProblem && (last?.result === "ok" || last?.result === "ended")
      ? lastResult
      : []),
    ...(waiting === undefined ? [] : [`run ${waiting.number} is waiting`]),
    ...(nextDueMs === undefined ? [] : [`next ${formatUntilDue(nextDueMs, nowMs)}`]),
  ];
}

/** Returns `in 3h` or `overdue by 2m`. A run that is a few seconds late is about to start. */
export function formatUntilDue(dueMs: number, nowMs: number): string {
  return nowMs - dueMs > 5_000 ? `overdue by ${formatAge(nowMs - dueMs)}` : `in ${formatAge(dueMs - nowMs)}`;
}

/** Says what a job or a run-once replica waits for, and how to end the wait. */
export function formatRunWait({ kind, nodeName, untilMs }: RunWait, nowMs: number): string {
  if (kind === "merge") return "waits for the runs of the other side of a network partition";
  const limit = untilMs === undefined ? "" : ` up to ${formatAge(untilMs - nowMs)}`;
  const [what, lost] =
    kind === "silence"
      ? [`${nodeName}, which may still run it`, "it is"]
      : ["the lost machines, which may run it too", "they are"];
  return `waits${limit} for ${what}; if ${lost} off, run muster recover --lost-are-off`;
}

function formatAgo({ endedMs, dueMs }: Run, nowMs: number): string {
  return `${formatAge(nowMs - (endedMs ?? dueMs))} ago`;
}

export function formatActiveRun(
  { number, begunMs, completed, completions, skipped }: RunAtWork,
  nowMs: number,
): string {
  const durationMs = nowMs - (begunMs ?? nowMs);
  const duration = durationMs < 86_400_000 ? formatAge(durationMs) : `${Math.floor(durationMs / 3_600_000)}h`;
  return [
    `run ${number} ${begunMs === undefined ? "has not started yet" : `running for ${duration}`}`,
    ...(completions > 1 ? [`${completed} of ${completions} done`] : []),
    ...(skipped === undefined ? [] : [`${counted(skipped, "time")} skipped`]),
  ].join(", ");
}
