/** The state of a volume's backups, as listings and dashboards show it. */
import { formatAge } from "./duration.ts";

export interface BackupSummary {
  /** `none`: no add-on covers the data. `unknown`: an add-on's status cannot be read. */
  readonly state: "ok" | "pending" | "failed" | "overdue" | "none" | "unknown";
  /** The time of the last good backup's content. */
  readonly atMs?: number;
  /** False for local snapshots, which are lost with their machine. */
  readonly isOffSite?: boolean;
}

/** Returns text such as `3h ago`, `failed, last 2d ago` or `3h ago (local only)`. */
export function formatBackup(backup: BackupSummary, nowMs: number): string {
  const { state, atMs, isOffSite } = backup;
  const age = atMs === undefined ? undefined : `${formatAge(Math.max(0, nowMs - atMs))} ago`;
  const text = isBackupFailing(backup)
    ? `${state}, ${age === undefined ? "none yet" : `last ${age}`}`
    : (age ?? state);
  return isOffSite === false ? `${text} (local only)` : text;
}

export function isBackupFailing({ state }: BackupSummary): boolean {
  return state === "failed" || state === "overdue";
}
