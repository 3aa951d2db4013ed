/** Retention settings for a cohort's Raft log. */
export interface LogOptions {
  /** Number of applied entries between snapshots. */
  readonly entriesPerSnapshot: number;
  /** Number of entries kept before a snapshot, for followers that lag slightly. */
  readonly tailEntries: number;
}

export const logDefaults: LogOptions = { entriesPerSnapshot: 1_000, tailEntries: 256 };
