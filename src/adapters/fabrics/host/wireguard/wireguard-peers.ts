/**
 * Parsing of a WireGuard device's state, and the `wg set` arguments that update its peers (wg(8)).
 *
 * `wg syncconf` would be simpler but loses packets: it clears each peer's allowed IPs before refilling them,
 * and wireguard-go reopens its socket whenever the port is set, even to the same value.
 */
import { canonicalIpv6, isIpv6 } from "../../../../linux/network/addresses.ts";

export interface WireguardPeer {
  readonly key: string;
  /** The peer's endpoint: its machine's IP address and UDP port. */
  readonly machine: string;
  readonly port: number;
  /** The peer's only address inside WireGuard. */
  readonly address: string;
}

export interface WireguardDevice {
  readonly publicKey: string;
  readonly port: number;
  /** Comma-separated allowed IPs, by peer key. */
  readonly allowed: ReadonlyMap<string, string>;
}

/** Parses the output of `wg show LINK dump`, whose first field is the private key. */
export function readDevice(dump: string): WireguardDevice {
  const [[, publicKey = "", port] = [], ...peers] = dump
    .trim()
    .split("\n")
    .map((line) => line.split("\t"));
  const allowed = new Map(peers.map(([key = "", , , ranges = ""]) => [key, ranges]));
  return { publicKey, port: Number(port), allowed };
}

/**
 * Returns the `wg set` arguments for each removed or wanted peer. A peer's endpoint is always set again,
 * because WireGuard's roaming may have changed it. Setting an unchanged endpoint is harmless.
 */
export function peerChanges(
  allowed: WireguardDevice["allowed"],
  wanted: readonly WireguardPeer[],
): readonly (readonly string[])[] {
  const keys = new Set(wanted.map(({ key }) => key));
  return [
    ...[...allowed.keys()].filter((key) => !keys.has(key)).map((key) => ["peer", key, "remove"]),
    ...wanted.map(({ key, machine, port, address }) => [
      ...["peer", key, "endpoint", `${machine.includes(":") ? `[${machine}]` : machine}:${port}`],
      ...(isRangeOf(address, allowed.get(key)) ? [] : ["allowed-ips", `${address}/128`]),
    ]),
  ];
}

function isRangeOf(address: string, ranges = ""): boolean {
  const [, first = ""] = /^([\da-f:]+)\/128$/.exec(ranges) ?? [];
  return isIpv6(first) && canonicalIpv6(first) === canonicalIpv6(address);
}
