/** Decides when backups are due, overdue and expired. No I/O. */
import type { DataBackupStatus } from "../../client/queries/backup-status.ts";
import { backoffMs } from "../../model/backoff.ts";
import { nextDue, type Timetable } from "../../model/jobs/calendar.ts";

const hourMs = 3_600_000;
const firstRetryMs = 60_000;
/** Each attempt pauses the application and copies its data, so retries become rare. */
const retryMaxMs = 6 * hourMs;
const never = Number.MAX_SAFE_INTEGER;

/** A missed time stays due, so the add-on catches up with one backup. */
export function dueAtMs(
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

/** A backup may take until the next one is due, but at least 10 minutes and at most 6 hours. */
export function overdueAtMs(timetable: Timetable, dueMs: number): number {
  const intervalMs = (nextDue(timetable, dueMs) ?? never) - dueMs;
  return dueMs + Math.min(6 * hourMs, Math.max(hourMs / 6, intervalMs));
}

/** Returns all but `keep` backups of one data. `newId` always stays, even if its node's clock is behind. */
export function expired<One extends { readonly id: string; readonly atMs: number }>(
  backups: readonly One[],
  newId: string,
  keep: number,
): readonly One[] {
  return backups
    .filter(({ id }) => id !== newId)
    .toSorted((a, b) => b.atMs - a.atMs)
    .slice(keep - 1);
}
