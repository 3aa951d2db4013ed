/**
 * The scheduling policy: which nodes the leader queries, which offers it accepts, and how it explains a
 * failure. The policy is injected because cores do not import each other. The only implementation is in
 * core/placement.
 */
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
   * Returns one node per replica, within each offer's slots. Returns fewer than requested if the offers run
   * out. `heldIn` counts the existing replicas by zone.
   */
  assign(
    offers: readonly Offer[],
    request: PlacementRequest,
    heldIn?: ReadonlyMap<string | undefined, number>,
  ): readonly NodeId[];
  /**
   * Returns the nodes that should preempt replicas of lower priority. Each node gets one replica, up to the
   * requested count.
   */
  displace(refusals: readonly Refusal[], request: PlacementRequest): readonly NodeId[];
  /**
   * Summarizes and counts the reasons for a scheduling failure. `used` are the offers whose slots were all
   * taken.
   */
  explain(
    refusals: readonly Refusal[],
    used: readonly Offer[],
    request: PlacementRequest,
  ): {
    readonly key: string;
    readonly lines: readonly string[];
    readonly refusals?: readonly CommonRefusal[];
  };
}
