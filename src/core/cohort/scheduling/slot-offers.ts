/** Matches slots to offers. An offer may be limited to the slots whose CSI volumes its node can reach. */
import { defined } from "../../../model/assert.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Offer, PlacementRequest } from "../../../model/scheduling/offers.ts";
import type { BoundSlot } from "./data-nodes.ts";
import type { PlacementPolicy } from "./placement-policy.ts";

type Sample = ReturnType<PlacementPolicy["sample"]>;

/** The longest pause while a slot waits for a change that no gossip announces. */
export const pollMs = 5_000;

/** Returns the longest pause between rounds. A slot may wait for a CSI driver, a network, or its volume's node. */
export function pauseLimitMs({ csi, mustServe }: PlacementRequest, followsVolume: boolean): number {
  return (csi ?? mustServe) !== undefined || followsVolume ? pollMs : Infinity;
}

export function withSlots(request: PlacementRequest, replicas: readonly number[]): PlacementRequest {
  return request.csi?.some(({ perReplica }) => perReplica) === true ? { ...request, replicas } : request;
}

/** Moves `nodes` into the first query, if the sample has them. */
export function withFirst({ first, rest }: Sample, nodes: readonly NodeId[]): Sample {
  const wanted = new Set(nodes);
  return {
    first: [...first, ...rest.filter((node) => wanted.has(node))],
    rest: rest.filter((node) => !wanted.has(node)),
  };
}

/** `assign` chooses nodes for at most `count` replicas. */
export function matchSlots(
  missing: readonly number[],
  offers: readonly Offer[],
  assign: (offers: readonly Offer[], count: number) => readonly NodeId[],
): readonly BoundSlot[] {
  if (offers.every(({ replicas }) => replicas === undefined))
    return assign(offers, missing.length).map((node, position) => ({
      replica: defined(missing[position], "a missing slot for each award"),
      node,
    }));
  const awards: BoundSlot[] = [];
  let left = offers;
  const offersFor = (replica: number): readonly Offer[] =>
    left.filter(({ slots, replicas }) => slots > 0 && (replicas?.includes(replica) ?? true));
  // The slots with the fewest choices go first.
  for (const replica of missing.toSorted((a, b) => offersFor(a).length - offersFor(b).length)) {
    const [node] = assign(offersFor(replica), 1);
    if (node === undefined) continue;
    awards.push({ replica, node });
    left = left.map((one) =>
      one.node === node ? { ...one, slots: one.slots - 1, held: one.held + 1 } : one,
    );
  }
  return awards;
}

/** Returns the number of replicas that all nodes have taken. */
export function countOf(taken: ReadonlyMap<NodeId, number>): number {
  let count = 0;
  for (const slots of taken.values()) count += slots;
  return count;
}

/** Returns the offers without the slots that were taken. */
export function leftOf(offers: readonly Offer[], taken: ReadonlyMap<NodeId, number>): readonly Offer[] {
  return offers
    .map((offer) => ({
      ...offer,
      slots: offer.slots - (taken.get(offer.node) ?? 0),
    }))
    .filter((offer) => offer.slots > 0);
}
