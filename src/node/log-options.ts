/** Retention settings for a cohort's Raft log. */
export interface LogOptions {
  /** Number of applied entries between snapshots. */
  readonly entriesPerSnapshot: number;
  /**
   * Number of log entries kept from before the latest snapshot, so that a follower that lags slightly can
   * catch up without the snapshot.
   */
  readonly tailEntries: number;
}

export const logDefaults: LogOptions = { entriesPerSnapshot: 1_000, tailEntries: 256 };
