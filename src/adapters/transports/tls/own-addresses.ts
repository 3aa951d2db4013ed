/** The addresses that an agent advertises when it listens on a wildcard address. */
import { ownAddresses } from "../../../linux/network/own-interfaces.ts";
import type { Address } from "../../../ports/transport.ts";
import { formatAddress, isIpv6, isWildcard, parseAddress } from "./address.ts";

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
  return (outside.length > 0 ? outside : all).map(({ address }) => formatAddress(address, parsed.port));
}
