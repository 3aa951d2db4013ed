/** The log entries of a job. They are logged only if the spec has a job. */

export type DueChange =
  /**
   * A scheduled time has come, or the next due time is being set. The entry is ignored unless `wasMs` equals
   * the job's stored next due time (or both are absent), so a duplicate starts no second run.
   */
  | {
      readonly kind: "due";
      readonly schedule: string;
      readonly wasMs?: number;
      /** The latest due time that has passed. Absent if the entry only sets the next due time. */
      readonly runMs?: number;
      readonly nextMs?: number;
      /** The current time according to the voters' clocks. */
      readonly nowMs: number;
    }
  /** `startWithin` has expired, or the run `isStuck`. Ignored for any other run that has started. */
  | { readonly kind: "too-late"; readonly run: number };

/** Applies each `deadline` and `expireAfter` that has passed at `nowMs`, counted from the timestamps in the state. */
export interface JobTimeout {
  readonly kind: "job-timeout";
  readonly nowMs: number;
  /** Applies no earlier timeout. A wrong clock can make the order of the timestamps differ from the real one. */
  readonly isExact?: true;
}
