/**
 * Previews the next run of a job that is about to be applied, using the local clock and time zone database.
 */
import type { JobSpec } from "../model/jobs/job.ts";
import { nextDue } from "../model/jobs/calendar.ts";
import { formatDueTime } from "./job-status.ts";

/**
 * Formats the next run, such as `next run 27 Dec 02:30 CET`. Returns undefined for a job without a schedule.
 */
export function formatNextRun(job: JobSpec, nowMs = Date.now()): string | undefined {
  const dueMs = nextDue(job, nowMs);
  return dueMs === undefined ? undefined : `next run ${formatDueTime(dueMs, job.timeZone)}`;
}
