/**
 * The scheduling policy: which nodes the leader queries, which offers the leader accepts, and how a failure
 * is explained. The policy is injected because cores do not import each other. The only implementation is in
 * core/placement.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { CommonRefusal } from "../../../model/scheduling/unschedulable.ts";
import type { Offer, PlacementRequest, Refusal } from "../../../model/scheduling/offers.ts";
import type { Candidate } from "../messages.ts";

export interface PlacementPolicy {
  /** Chooses the nodes to query: `first` immediately, and `rest` if those are not enough. */
  sample(
    candidates: readonly Candidate[],
    request: PlacementRequest,
  ): { readonly first: readonly NodeId[]; readonly rest: readonly NodeId[] };
  /**
   * Returns one node per replica. A node appears at most `offer.slots` times, the number of replicas that it
   * has capacity for. Returns fewer nodes than requested if the offers run out. `heldIn` counts the existing
   * replicas by zone.
   */
  assign(
    offers: readonly Offer[],
    request: PlacementRequest,
    heldIn?: ReadonlyMap<string | undefined, number>,
  ): readonly NodeId[];
  /**
   * Returns the nodes that should preempt replicas of lower priority: at most `request.count` nodes, each of
   * which receives one replica.
   */
  displace(refusals: readonly Refusal[], request: PlacementRequest): readonly NodeId[];
  /**
   * Summarizes and counts the reasons for a scheduling failure. `used` lists the offers whose capacity has
   * been fully assigned.
   */
  explain(
    refusals: readonly Refusal[],
    used: readonly Offer[],
    request: PlacementRequest,
  ): {
    readonly key: string;
    readonly lines: readonly Cause[];
    readonly refusals?: readonly CommonRefusal[];
  };
}
