/** Parsing and formatting of `host:port` and `[v6]:port`. */
import { IPV4_REGEX, IPV6_REGEX } from "valibot";
import type { Address } from "../../../ports/transport.ts";

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

/** Returns undefined if `address` has neither form or the port is out of range. */
export function parseAddress(address: Address): HostPort | undefined {
  const match = /^(?:\[([0-9a-fA-F:.%\w]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(address);
  const host = match?.[1] ?? match?.[2];
  const port = Number(match?.[3]);
  if (host === undefined || !(port <= 65_535)) return undefined;
  return { host, port };
}

/** IPv4-mapped IPv6 addresses are formatted as IPv4. */
export function formatAddress(host: string, port: number): Address {
  const plain = host.startsWith("::ffff:") && host.includes(".") ? host.slice(7) : host;
  return plain.includes(":") ? `[${plain}]:${port}` : `${plain}:${port}`;
}

export function isIpv6(host: string): boolean {
  return host.includes(":");
}

/** Returns the IP version of an address, which may have a zone, or undefined for a host name. */
export function ipVersionOf(host: string): 4 | 6 | undefined {
  if (IPV4_REGEX.test(host)) return 4;
  return IPV6_REGEX.test(host.replace(/%\w+$/, "")) ? 6 : undefined;
}

export function isWildcard(host: string): boolean {
  return host === "0.0.0.0" || host === "::";
}
