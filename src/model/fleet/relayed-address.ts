/**
 * The addresses of an outbound-only node, which have the form `RELAY_ADDRESS/NODE_ID`. With partial views they
 * begin with `RELAY_ID@`, because the sender may not know the relay.
 */
import type { NodeId } from "../ids.ts";

export function relayedAddress(relay: string, id: NodeId, relayId?: NodeId): string {
  return `${relayId === undefined ? "" : `${relayId}@`}${relay}/${id}`;
}

/** Returns the relay's part of an address of node `id`, or undefined if the address is direct. */
export function relayAddressIn(address: string, id: NodeId): string | undefined {
  return address.endsWith(`/${id}`) ? address.slice(0, -id.length - 1) : undefined;
}

interface Addressed {
  readonly id: NodeId;
  readonly addresses: readonly string[];
}

/** Returns the relays whose IDs are in the node's addresses. */
export function namedRelays(node: Addressed): readonly Addressed[] {
  return node.addresses.flatMap((address) => {
    const [, id, at = ""] = /^([0-9a-f]{32})@(.+)$/.exec(relayAddressIn(address, node.id) ?? "") ?? [];
    return id === undefined ? [] : [{ id, addresses: [at] }];
  });
}

/** Returns true if other members reach the node only through its relays. */
export function isRelayed({ id, addresses }: Addressed): boolean {
  return relayAddressIn(addresses[0] ?? "", id) !== undefined;
}

/** Returns the addresses at which the node itself accepts connections. */
export function directAddresses(node: Addressed): readonly string[] {
  return isRelayed(node) ? [] : node.addresses;
}
