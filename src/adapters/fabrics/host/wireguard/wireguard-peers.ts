/**
 * Parsing of a WireGuard device's state, and the `wg set` arguments that update its peers (wg(8)).
 *
 * `wg syncconf` would be simpler but loses packets: it clears each peer's allowed IPs before refilling them,
 * and wireguard-go reopens its socket whenever the port is set, even to the same value.
 */
import { canonicalIpv6, isIpv6 } from "../../../../linux/network/addresses.ts";

export interface WireguardPeer {
  readonly key: string;
  /** `ADDRESS:PORT`. Undefined if this node must wait for the peer's first packet. */
  readonly endpoint: string | undefined;
  /** True if the peer is behind NAT, so that a learned endpoint takes precedence over `endpoint`. */
  readonly isRoaming: boolean;
  /** The allowed IPs, in the form of `canonicalRange`. */
  readonly allowed: readonly string[];
  /** 0 disables the keepalive. */
  readonly keepaliveSeconds: number;
  /** A higher number discards the session and any learned endpoint, which starts a new handshake. */
  readonly attempt: number;
}

interface DevicePeer extends Pick<WireguardPeer, "endpoint" | "allowed" | "keepaliveSeconds"> {
  /** Wall-clock time of the latest handshake, or 0. */
  readonly handshakeMs: number;
}

export interface WireguardDevice {
  readonly publicKey: string;
  readonly port: number;
  readonly peers: ReadonlyMap<string, DevicePeer>;
}

/** A session this young is never discarded, because probes may not have noticed it yet. */
const youngSessionMs = 6_000;

/** Parses the output of `wg show LINK dump`, whose first field is the private key. */
export function readDevice(dump: string): WireguardDevice {
  const [[, publicKey = "", port] = [], ...lines] = dump
    .trim()
    .split("\n")
    .map((line) => line.split("\t"));
  const peers = lines.map(
    ([key = "", , endpoint, ranges = "", handshake, , , keepalive]): [string, DevicePeer] => [
      key,
      {
        endpoint: endpoint === "(none)" ? undefined : endpoint,
        allowed: ranges.split(",").map(canonicalRange),
        keepaliveSeconds: Number(keepalive) || 0,
        handshakeMs: Number(handshake) * 1_000,
      },
    ],
  );
  return { publicKey, port: Number(port), peers: new Map(peers) };
}

/**
 * Returns the `wg set` arguments for each peer that must change. `applied` is the previous value of `wanted`.
 * A reachable peer's endpoint is restored if WireGuard's roaming has changed it.
 */
export function peerChanges(
  found: WireguardDevice["peers"],
  wanted: readonly WireguardPeer[],
  applied: readonly WireguardPeer[],
  wallMs: number,
): readonly (readonly string[])[] {
  const attempts = new Map(applied.map(({ key, attempt }) => [key, attempt]));
  const isRestarted = ({ key, attempt, endpoint }: WireguardPeer): boolean =>
    endpoint !== undefined &&
    attempt > (attempts.get(key) ?? attempt) &&
    Math.abs(wallMs - (found.get(key)?.handshakeMs ?? 0)) > youngSessionMs;
  const kept = new Set(wanted.filter((peer) => !isRestarted(peer)).map(({ key }) => key));
  return [
    ...[...found.keys()].filter((key) => !kept.has(key)).map((key) => ["peer", key, "remove"]),
    ...wanted.flatMap((peer) => {
      const settings = changedSettings(peer, kept.has(peer.key) ? found.get(peer.key) : undefined);
      return settings.length === 0 ? [] : [["peer", peer.key, ...settings]];
    }),
  ];
}

function changedSettings(wanted: WireguardPeer, found: DevicePeer | undefined): readonly string[] {
  const { endpoint, isRoaming, allowed, keepaliveSeconds } = wanted;
  const keepsEndpoint = isRoaming ? found?.endpoint !== undefined : found?.endpoint === endpoint;
  return [
    ...(endpoint === undefined || keepsEndpoint ? [] : ["endpoint", endpoint]),
    ...(found?.allowed.toSorted().join() === allowed.toSorted().join()
      ? []
      : ["allowed-ips", allowed.join()]),
    ...((found?.keepaliveSeconds ?? 0) === keepaliveSeconds
      ? []
      : ["persistent-keepalive", `${keepaliveSeconds}`]),
  ];
}

/** Returns an IPv6 range in the form that kernel entries use, and any other text unchanged. */
export function canonicalRange(range: string): string {
  return range.replace(/^[\da-f:]+(?=\/)/, (first) => (isIpv6(first) ? canonicalIpv6(first) : first));
}
