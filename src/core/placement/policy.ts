/** The scheduling policy that a cohort's leader uses. Replicas are spread unless their spec asks for packing. */
import type { NodeId } from "../../model/ids.ts";
import type { Offer, PlacementRequest, Refusal } from "../../model/scheduling/offers.ts";
import type { Rng } from "../rng.ts";
import { assign, displace, sample, type HeldInZones, type Hint, type Sample } from "./choose.ts";
import { explain, exhaustion, type Explanation } from "./explain.ts";

export interface SpreadPolicy {
  sample(candidates: readonly Hint[], request: PlacementRequest): Sample;
  assign(offers: readonly Offer[], request: PlacementRequest, heldIn?: HeldInZones): readonly NodeId[];
  displace(refusals: readonly Refusal[], request: PlacementRequest): readonly NodeId[];
  explain(refusals: readonly Refusal[], used: readonly Offer[], request: PlacementRequest): Explanation;
}

/** Creates the policy that spreads replicas. `rng` chooses the nodes to query. */
export function createSpreadPolicy(rng: Rng): SpreadPolicy {
  return {
    sample: (candidates, request) => sample(candidates, request, rng),
    assign,
    displace,
    explain: (refusals, used, request) =>
      explain([...refusals, ...used.map((offer) => exhaustion(offer, request))], request),
  };
}
