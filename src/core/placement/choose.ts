/** The leader's side of scheduling: which nodes to query, and which offers to accept. */
import type { NodeId } from "../../model/ids.ts";
import { misfit, preference, type Site } from "../../model/scheduling/constraints.ts";
import type { Offer, PlacementRequest, Refusal } from "../../model/scheduling/offers.ts";
import type { Resources } from "../../model/deployment/spec.ts";
import type { Rng } from "../rng.ts";
import { shuffled } from "../rng.ts";
import { resourceRefusal } from "./quote.ts";
import { isVm, lacksRuntime } from "../../model/runtimes/advertised.ts";

export interface Hint extends Omit<Site, "runs"> {
  /** Free resources as gossiped, which may be stale. */
  readonly free: Resources;
}

export interface Sample {
  /** Nodes to query immediately, likely fits first. */
  readonly first: readonly NodeId[];
  /**
   * Nodes to query if the nodes in `first` are not enough: likely fits first, then nodes that appear not to
   * fit.
   */
  readonly rest: readonly NodeId[];
}

/** The deployment's replica count by zone. The key undefined stands for nodes without a zone. */
export type HeldInZones = ReadonlyMap<string | undefined, number>;

/** Maximum number of nodes to query in one round. */
export const queriedMax = 500;

/**
 * Chooses the nodes to query: a random sample of 2 * `request.count` + 3 nodes. Choosing among a few random
 * candidates is nearly as good as choosing among all (Mitzenmacher, the power of two choices), and the number
 * of requests does not grow with the fleet.
 */
export function sample(candidates: readonly Hint[], request: PlacementRequest, rng: Rng): Sample {
  const likely: NodeId[] = [];
  const unlikely: NodeId[] = [];
  const { place, resources, runtime } = request;
  const drawn = shuffled(candidates, rng);
  const liked =
    place?.prefer === undefined && !isVm(runtime)
      ? drawn
      : drawn.toSorted((a, b) => preference(place, b, runtime) - preference(place, a, runtime));
  for (const site of liked) {
    const fits =
      !lacksRuntime(site, runtime) &&
      misfit(place, site, runtime) === undefined &&
      resourceRefusal(site.id, site.free, resources) === undefined;
    (fits ? likely : unlikely).push(site.id);
  }
  const firstSize = Math.min(2 * request.count + 3, queriedMax);
  // If few nodes appear to fit, also query the nodes that appear not to. The gossiped capacities may be
  // stale, and the user should see the nodes' own reasons for refusing.
  const pool = [...likely, ...unlikely];
  return { first: pool.slice(0, firstSize), rest: pool.slice(firstSize, queriedMax) };
}

/**
 * Returns one node per replica, or fewer if the offers are not enough. Nodes are ranked by the deployment's
 * placement preference, then by fewest replicas in the zone, fewest replicas on the node, fewest promises,
 * largest free share, cached images and lowest ID.
 *
 * Replicas that share a volume all go to the one node that has capacity for the most replicas.
 */
export function assign(
  offers: readonly Offer[],
  request: PlacementRequest,
  heldIn: HeldInZones = new Map(),
): readonly NodeId[] {
  if (request.volumes === undefined) return spread(offers, request, heldIn);
  const most = Math.max(0, ...offers.map(({ slots }) => slots));
  const [home] = spread(
    offers.filter(({ slots }) => slots === most),
    { ...request, count: 1 },
    heldIn,
  );
  return home === undefined ? [] : Array<NodeId>(Math.min(most, request.count)).fill(home);
}

function spread(offers: readonly Offer[], request: PlacementRequest, heldIn: HeldInZones): readonly NodeId[] {
  const zones = new Map(heldIn);
  const open = offers.filter((offer) => offer.slots > 0).map((offer) => ({ offer, given: 0, zones }));
  const chosen: NodeId[] = [];
  while (chosen.length < request.count) {
    let best: Taker | undefined;
    for (const taker of open)
      if (taker.given < taker.offer.slots && (best === undefined || compareTakers(taker, best, request) < 0))
        best = taker;
    if (best === undefined) break;
    best.given += 1;
    zones.set(best.offer.zone, (zones.get(best.offer.zone) ?? 0) + 1);
    chosen.push(best.offer.node);
  }
  return chosen;
}

/**
 * Returns the nodes that should preempt replicas, for one new replica each. Prefers nodes whose victims have
 * the lowest priority, then those with the fewest victims.
 */
export function displace(
  refusals: readonly Refusal[],
  { count, volumes }: PlacementRequest,
): readonly NodeId[] {
  const able = refusals.flatMap(({ node, displaces }) =>
    displaces === undefined ? [] : { node, ...displaces },
  );
  return (
    able
      .toSorted((a, b) => a.rank - b.rank || a.count - b.count || (a.node < b.node ? -1 : 1))
      // Replicas that share a volume go to one node.
      .slice(0, volumes === undefined ? count : 1)
      .map(({ node }) => node)
  );
}

interface Taker {
  readonly offer: Offer;
  given: number;
  readonly zones: HeldInZones;
}

function compareTakers(a: Taker, b: Taker, request: PlacementRequest): number {
  const byPreference = (b.offer.preferred ?? 0) - (a.offer.preferred ?? 0);
  if (byPreference !== 0) return byPreference;
  const byZone = (a.zones.get(a.offer.zone) ?? 0) - (b.zones.get(b.offer.zone) ?? 0);
  if (byZone !== 0) return byZone;
  const byHeld = a.offer.held + a.given - (b.offer.held + b.given);
  if (byHeld !== 0) return byHeld;
  const byPromises = a.offer.promises + a.given - (b.offer.promises + b.given);
  if (byPromises !== 0) return byPromises;
  const byShare = freeShare(b, request) - freeShare(a, request);
  if (byShare !== 0) return byShare;
  if (a.offer.hasImages !== b.offer.hasImages) return a.offer.hasImages ? -1 : 1;
  return a.offer.node < b.offer.node ? -1 : 1;
}

/** Returns the smaller of the CPU and memory shares that remain free after the assignments so far. */
function freeShare(taker: Taker, request: PlacementRequest): number {
  const { free, capacity } = taker.offer;
  const share = (of: keyof Resources): number =>
    capacity[of] === 0 ? 0 : (free[of] - taker.given * request.resources[of]) / capacity[of];
  return Math.min(share("cpuMillis"), share("memoryBytes"));
}
