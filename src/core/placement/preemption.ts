/**
 * Preemption: replicas of higher priority evict those of lower priority. Preemption frees only
 * reservations, so a port or anti-affinity conflict is won by the replica that came first. Only replicas that can
 * run on another node are evicted.
 */
import type { PromiseId } from "../../model/ids.ts";
import { rankOf } from "../../model/scheduling/constraints.ts";
import type { Refusal } from "../../model/scheduling/offers.ts";
import type { Resources } from "../../model/deployment/spec.ts";
import type { PromiseRow, PromiseTableSummary } from "./promise-table.ts";
import { isResourceName, shortageOf, subtract } from "../../model/scheduling/resources.ts";
import type { Place } from "../../model/scheduling/place.ts";

interface Need {
  readonly resources: Resources;
  readonly place?: Place;
  /** ID of the award, for which capacity may already be reserved. */
  readonly promise?: PromiseId;
}

/**
 * Returns the replicas to evict after a node has refused for lack of a resource: lowest priority first,
 * youngest first within a priority, and no more than necessary. Returns an empty list if replicas that are
 * already stopping free enough capacity. Returns undefined if evicting all candidates would not free enough.
 */
export function displacedBy(
  { capacity, lines, kept = [], availableDiskBytes = Infinity }: PromiseTableSummary,
  { reason }: Pick<Refusal, "reason">,
  { resources, place, promise }: Need,
): readonly PromiseRow[] | undefined {
  if (!isResourceName(reason)) return undefined;
  // An eviction frees a reservation, but the evicted replica may have written nothing.
  if ((resources.diskBytes ?? 0) > availableDiskBytes) return undefined;
  const lesser = lines.filter((line) => rankOf(line.place) < rankOf(place));
  if (lesser.length === 0) return undefined;
  const staying = lines.filter(({ isGoing }) => isGoing !== true);
  const reserved = [...staying, ...kept.filter((reservation) => reservation.promise !== promise)];
  let free = capacity;
  const add = (more: Resources, sign: 1 | -1): void => {
    free = subtract(free, more, -sign);
  };
  for (const one of reserved) add(one.resources, -1);
  const fits = (): boolean => shortageOf(free, resources) === undefined;
  // `lines` is in admission order, so reversing it puts the youngest replica first.
  const order = lesser
    .filter((line) => line.isGoing !== true && line.isBound !== true && !isNeighbour(line, place))
    .toReversed()
    .toSorted((a, b) => rankOf(a.place) - rankOf(b.place));
  const gone: PromiseRow[] = [];
  for (const line of order) {
    if (fits()) break;
    add(line.resources, 1);
    gone.push(line);
  }
  if (!fits()) return undefined;
  return gone
    .toReversed()
    .filter((line) => {
      add(line.resources, -1);
      if (fits()) return false;
      add(line.resources, 1);
      return true;
    })
    .toReversed();
}

/**
 * Returns whether the new replica's placement rules (`place`) require the same node as the given existing
 * replica.
 */
function isNeighbour({ holder }: PromiseRow, place: Place | undefined): boolean {
  return place?.on?.includes(`runs=${holder}`) === true;
}
