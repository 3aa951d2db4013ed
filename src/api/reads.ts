/** Options that the API's reads share. */

export interface ReadOptions {
  /** Called if no leader has confirmed the answer, which may also be an error or an empty list. */
  readonly onStale?: () => void;
}

/** The response header of an answer that may be stale. */
export const staleHeader = "muster-stale";
