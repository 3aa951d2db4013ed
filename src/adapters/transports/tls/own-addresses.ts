/** The addresses that an agent advertises, and those of its peers that belong to its own machine. */
import { ownAddresses, byReachability, localAddresses } from "../../../linux/network/own-interfaces.ts";
import type { Address } from "../../../ports/transport.ts";
import { formatAddress, isIpv6, isWildcard, parseAddress } from "./address.ts";
import { addressesMax } from "../../../model/fleet/member.ts";
import { machineHosts } from "../../../model/fleet/websocket-address.ts";

export interface Listeners {
  /** Listen addresses with numeric hosts. Port 0 picks a free port. If empty, the node uses no UDP. */
  readonly listen: readonly Address[];
  /**
   * Overrides the bound addresses. If empty, the bound addresses are used, with a wildcard expanded to
   * the machine's addresses.
   */
  readonly advertise: readonly Address[];
  /** Name prefix of the interfaces to this machine's replicas. Their addresses are not advertised. */
  readonly inwardInterfaces?: string;
  readonly webSocket?:
    | {
        readonly listen: Address;
        /** The URL of a reverse proxy in front of `listen`. */
        readonly url?: Address | undefined;
      }
    | undefined;
}

/** Returns the addresses at which other nodes reach the listeners, with all `host:port` addresses first. */
export function advertisedAddresses({
  listen,
  advertise,
  inwardInterfaces,
  webSocket,
}: Listeners): readonly Address[] {
  const plain =
    advertise.length > 0 ? advertise : listen.flatMap((bound) => reachableAt(bound, inwardInterfaces));
  if (webSocket === undefined) return plain.slice(0, addressesMax);
  const port = webSocket.listen.slice(webSocket.listen.lastIndexOf(":"));
  const hosts = advertise.length > 0 ? advertise : reachableAt(webSocket.listen, inwardInterfaces);
  const direct = hosts.map((address) => `ws://${address.replace(/:\d+$/, port)}`).slice(0, addressesMax / 2);
  const { url } = webSocket;
  if (listen.length > 0)
    return [...plain.slice(0, addressesMax / 2), ...(url === undefined ? direct : [url])];
  // Probes and the overlay network need the machine's own addresses.
  return url === undefined ? direct : [url, ...direct.filter((one) => !/^ws:\/\/(127\.|\[::1\])/.test(one))];
}

/**
 * Expands a wildcard to the addresses of the machine's interfaces, using loopback only if there are no other
 * addresses. Interfaces whose name starts with `inward` lead to this machine's replicas, and are skipped:
 * other nodes would route such addresses through the overlay network. Floating IPs are skipped too.
 */
export function reachableAt(bound: Address, inward?: string): Address[] {
  const parsed = parseAddress(bound);
  if (parsed === undefined || !isWildcard(parsed.host)) return [bound];
  const all = ownAddresses(inward)
    // An IPv4 wildcard covers only IPv4. Link-local addresses are skipped: they are not routable, and every
    // node uses the same ones as its replicas' gateway.
    .filter(
      ({ address }) => (parsed.host === "::" || !isIpv6(address)) && !/^(fe80:|169\.254\.)/.test(address),
    );
  const outside = all.filter(({ isLoopback }) => !isLoopback);
  return byReachability(outside.length > 0 ? outside : all, addressesMax).map(({ address }) =>
    formatAddress(address, parsed.port),
  );
}

/**
 * Returns a peer's addresses without those that lead back to this machine, such as 172.17.0.1 on two Docker
 * hosts. A refused connection there would pass for a sign of life from the peer's machine. A peer whose first
 * address is local runs on this machine, and keeps all its addresses.
 */
export function withoutLocalAddresses(addresses: readonly Address[]): readonly Address[] {
  if (addresses.length < 2) return addresses;
  const local = localAddresses();
  const isLocal = (address: Address): boolean =>
    machineHosts([address]).some((host) => local.has(host) && host !== "127.0.0.1" && host !== "::1");
  return isLocal(addresses[0] ?? "") ? addresses : addresses.filter((address) => !isLocal(address));
}
