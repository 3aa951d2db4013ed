/** Decides when backups are due and overdue. No I/O. */
import type { DataBackupStatus } from "../../client/queries/backup-status.ts";
import { backoffMs } from "../../model/backoff.ts";
import { isFuture } from "../../model/future-time.ts";
import { nextDue, type Timetable } from "../../model/jobs/calendar.ts";

const hourMs = 3_600_000;
const firstRetryMs = 60_000;
/** Each attempt pauses the application and copies its data, so retries become rare. */
const retryMaxMs = 6 * hourMs;
const never = Number.MAX_SAFE_INTEGER;

/** A missed time stays due, so the add-on catches up with one backup. */
function dueAtMs(
  timetable: Timetable,
  { last, failure }: Pick<DataBackupStatus, "last" | "failure">,
): number {
  if (failure === undefined)
    return last === undefined ? 0 : (nextDue(timetable, last.beganMs ?? last.atMs) ?? never);
  return Math.min(
    failure.atMs + backoffMs(firstRetryMs, retryMaxMs, failure.count - 1),
    nextDue(timetable, failure.atMs) ?? never,
  );
}

/** An attempt with a future time does not delay the next one. */
export function isDue(timetable: Timetable, entry: DataBackupStatus, nowMs: number): boolean {
  const { last, failure } = entry;
  return isFuture(failure?.atMs ?? last?.beganMs ?? last?.atMs, nowMs) || dueAtMs(timetable, entry) <= nowMs;
}

/** Returns the entry's `overdueAtMs`. Without a past backup, a backup is due now at the latest. */
export function deadlineOf(timetable: Timetable, entry: DataBackupStatus, nowMs: number): number {
  const { last } = entry;
  return last === undefined || isFuture(last.beganMs ?? last.atMs, nowMs)
    ? Math.min(entry.overdueAtMs, overdueAtMs(timetable, nowMs))
    : overdueAtMs(timetable, dueAtMs(timetable, { last }));
}

/** A backup may take until the next one is due, but at least 10 minutes and at most 6 hours. */
export function overdueAtMs(timetable: Timetable, dueMs: number): number {
  const intervalMs = (nextDue(timetable, dueMs) ?? never) - dueMs;
  return dueMs + Math.min(6 * hourMs, Math.max(hourMs / 6, intervalMs));
}

/** Returns the `order` of a new backup: its time, unless an earlier backup has that order or a higher one. */
export function nextOrder(earlier: readonly { readonly order: number }[], atMs: number): number {
  return earlier.reduce((next, { order }) => Math.max(next, order + 1), Math.trunc(atMs));
}
