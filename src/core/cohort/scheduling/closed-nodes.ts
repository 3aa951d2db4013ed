/** Explains why cordoned, leaving and rebooting nodes get no replica. The scheduler does not query such nodes. */
import { causeText } from "../../../model/causes/cause.ts";
import { closedRefusalOf, type Refusal } from "../../../model/scheduling/offers.ts";
import type { KnownFleet } from "../fleet.ts";

/** Adds a refusal for each such node. A node that is shutting down acts as if cordoned, but needs no `uncordon`. */
export function withClosedNodes(refusals: readonly Refusal[], fleet: KnownFleet): Refusal[] {
  const unqueried = [...fleet.alive.values()]
    .filter(({ id }) => !refusals.some(({ node }) => node === id))
    .flatMap(({ id, isClosed, isLeaving }): Refusal[] => {
      if (isClosed === true) return [closedRefusalOf(id)];
      return isLeaving === true ? [{ node: id, reason: "policy", detail: causeText("node-leaving") }] : [];
    });
  return [...refusals, ...unqueried].map((refusal) =>
    refusal.isClosed === true && fleet.alive.get(refusal.node)?.shutdown !== undefined
      ? { node: refusal.node, reason: "policy", detail: causeText("shutting-down") }
      : refusal,
  );
}
