/** A `FleetView` for the requests that must not take an unknown node for a dead one. */
import type { NodeId } from "../../../model/ids.ts";
import { ProblemError } from "../../../model/problems/problem.ts";
import type { FleetView } from "./deployment-views.ts";
import { locatedView, type LocatingPorts } from "./located-view.ts";

/** Like `locatedView`, but rejects with ProblemError if a lookup fails. */
export async function confirmedView(ports: LocatingPorts, ids: Iterable<NodeId>): Promise<FleetView> {
  const view = await locatedView(ports, [...ids]);
  if (view.failed.length === 0) return view;
  const message = `cannot determine whether the node ${view.failed[0]} is up`;
  throw new ProblemError({ code: "unreachable", message, next: "try again" });
}
