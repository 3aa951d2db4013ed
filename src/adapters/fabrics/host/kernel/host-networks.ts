/** The machine's own network, apart from Muster: its routes, addresses, resolver and link state. */
import { lookup } from "node:dns/promises";
import { readFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { areGatewaysUnresponsive, probeGateways } from "./gateways.ts";
import { openNetworkCalls } from "../../../../linux/network/network-syscalls.ts";
import { readIpv4Routes, type Ipv4Route } from "../../../../linux/network/route-tables.ts";
import { ethernetAddresses, stableAddresses } from "../../../../linux/network/own-interfaces.ts";

/** Returns the machine's IPv4 networks, without /32 routes and routes on Muster's links. */
function networks(): readonly Ipv4Route[] {
  return readIpv4Routes().filter(({ link, size }) => size > 1 && !link.startsWith("mstr"));
}

/** Returns the machine's addresses, without those on Muster's links, which only replicas can use. */
function addresses(): readonly string[] {
  return Object.entries(networkInterfaces()).flatMap(([link, found = []]) =>
    link.startsWith("mstr")
      ? []
      : found
          .map(({ address }) => address)
          // Filter by address, not by interface: `lo` may carry other addresses that are routed to this
          // machine.
          .filter((address) => !/^(?:127\.|::1$|fe80:)/.test(address)),
  );
}

/** Returns the address that the system resolver prefers, or undefined if the lookup fails. */
async function lookUp(host: string): Promise<string | undefined> {
  try {
    return (await lookup(host)).address;
  } catch {
    return undefined;
  }
}

/**
 * Returns true if an interface with one of the `own` addresses has a carrier. If no interface has one of
 * these addresses, as can happen behind NAT, returns true if the machine has any address that is not loopback
 * or link-local.
 */
function isLinked(own: readonly string[]): boolean {
  const links = Object.entries(networkInterfaces())
    .filter(([, found = []]) => found.some(({ address }) => own.includes(address)))
    .map(([link]) => link);
  return links.length === 0 ? addresses().length > 0 : links.some(hasCarrier);
}

/** Reading `carrier` fails while the interface is down (sysfs-class-net). */
function hasCarrier(link: string): boolean {
  try {
    return readFileSync(`/sys/class/net/${link}/carrier`, "utf8").trim() === "1";
  } catch {
    return false;
  }
}

export const machineNetwork = {
  networks,
  addresses,
  stableAddresses,
  interfaces: ethernetAddresses,
  lookUp,
  isLinked: (own: readonly string[]): boolean => isLinked(own) && !areGatewaysUnresponsive(),
  probeGateways: (): void => probeGateways(openNetworkCalls()),
};
