/**
 * Lets the leaders on one node count each other's awards. When a node dies, many leaders get the same offers
 * at the same moment, and would all choose the node with the fewest replicas.
 */
import { defaultCohortOptions } from "../../core/cohort/options.ts";
import type { PlacementPolicy } from "../../core/cohort/scheduling/placement-policy.ts";
import type { DeploymentId, NodeId } from "../../model/ids.ts";
import type { Offer } from "../../model/scheduling/offers.ts";
import type { Clock } from "../../ports/clock.ts";

export function withRecentAwards(policy: PlacementPolicy, clock: Pick<Clock, "now">): PlacementPolicy {
  /** Each node's number of promises once its last award has arrived. */
  const expected = new Map<NodeId, { readonly promises: number; readonly deployment: DeploymentId }>();
  let expiresAt = -Infinity;
  return {
    ...policy,
    assign(offers, request, heldIn) {
      // The node for a second copy gets no promise.
      if (request.storage !== undefined) return policy.assign(offers, request, heldIn);
      if (clock.now() >= expiresAt) {
        expected.clear();
        expiresAt = clock.now() + defaultCohortOptions.offerFreshMs;
      }
      const { deployment } = request;
      const corrected = offers.map((offer): Offer => {
        const last = expected.get(offer.node);
        // A leader already counts its own awards, and knows which of them have ended.
        if (last === undefined || last.deployment === deployment) return offer;
        return { ...offer, promises: Math.max(offer.promises, last.promises) };
      });
      const chosen = policy.assign(corrected, request, heldIn);
      for (const { node, promises } of corrected) {
        const count = chosen.filter((one) => one === node).length;
        if (count > 0) expected.set(node, { promises: promises + count, deployment });
      }
      return chosen;
    },
  };
}
