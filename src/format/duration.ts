/**
 * Formats durations. `formatPassTime` is also used in the text that a deployment's history stores for a
 * volume move.
 */

/** Formats an age with at most two units: `45s`, `3m`, `2h5m`, `4d`. */
export function formatAge(ageMs: number): string {
  const seconds = Math.max(0, Math.floor(ageMs / 1000));
  if (seconds < 120) return `${seconds}s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 120) return `${minutes}m`;
  const hours = Math.floor(minutes / 60);
  if (hours < 24) return minutes % 60 === 0 ? `${hours}h` : `${hours}h${minutes % 60}m`;
  return `${Math.floor(hours / 24)}d`;
}

/** Formats a duration as a user would type it, in the largest unit that divides it. One minute is `60s`. */
export function formatDuration(durationMs: number): string {
  if (durationMs > 0 && durationMs % 86_400_000 === 0) return `${durationMs / 86_400_000}d`;
  if (durationMs > 0 && durationMs % 3_600_000 === 0) return `${durationMs / 3_600_000}h`;
  if (durationMs > 60_000 && durationMs % 60_000 === 0) return `${durationMs / 60_000}m`;
  return durationMs % 1000 === 0 ? `${durationMs / 1000}s` : `${durationMs}ms`;
}

/** Formats a duration with its two largest units: `12s`, `4m10s`, `26h5m`. */
export function formatRunTime(durationMs: number): string {
  const seconds = Math.max(0, Math.round(durationMs / 1_000));
  if (seconds < 60) return `${seconds}s`;
  const [total, units] = seconds < 3_600 ? [seconds, "ms"] : [Math.floor(seconds / 60), "hm"];
  return `${Math.floor(total / 60)}${units[0]}${total % 60 === 0 ? "" : `${total % 60}${units[1]}`}`;
}

/** Formats an elapsed time: `0.9 s`, `42 s`, `3 min 5 s`. */
export function formatElapsed(ms: number): string {
  if (ms < 9_950) return `${(ms / 1000).toFixed(1)} s`;
  const seconds = Math.round(ms / 1000);
  return seconds < 120 ? `${seconds} s` : `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
}

/** Formats a response time, such as `12 ms` or `1.5 s`. */
export function formatLatency(ms: number): string {
  return ms < 1_000 ? `${ms} ms` : `${(ms / 1_000).toFixed(1)} s`;
}

/** Formats a time offset in seconds, such as `+0.32`. */
export function formatOffset(ms: number): string {
  return `+${(ms / 1000).toFixed(2)}`;
}

/**
 * Formats the duration of one pass of a volume copy. Uses milliseconds, because a pass is often shorter than
 * the 0.1 s resolution of `formatElapsed`.
 */
export function formatPassTime(ms: number): string {
  return ms < 1_000 ? `${ms} ms` : formatElapsed(ms);
}
