/** Recognizes a recorded time that a wrong wall clock has written, or that a wrong wall clock reads. */

/** Clocks that differ by less than this count as agreeing. */
const toleranceMs = 5 * 60_000;

/**
 * Returns whether the time of a past event is in the future. One of the two clocks is then wrong, so the age of
 * the event is unknown, and no wait may be measured from it.
 */
export function isFuture(atMs: number | undefined, nowMs: number): boolean {
  return atMs !== undefined && atMs > nowMs + toleranceMs;
}
