/**
 * The machine's uplinks and routes, read from /proc/net (proc_net(5)). They constrain Muster's address ranges
 * and MTU.
 */
import { readFileSync } from "node:fs";
import { parseIpv4Range } from "../../../../model/network/ipv4-range.ts";
import { ipv4Bytes } from "../../../../linux/network/addresses.ts";
import type { NetlinkSocket } from "../../../../linux/network/netlink.ts";
import { defaultRouteLinks, tableText, type Ipv4Route } from "../../../../linux/network/route-tables.ts";

/** Minimum MTU for IPv6 (RFC 8200, section 5). */
const mtuMinBytes = 1_280;
const mtuMaxBytes = 65_535;
/** Ethernet's MTU, used if the machine has no default route. */
const fallbackMtuBytes = 1_500;

/** Returns the smallest MTU among the links that have a default route. */
export function uplinkMtuBytes(socket: NetlinkSocket): number {
  const sizes = defaultRouteLinks().map((link) => socket.link(link)?.mtuBytes ?? fallbackMtuBytes);
  if (sizes.length === 0) return fallbackMtuBytes;
  return Math.min(Math.max(Math.min(...sizes), mtuMinBytes), mtuMaxBytes);
}

/**
 * Returns a function that tests whether an address has a /32 route. The function searches the table's text
 * without parsing it, because the table grows with the replica count and few addresses are tested.
 */
export function ipv4HostRoutes(table = tableText("route")): (address: string) => boolean {
  return (address) => {
    const hex = ipv4Bytes(address).reverse().toString("hex").toUpperCase();
    return table.includes(hex) && new RegExp(`\\t${hex}(?:\\t[^\\t\\n]*){5}\\tFFFFFFFF\\t`).test(table);
  };
}

/**
 * Returns the first of `ranges` that overlaps no network of the machine, or the first range if all overlap.
 * Ignores /32 routes: agents on this machine create them, and address allocation skips each such address (see
 * `ipv4HostRoutes`).
 */
export function freeRange(ranges: readonly string[], routes: readonly Ipv4Route[]): string | undefined {
  const networks = routes.filter((route) => route.size > 1 && route.size < 2 ** 32);
  const isFree = (text: string): boolean => {
    const range = parseIpv4Range(text);
    if (range === undefined) return false;
    return networks.every(
      (other) => other.base + other.size <= range.base || range.base + range.size <= other.base,
    );
  };
  return ranges.find(isFree) ?? ranges[0];
}

/**
 * Returns the first IPv4 loopback nameserver in a resolv.conf, or undefined if there is none or the file is
 * missing.
 */
export function loopbackResolver(path: string): string | undefined {
  try {
    return /^\s*nameserver\s+(127(?:\.\d{1,3}){3})\s*$/m.exec(readFileSync(path, "utf8"))?.[1];
  } catch {
    return undefined;
  }
}
