/**
 * The bound of the access record. Old changes that grant nothing are dropped, and a *horizon* replaces them.
 * Up to the horizon's count, only the changes that it lists exist. A stale copy can therefore bring back
 * neither a revoked grant nor an old revocation.
 */
import { grantOf, horizonOf, isKeptBy, type AccessEntry, type Horizon } from "./access.ts";

/** A new horizon is due at `max` changes that grant nothing, and leaves the newest `kept` of them. */
export const deadChangeLimits = { max: 2_000, kept: 1_000 };

/** The name of the entry that carries the horizon. Any valid name would do, even that of a user. */
const carrierName = "_";

function isLive(entry: AccessEntry): boolean {
  const grant = grantOf(entry);
  return grant !== undefined && grant.token?.isExpired !== true;
}

/** Returns the entry with a new horizon, or undefined if the record is small enough. */
export function nextHorizon(all: readonly AccessEntry[]): AccessEntry | undefined {
  const deadCounts = all
    .flatMap((entry) =>
      isLive(entry) ? entry.changes.filter(({ says }) => says === "replaced") : entry.changes,
    )
    .map(({ count }) => count)
    .sort((a, b) => b - a);
  if (deadCounts.length < deadChangeLimits.max) return undefined;
  const upTo = Math.max(deadCounts[deadChangeLimits.kept] ?? 0, horizonOf(all)?.upTo ?? 0);
  const kept: Horizon["kept"] = all.flatMap((entry) => {
    const inEffect = entry.changes.filter(({ says }) => says !== "replaced");
    // An old revocation stays as long as a newer, concurrent grant that it cancels.
    if (!isLive(entry) && inEffect.every(({ count }) => count <= upTo)) return [];
    return inEffect
      .filter(({ count }) => count <= upTo)
      .map(({ writer, count }) => ({ name: entry.name, writer, count }));
  });
  return { name: carrierName, changes: [], horizon: { upTo, kept } };
}

/** Returns the entries without the changes that their horizon has dropped. */
export function withinHorizon(all: readonly AccessEntry[]): readonly AccessEntry[] {
  const horizon = horizonOf(all);
  if (horizon === undefined) return all;
  const isKept = isKeptBy(horizon);
  return all.flatMap((entry) => {
    const changes = entry.changes.filter((change) => isKept(entry.name, change));
    if (changes.length === 0 && entry.horizon === undefined) return [];
    return changes.length === entry.changes.length ? entry : { ...entry, changes };
  });
}
