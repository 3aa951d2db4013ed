/** `23:28:35`, in the reader's time zone. */
export function clockWords(atMs: number): string {
  return new Date(atMs).toTimeString().slice(0, 8);
}

const dayMs = 86_400_000;

/** As wide as a time of day. What is older than a day has its date: `Dec 24`. */
export function momentWords(atMs: number, nowMs: number): string {
  return nowMs - atMs < dayMs ? clockWords(atMs) : new Date(atMs).toDateString().slice(4, 10).padStart(8);
}
