/** Access to the host's own network configuration. */
import type { Ipv4Range } from "../../model/network/ipv4-range.ts";
import type { InterfaceAddress } from "../../model/network/floating-ip.ts";

export interface MachineNetwork {
  /** Returns the IPv4 networks that the host has a route to, excluding the networks of replicas. */
  readonly networks: () => readonly Ipv4Range[];
  /** Returns the host's IP addresses, excluding loopback and link-local addresses. */
  readonly addresses: () => readonly string[];
  /** Like `addresses`, without container bridges, floating IPs and temporary addresses. The main ones come first. */
  readonly stableAddresses: () => readonly string[];
  /** Returns the addresses of the host's Ethernet interfaces, excluding floating IPs. */
  readonly interfaces: () => readonly InterfaceAddress[];
  /** Resolves a host name to an IP address. Returns undefined if it has none. */
  readonly lookUp: (host: string) => Promise<string | undefined>;
  /** Starts a probe of the default gateways. The result is available a few seconds later. */
  readonly probeGateways: () => void;
  /** Returns false if the link with these addresses is down or the default gateway does not respond. */
  readonly isLinked: (addresses: readonly string[]) => boolean;
}
