/** The log entries of a job. They are logged only if the spec has a job, so all members support them. */

export type DueChange =
  /**
   * Ignored unless `wasMs` is still this schedule's next due time. Without `wasMs`, ignored unless the
   * schedule has no due time yet.
   */
  | {
      readonly kind: "due";
      readonly schedule: string;
      readonly wasMs?: number;
      /** The latest due time that has passed. Absent if the entry only sets the next one. */
      readonly runMs?: number;
      readonly nextMs?: number;
      /** The current time according to the voters' clocks. */
      readonly nowMs: number;
    }
  /** `startWithin` has expired. Ignored if the run has started. */
  | { readonly kind: "too-late"; readonly run: number };
