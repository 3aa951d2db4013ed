/** The log entries of a job. They are logged only where the spec has a job, so all members know them. */

export type DueChange =
  /** Void unless `wasMs` is still the next due time of this schedule; without it, unless the schedule has none yet. */
  | {
      readonly kind: "due";
      readonly schedule: string;
      readonly wasMs?: number;
      /** The newest time that has come; absent where only the next one is set. */
      readonly runMs?: number;
      readonly nextMs?: number;
      /** By the voters' clocks. */
      readonly nowMs: number;
    }
  /** `startWithin` is over. Void when the run has begun. */
  | { readonly kind: "too-late"; readonly run: number };
