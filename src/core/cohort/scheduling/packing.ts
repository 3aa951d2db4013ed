/** The scheduler's special cases for a deployment with the strategy `pack`. */
import type { NodeId } from "../../../model/ids.ts";
import { isPacked } from "../../../model/scheduling/constraints.ts";
import type { CohortState } from "../state.ts";

/** Returns a packed deployment's own nodes. They belong in the first query, because gossip lags behind its awards. */
export function packedNodes({ spec, promises }: CohortState): readonly NodeId[] {
  return isPacked(spec.place) ? [...promises.values()].map(({ node }) => node) : [];
}

/**
 * Returns whether the slot is for a packed replica that starts before its predecessor stops. The predecessor's
 * node is usually full. An award would be refused there, and the backoff would then hide the freed capacity.
 */
export function isPackedSuccessor({ spec, replacements }: CohortState, slot: number): boolean {
  return isPacked(spec.place) && replacements.values().some((successor) => successor === slot);
}
