/** The state of a volume's backups, as listings and dashboards show it. */
import { formatAge } from "./duration.ts";

export interface BackupSummary {
  /**
   * `none`: no add-on covers the data. `unknown`: an add-on's status cannot be read. `ended`: the add-on was deleted.
   * `incomplete`: a deployment that mounts the volume has other files that no backup contains.
   */
  readonly state:
    "ok" | "pending" | "failed" | "overdue" | "incomplete" | "damaged" | "ended" | "none" | "unknown";
  /** The time of the last good backup's content. */
  readonly atMs?: number;
  /** False for local snapshots, which are lost with their machine. */
  readonly isOffSite?: boolean;
  /** The last backup is of the live files, and so is not from one moment. */
  readonly isLive?: true;
  /** The volume has other data than in earlier backups, and may have started empty. */
  readonly hasChanged?: true;
  /** When the add-on last read a part of the repository back. Absent if it never has. */
  readonly checkedAtMs?: number;
}

const failingStates: readonly BackupSummary["state"][] = [
  "failed",
  "overdue",
  "incomplete",
  "damaged",
  "ended",
];

/** Returns text such as `3h ago`, `failed, last 2d ago` or `3h ago (local only)`. */
export function formatBackup(backup: BackupSummary, nowMs: number): string {
  const { state, atMs, isOffSite, isLive, hasChanged } = backup;
  const age = atMs === undefined ? undefined : `${formatAge(Math.max(0, nowMs - atMs))} ago`;
  const text = failingStates.includes(state)
    ? `${state}, ${age === undefined ? "none yet" : `last ${age}`}`
    : (age ?? state);
  const remarks = [
    hasChanged && "data replaced",
    isLive && "live files",
    isOffSite === false && "local only",
  ].filter(Boolean);
  return remarks.length === 0 ? text : `${text} (${remarks.join(", ")})`;
}

/** Returns `2d ago` or `never`. Returns undefined without a repository, because only a repository is read back. */
export function formatCheck({ isOffSite, checkedAtMs }: BackupSummary, nowMs: number): string | undefined {
  if (isOffSite !== true) return undefined;
  return checkedAtMs === undefined ? "never" : `${formatAge(Math.max(0, nowMs - checkedAtMs))} ago`;
}

/** Returns text such as `3h ago; checked 2d ago` or `3h ago; never checked`. */
export function formatCheckedBackup(backup: BackupSummary, nowMs: number): string {
  const check = formatCheck(backup, nowMs);
  const text = formatBackup(backup, nowMs);
  return check === undefined ? text : `${text}; ${check === "never" ? "never checked" : `checked ${check}`}`;
}

export function isBackupFailing({ state, hasChanged }: BackupSummary): boolean {
  return failingStates.includes(state) || hasChanged === true;
}
