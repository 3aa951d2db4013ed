/** Creates `Peers` and `Discovery`, which depend on each other with a partial view. */
import type { NodeId } from "../../../model/ids.ts";
import { AddressCache } from "../../peers/address-cache.ts";
import { Peers } from "../../peers/peers.ts";
import type { Discovery } from "./discovery.ts";
import { FullDiscovery } from "./full-discovery.ts";
import { PartialDiscovery } from "./partial-discovery.ts";
import type { Routing, RoutingPorts } from "./routing.ts";

export function openDiscovery(
  ports: RoutingPorts,
  {
    id,
    viewSize,
    run,
  }: { readonly id: NodeId; readonly viewSize?: number | undefined; readonly run: number },
  seed: () => number,
): { readonly peers: Peers; readonly discovery: Discovery; readonly routing?: Routing } {
  const { transport, clock, membership: fleet } = ports;
  if (viewSize === undefined) {
    const peers = new Peers({ transport, clock, fleet }, { self: id, run });
    return { peers, discovery: new FullDiscovery({ ...ports, peers }) };
  }
  const locate = async (node: NodeId): Promise<unknown> => discovery.locate(node);
  const addresses = new AddressCache({ ...ports, locate, callFailed: (node) => fleet.callFailed(node) });
  const peers = new Peers({ transport, clock, fleet, addresses }, { self: id, run });
  const discovery = new PartialDiscovery({ ...ports, peers, addresses }, { id, viewSize, seed: seed() });
  return { peers, discovery, routing: discovery.routing };
}
