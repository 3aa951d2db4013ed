/** Merging of the results for disjoint ranges. The order of merges does not matter. */
import { censusNamesMax } from "../../model/fleet/census.ts";
import { byId } from "../../model/fleet/ring.ts";
import type { QueryResult, Tally } from "./protocol.ts";

export const resultBytesMax = 4 * 1024 * 1024;
export const emptyResult: QueryResult = { rows: [], missed: 0, responded: 0, silent: 0, unreachable: [] };

/** Keeps the rows with the lowest IDs, without a gap, so that the next page can begin after the last row. */
export function mergeResults(a: QueryResult, b: QueryResult, limit: number): QueryResult {
  const [cutAt] = [a.cutAt, b.cutAt].filter((id) => id !== undefined).toSorted();
  const all = [...a.rows, ...b.rows].filter(({ id }) => cutAt === undefined || id < cutAt).toSorted(byId);
  let total = 0;
  const rows = all.slice(0, limit).filter(({ bytes }) => (total += bytes.length) <= resultBytesMax);
  return {
    rows,
    cutAt: all[rows.length]?.id ?? cutAt,
    missed: a.missed + b.missed,
    responded: a.responded + b.responded,
    silent: a.silent + b.silent,
    unreachable: [...a.unreachable, ...b.unreachable].toSorted().slice(0, censusNamesMax),
    tally: a.tally && b.tally ? mergeTallies(a.tally, b.tally) : (a.tally ?? b.tally),
  };
}

function mergeTallies(a: Tally, b: Tally): Tally {
  const sum = (status: keyof Tally["counts"]): number => a.counts[status] + b.counts[status];
  return {
    counts: { alive: sum("alive"), suspect: sum("suspect"), dead: sum("dead"), left: sum("left") },
    dead: [...a.dead, ...b.dead].toSorted(byId).slice(0, censusNamesMax),
    versions: {
      oldest: Math.min(a.versions.oldest, b.versions.oldest),
      newest: Math.max(a.versions.newest, b.versions.newest),
      inUse: Math.max(a.versions.inUse, b.versions.inUse),
    },
    outdated: [...a.outdated, ...b.outdated].toSorted().slice(0, censusNamesMax),
  };
}
