/**
 * The machine's uplinks and routes, read from /proc/net (proc_net(5)). They constrain Muster's address ranges
 * and MTU.
 */
import { readFileSync } from "node:fs";
import { parseIpv4Range, type Ipv4Range } from "../../../../model/network/ipv4-range.ts";
import { ipv4Bytes } from "../../../../linux/network/addresses.ts";
import type { NetlinkSocket } from "../../../../linux/network/netlink.ts";

/** Minimum MTU for IPv6 (RFC 8200, section 5). */
const mtuMinBytes = 1_280;
const mtuMaxBytes = 65_535;
/** Ethernet's MTU, used if the machine has no default route. */
const fallbackMtuBytes = 1_500;

export interface Ipv4Route extends Ipv4Range {
  readonly link: string;
}

/** Parses /proc/net/route, which lists the main table. A default route has size 2^32. */
export function parseIpv4Routes(table: string): readonly Ipv4Route[] {
  const routes: Ipv4Route[] = [];
  for (const line of table.split("\n").slice(1)) {
    const fields = line.split("\t");
    const [link = "", destination = "", mask = ""] = [fields[0], fields[1], fields[7]];
    if (!/^[0-9A-F]{8}$/.test(destination) || !/^[0-9A-F]{8}$/.test(mask)) continue;
    routes.push({ link, base: littleEndian(destination), size: 2 ** 32 - littleEndian(mask) });
  }
  return routes;
}

/** Returns the links of the default routes in /proc/net/ipv6_route. */
export function parseIpv6DefaultLinks(table: string): readonly string[] {
  return table
    .split("\n")
    .map((line) => line.trim().split(/\s+/))
    .filter(([destination, bits]) => bits === "00" && /^0{32}$/.test(destination ?? ""))
    .map((fields) => fields.at(-1) ?? "")
    .filter((link) => link !== "lo");
}

/** Returns the smallest MTU among the links that have a default route. */
export function uplinkMtuBytes(socket: NetlinkSocket): number {
  const links = new Set([
    ...readIpv4Routes()
      .filter((route) => route.size === 2 ** 32)
      .map((route) => route.link),
    ...parseIpv6DefaultLinks(tableText("ipv6_route")),
  ]);
  const sizes = [...links].map((link) => socket.link(link)?.mtuBytes ?? fallbackMtuBytes);
  if (sizes.length === 0) return fallbackMtuBytes;
  return Math.min(Math.max(Math.min(...sizes), mtuMinBytes), mtuMaxBytes);
}

export function readIpv4Routes(): readonly Ipv4Route[] {
  return parseIpv4Routes(tableText("route"));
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

function littleEndian(hex: string): number {
  return Buffer.from(hex, "hex").readUInt32LE(0);
}

/** Reads a /proc/net table of this thread's namespace. Returns an empty string if the kernel lacks it. */
export function tableText(name: string): string {
  try {
    return readFileSync(`/proc/thread-self/net/${name}`, "utf8");
  } catch {
    return "";
  }
}
