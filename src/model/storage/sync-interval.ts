/** The default and the limits of `syncEvery`, the interval at which a primary syncs a replicated volume. */

/** The primary applies this default, so no spec stores it. */
export const syncEveryMsDefault = 3_000;
export const syncEveryMsMin = 100;
/** By default, Linux itself writes back data of this age. */
export const syncEveryMsMax = 30_000;
/** The value of `syncEvery: off`. */
export const syncOff = 0;

export function isSyncInterval(intervalMs: number): boolean {
  return intervalMs >= syncEveryMsMin && intervalMs <= syncEveryMsMax;
}

/** Histories store this text, so it must not change. */
export function formatSyncEvery(intervalMs: number): string {
  if (intervalMs === syncOff) return "off";
  return intervalMs % 1_000 === 0 ? `${intervalMs / 1_000}s` : `${intervalMs}ms`;
}
