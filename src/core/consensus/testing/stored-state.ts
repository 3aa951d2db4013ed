import type { PersistEffect } from "../effect.ts";
import type { StoredState } from "../entry-log.ts";

/**
 * Returns the stored state after a persist effect. This is a pure model of what the driver writes to the
 * local database.
 */
export function storedAfter(stored: StoredState, effect: PersistEffect): StoredState {
  const { hardState, discardTo = 0, truncateFrom = Number.POSITIVE_INFINITY } = effect;
  const kept = stored.entries.filter((entry) => entry.index > discardTo && entry.index < truncateFrom);
  const snapshot = effect.snapshot ?? stored.snapshot;
  return { hardState, snapshot, entries: [...kept, ...effect.entries], applied: stored.applied };
}
