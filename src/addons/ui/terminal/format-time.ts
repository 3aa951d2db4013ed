/** Formats a time as `23:28:35`, in the local time zone. */
export function formatTimeOfDay(atMs: number): string {
  return new Date(atMs).toTimeString().slice(0, 8);
}

const dayMs = 86_400_000;

/**
 * Formats a time like `formatTimeOfDay`, or as a date such as `Dec 24` if it is over a day old. Both forms have
 * the same width.
 */
export function formatTimeOrDate(atMs: number, nowMs: number): string {
  return nowMs - atMs < dayMs
    ? formatTimeOfDay(atMs)
    : new Date(atMs).toDateString().slice(4, 10).padStart(8);
}
