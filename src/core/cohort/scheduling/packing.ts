/** The scheduler's special cases for a deployment with the strategy `pack`. */
import type { NodeId } from "../../../model/ids.ts";
import { isPacked } from "../../../model/scheduling/constraints.ts";
import type { CohortState } from "../state.ts";

interface Sample {
  readonly first: readonly NodeId[];
  readonly rest: readonly NodeId[];
}

/** Adds a packed deployment's own nodes to the first query, because gossip lags behind its awards and releases. */
export function withPackedNodes({ spec, promises }: CohortState, { first, rest }: Sample): Sample {
  if (!isPacked(spec.place)) return { first, rest };
  const used = new Set(promises.values().map(({ node }) => node));
  return {
    first: [...first, ...rest.filter((node) => used.has(node))],
    rest: rest.filter((node) => !used.has(node)),
  };
}

/**
 * Returns whether the slot is for a packed replica that starts before its predecessor stops. The predecessor's
 * node is usually full. An award would be refused there, and the backoff would then hide the freed capacity.
 */
export function isPackedSuccessor({ spec, replacements }: CohortState, slot: number): boolean {
  return isPacked(spec.place) && replacements.values().some((successor) => successor === slot);
}
