/**
 * The addresses inside WireGuard with which two outbound-only nodes reach each other through a relay.
 *
 * WireGuard accepts a source address from only one peer. With a single address per node, both nodes would
 * have to change paths at the same instant. An outbound-only node therefore has one more address for each
 * relay, in a subnet of that relay. All paths work at the same time, and the sender selects one by the
 * destination address. The kernel selects the source with the longest common prefix (RFC 6724, rule 8).
 */
import type { NodeId } from "../../../../model/ids.ts";
import { addressViaRelay, relaySubnet } from "../../../../model/network/address.ts";
import type { OverlayPeer, OverlayPlace } from "../../../../ports/overlay.ts";
import { addressOf } from "../tunnel/tunnel-entries.ts";
import { canonicalRange } from "../wireguard/wireguard-peers.ts";

/** Returns the ranges that are routed to a peer inside WireGuard, and accepted from that peer. */
export function allowedIps({ fleetPrefix, node }: OverlayPlace, peer: OverlayPeer): readonly string[] {
  const ranges = [`${addressOf(fleetPrefix, peer.node, "tunnel")}/128`];
  if (peer.nat === "local") ranges.push(relaySubnet(fleetPrefix, peer.node));
  if (peer.nat === "remote") ranges.push(`${addressViaRelay(fleetPrefix, node, peer.node)}/128`);
  return ranges.map(canonicalRange);
}

/** Returns the addresses of this node's WireGuard device, with their prefix lengths. */
export function ownAddresses(
  { fleetPrefix, node }: OverlayPlace,
  peers: readonly OverlayPeer[],
): readonly string[] {
  return [
    addressOf(fleetPrefix, node, "tunnel"),
    ...possibleRelays(peers).map((relay) => addressViaRelay(fleetPrefix, relay, node)),
  ].map((address) => canonicalRange(`${address}/128`));
}

/** Returns the reachable peers that have WireGuard. The list is empty unless this node is outbound-only. */
export function possibleRelays(peers: readonly OverlayPeer[]): readonly NodeId[] {
  return peers.filter(({ nat, key }) => nat === "local" && key !== undefined).map(({ node }) => node);
}
