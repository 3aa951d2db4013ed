/** The routing tables in /proc/net (proc_net(5)). */
import { readFileSync } from "node:fs";
import type { Ipv4Range } from "../../model/network/ipv4-range.ts";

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

export function readIpv4Routes(): readonly Ipv4Route[] {
  return parseIpv4Routes(tableText("route"));
}

/** Returns the links that have a default route, those for IPv4 first, each in the order of its metric. */
export function defaultRouteLinks(): readonly string[] {
  const ipv4 = readIpv4Routes().filter(({ size }) => size === 2 ** 32);
  return [...new Set([...ipv4.map(({ link }) => link), ...parseIpv6DefaultLinks(tableText("ipv6_route"))])];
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
