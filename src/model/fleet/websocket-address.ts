/**
 * WebSocket addresses of nodes. `ws://HOST:PORT` without a path is an agent's own listener. Every other URL
 * may belong to a reverse proxy, and therefore says nothing about the node's machine.
 */

export const transportNames = ["tls", "websocket"] as const;
export type TransportName = (typeof transportNames)[number];

/** A node with only the WebSocket transport keeps a connection to each member, which limits its fleet. */
export const webSocketMembersMax = 200;

export function isWebSocketAddress(address: string): boolean {
  return address.startsWith("ws://") || address.startsWith("wss://");
}

/** Returns the `host:port` on which the node itself listens, or undefined for the URL of a reverse proxy. */
export function listenerOf(address: string): string | undefined {
  return isWebSocketAddress(address) ? /^ws:\/\/([^/]+:\d+)$/.exec(address)?.[1] : address;
}

/**
 * Returns the addresses that a node with `transports` dials, in order. A node without the WebSocket transport
 * dials URLs only if the peer has no other address.
 */
export function preferredAddresses(
  addresses: readonly string[],
  transports: readonly TransportName[],
): readonly string[] {
  if (!addresses.some(isWebSocketAddress)) return addresses;
  const plain = addresses.filter((address) => !isWebSocketAddress(address));
  if (!transports.includes("tls")) return [...addresses.filter(isWebSocketAddress), ...plain];
  return transports.includes("websocket") || plain.length === 0 ? addresses : plain;
}

/** Returns the IP addresses or names of a node's machine, without brackets, ports and reverse proxies. */
export function machineHosts(addresses: readonly string[]): readonly string[] {
  const hosts = addresses.flatMap((address) => listenerOf(address)?.replace(/^\[|\]?:\d+$/g, "") ?? []);
  return [...new Set(hosts)];
}
