/** The view of the fleet for one request, whose nodes may lie outside this node's partial view. */
import type { NodeId } from "../../../model/ids.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";
import { withEffectiveStatus } from "../../fleet/membership/fleet-state.ts";
import type { FleetView } from "./deployment-views.ts";
import { ProblemError } from "../../../model/problems/problem.ts";

export interface LocatingPorts {
  readonly view: FleetView;
  readonly discovery: Discovery;
}

/** Returns a view that includes these nodes. `failed` lists the nodes whose lookup proved nothing. */
export async function locatedView(
  { view, discovery }: LocatingPorts,
  ids: readonly NodeId[],
): Promise<FleetView & { readonly failed: readonly NodeId[] }> {
  const unknown = discovery.isPartial ? ids.filter((id) => view.member(id) === undefined) : [];
  const results = await Promise.all(unknown.map((id) => discovery.locate(id)));
  const found = new Map(
    results.flatMap((one) => (one.kind === "found" ? [[one.member.id, one.member]] : [])),
  );
  const failed = unknown.filter((_id, at) => results[at]?.kind === "failed");
  return {
    ...view,
    failed,
    isOff: discovery.isOff,
    member: (id) => view.member(id) ?? withEffectiveStatus(found.get(id), ""),
  };
}

/** Like `locatedView`, but rejects with ProblemError if a lookup fails. */
export async function confirmedView(ports: LocatingPorts, ids: Iterable<NodeId>): Promise<FleetView> {
  const view = await locatedView(ports, [...ids]);
  if (view.failed.length === 0) return view;
  const message = `cannot determine whether the node ${view.failed[0]} is up`;
  throw new ProblemError({ code: "unreachable", message, next: "try again" });
}
