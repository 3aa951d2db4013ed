/**
 * The kernel entries that route to replicas on other nodes, and route replies back to the node that a
 * connection came from.
 *
 * A node needs one FDB entry, two neighbour entries and a few routes. A replica needs one route via its node.
 * A node's address change thus updates one entry, a replica's move updates one route, and the neighbour table
 * grows only with the node count.
 *
 * A reply must return through the node that forwarded its connection, because only that node can reverse the
 * NAT. This node therefore gives each peer a numeric ID, the peer number. The peer number marks that peer's
 * connections and selects a routing table with a default route to the peer. The rules that map marks to
 * tables form a tree, so a packet passes only a few rules.
 */
import { isIP } from "node:net";
import { nodeAddress, addressViaRelay } from "../../../../model/network/address.ts";
import { defined } from "../../../../model/assert.ts";
import type { NodeId } from "../../../../model/ids.ts";
import type { OverlayPeer, OverlayPlace, OverlayReplica } from "../../../../ports/overlay.ts";
import { senderMark } from "../rules/sender-mark.ts";
import {
  formatIpv4,
  formatIpv4Range,
  parseIpv4Range,
  type Ipv4Range,
} from "../../../../model/network/ipv4-range.ts";
import { canonicalIpv6, ipv4Bytes, ipv6Bytes, isIpv6 } from "../../../../linux/network/addresses.ts";
import { tableMain, type RoutingRule } from "../../../../linux/network/routing.ts";
import { tunnelLinks, type KernelEntry, type TunnelLink } from "./kernel-entry.ts";
import { fragmentBytes } from "./underlay.ts";

/** The lowest eight bits of a packet's mark belong to the balancer. */
const markShift = 8;
const markMask = 0xff_ff00;
const groupBits = 6;
const groupSize = 1 << groupBits;
const groupMask = markMask & ~((groupSize - 1) << markShift);

/**
 * Preference of the rule that routes packets with `senderMark` by the main table. The lower bits of such a
 * mark identify a Muster namespace, and must not be mistaken for a peer number.
 */
const senderPreference = 999;
const unmarkedPreference = 1_000;
const groupPreference = 1_001;
/**
 * Preference at which the first group of peer rules starts. A group has `groupSize` rules, preceded by a
 * no-op rule, because a goto needs an existing target.
 */
const peerPreference = 2_000;
/**
 * Preference of Muster's own rule for the main table. The rule duplicates the kernel's default one, which `ip
 * rule flush` deletes.
 */
const restPreference = 30_000;
const firstTable = 1_000;
/** Maximum number of peers. Each needs its own rule preference below `restPreference`. */
export const peersMax = 16_384 - 1;

/** Metric of routes to nodes. */
const nodeMetric = 1_024;
/**
 * Metric of routes to remote replicas. Routes to local replicas have a lower metric, so a replica that runs
 * on this node is reached locally, even if its address is also listed for another node.
 */
const replicaMetric = 2_048;

export interface ReachedPeer extends OverlayPeer {
  /** True if traffic to the peer uses WireGuard. */
  readonly isSecured: boolean;
  /** The path MTU, if it is below the minimum of IPv6 and can therefore apply only to IPv4 routes. */
  readonly ipv4MtuBytes?: number | undefined;
  /** True if the path has no room for a packet of 1280 bytes, and the peer has the fragmenting device. */
  readonly isFragmented?: boolean;
  /** The node whose WireGuard device forwards the traffic to the peer. */
  readonly relay?: NodeId | undefined;
}

/**
 * Derives a node's MAC address from its ID. The address is locally administered unicast (IEEE 802: the two
 * lowest bits of the first byte).
 */
export function macOf(node: NodeId): string {
  const first = (Number.parseInt(node.slice(0, 2), 16) & 0xfc) | 0x02;
  return first.toString(16).padStart(2, "0") + node.slice(2, 12);
}

/** Returns the fleet's 24-bit VXLAN network identifier (VNI). */
export function vniOf(fleetPrefix: string): number {
  return Number.parseInt(fleetPrefix.slice(2), 16);
}

export function markOf(number: number): number {
  return number << markShift;
}

/**
 * Returns the peer number for a routing table ID. A restarted agent uses the result to recover the peer
 * numbers in existing conntrack marks.
 */
export function numberOfTable(table: number): number | undefined {
  return table > firstTable && table <= firstTable + peersMax ? table - firstTable : undefined;
}

/**
 * Returns this node's addresses and base routing rules.
 *
 * Each tunnel link gets the node's addresses, because an ICMP error takes its source address from the
 * outgoing link. Otherwise the kernel would use an address of another fabric link. Such addresses are the
 * same on all nodes, so the peer would drop the packet as coming from itself.
 */
export function ownEntries(place: OverlayPlace, links: readonly TunnelLink[]): readonly KernelEntry[] {
  const addresses = [
    `${addressOf(place.fleetPrefix, place.node, "fabric")}/128`,
    `${fabricIpv4(place.block)}/32`,
  ];
  return [
    ...links.flatMap((link) => addresses.map((address) => ({ kind: "address" as const, link, address }))),
    ...ruleForBoth({ preference: senderPreference, mark: senderMark, table: tableMain }),
    ...ruleForBoth({ preference: unmarkedPreference, mark: 0, mask: markMask, table: tableMain }),
    ...ruleForBoth({ preference: restPreference, table: tableMain }),
  ];
}

/** Returns a peer's entries in dependency order: a gateway must be reachable before a route refers to it. */
export function peerEntries(fleetPrefix: string, peer: ReachedPeer, number: number): readonly KernelEntry[] {
  const link = linkOf(peer);
  const mac = macOf(peer.node);
  const ipv6 = addressOf(fleetPrefix, peer.node, "fabric");
  const ipv4 = fabricIpv4(peer.block);
  const route = { kind: "route", link, table: tableMain, metric: nodeMetric } as const;
  const { byIpv4, byIpv6 } = nextHops(fleetPrefix, peer, nodeMetric);
  // IPv6 cannot be fragmented on its way, so the fragmenting device wraps each packet in IPv4, which can. Probes
  // go to the fabric's own address, and still measure the path itself.
  const wrapping: readonly KernelEntry[] = [
    { ...route, to: `${ipv4}/32`, mtuBytes: fragmentBytes },
    { kind: "forwarding", link: byIpv4.link, mac, address: ipv4 },
    ...[byIpv4, byIpv6].map(({ link, via }) => ({ kind: "neighbour" as const, link, address: via, mac })),
  ];
  const table = firstTable + number;
  const group = groupOf(number);
  const anchor = peerPreference + group * (groupSize + 1);
  const member = anchor + 1 + (number % groupSize);
  const machine = peer.isSecured ? pathAddress(fleetPrefix, peer.node, peer.relay) : peer.address;
  return [
    { kind: "forwarding", link, mac, address: isIpv6(machine) ? canonicalIpv6(machine) : machine },
    { kind: "neighbour", link, address: ipv6, mac },
    { kind: "neighbour", link, address: ipv4, mac },
    { ...route, to: `${ipv6}/128` },
    ...(peer.isFragmented === true ? wrapping : []),
    { ...byIpv6, to: `${addressOf(fleetPrefix, peer.node, "machine")}/128` },
    { ...byIpv4, to: formatIpv4Range(rangeOf(peer.block)) },
    { ...byIpv6, to: "::/0", table },
    { ...byIpv4, to: "0.0.0.0/0", table },
    ...ruleForBoth({ preference: member, mark: markOf(number), mask: markMask, table }),
  ];
}

/** Returns the fields that all routes through a peer share. */
function nextHops(fleetPrefix: string, peer: ReachedPeer, metric: number) {
  const { isFragmented = false, ipv4MtuBytes } = peer;
  const link = isFragmented ? tunnelLinks.fragmenting : linkOf(peer);
  const route = { kind: "route", link, table: tableMain, metric, isOnLink: true } as const;
  // The kernel refuses a gateway that has a route on another link, as the fabric's IPv6 address does.
  const via = isFragmented
    ? canonicalIpv6(`fe80:${macOf(peer.node).replaceAll(/.{4}/g, ":$&")}`)
    : addressOf(fleetPrefix, peer.node, "fabric");
  const mtuBytes = isFragmented ? undefined : ipv4MtuBytes;
  return { byIpv4: { ...route, via: fabricIpv4(peer.block), mtuBytes }, byIpv6: { ...route, via } };
}

/** Returns the group of a peer number in the rule tree. */
export function groupOf(number: number): number {
  return number >> groupBits;
}

/** Returns the rules that the peers of one group share. */
export function groupEntries(group: number): readonly KernelEntry[] {
  const anchor = peerPreference + group * (groupSize + 1);
  const mark = markOf(group << groupBits);
  return [
    ...ruleForBoth({ preference: anchor, mark: 0, mask: markMask }),
    ...ruleForBoth({ preference: groupPreference + group, mark, mask: groupMask, goto: anchor }),
  ];
}

/**
 * Returns the routes to a replica. The IPv4 address needs a route only if it is outside the block of the
 * replica's node, as it is for a while after a move.
 */
export function replicaEntries(
  fleetPrefix: string,
  peer: ReachedPeer,
  replica: OverlayReplica,
): readonly KernelEntry[] {
  const { byIpv4, byIpv6 } = nextHops(fleetPrefix, peer, replicaMetric);
  const ipv6 = { ...byIpv6, to: `${canonicalIpv6(replica.ipv6)}/128` };
  if (isWithin(bytesOf(replica.ipv4), peer.block)) return [ipv6];
  return [ipv6, { ...byIpv4, to: `${ipv4Bytes(replica.ipv4).join(".")}/32` }];
}

export function isReplicaRoute(entry: KernelEntry): boolean {
  return entry.kind === "route" && entry.metric === replicaMetric;
}

/** Returns a node's IPv6 address in the canonical form that entries use. */
export function addressOf(fleetPrefix: string, node: NodeId, part: "fabric" | "machine" | "tunnel"): string {
  return canonicalIpv6(nodeAddress(fleetPrefix, node, part));
}

/** Returns a node's address inside WireGuard on the path through `relay`, or else on the direct path. */
export function pathAddress(fleetPrefix: string, node: NodeId, relay: NodeId | undefined): string {
  return relay === undefined
    ? addressOf(fleetPrefix, node, "tunnel")
    : canonicalIpv6(addressViaRelay(fleetPrefix, relay, node));
}

/** Returns the IP version of a hexadecimal address. */
export function familyOf(address: string): 4 | 6 {
  return address.length === 8 ? 4 : 6;
}

/** Returns a node's fabric address, in hexadecimal. */
export function fabricAddress(fleetPrefix: string, node: NodeId): string {
  return bytesOf(nodeAddress(fleetPrefix, node, "fabric"));
}

/** Returns a node's address inside WireGuard, in hexadecimal. */
export function securedAddress(fleetPrefix: string, node: NodeId): string {
  return bytesOf(nodeAddress(fleetPrefix, node, "tunnel"));
}

/** Returns the address in hexadecimal, or undefined unless it is a plain IP address without a zone. */
export function addressBytes(address: string): string | undefined {
  return isIpv6(address) || isIP(address) === 4 ? bytesOf(address) : undefined;
}

function bytesOf(address: string): string {
  return (isIpv6(address) ? ipv6Bytes(address) : ipv4Bytes(address)).toString("hex");
}

/** Returns true if `ipv4`, in hexadecimal, is in `block`. */
export function isWithin(ipv4: string, block: string): boolean {
  const { base, size } = rangeOf(block);
  const value = Number.parseInt(ipv4, 16);
  return value >= base && value < base + size;
}

function linkOf(peer: ReachedPeer): TunnelLink {
  if (peer.isSecured) return tunnelLinks.secured;
  return tunnelLinks[isIpv6(peer.address) ? 6 : 4];
}

function rangeOf(block: string): Ipv4Range {
  return defined(parseIpv4Range(block), "a node's block is a range of addresses");
}

/** Returns the fabric's address, which is the first usable one in the node's block. */
export function fabricIpv4(block: string): string {
  return formatIpv4(rangeOf(block).base + 1);
}

/** Returns the block's network address, in hexadecimal. */
export function networkBytes(block: string): string {
  return rangeOf(block).base.toString(16).padStart(8, "0");
}

function ruleForBoth(rule: Omit<RoutingRule, "version">): readonly KernelEntry[] {
  return ([4, 6] as const).map((version) => ({ kind: "rule", version, ...rule }));
}
