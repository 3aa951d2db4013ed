/**
 * The tunnel's nftables tables, as `nft` scripts: one in the fabric and one in the host namespace. The rules
 * are static, and the nodes are set elements.
 */
import { machineIpv4, nodeAddress } from "../../../../model/network/address.ts";
import type { OverlayPlace } from "../../../../ports/overlay.ts";
import { refusal } from "../access/access-rules.ts";
import { forBoth, replaceRulesScript } from "../nft-table.ts";
import { senderMark } from "../rules/sender-mark.ts";
import { tunnelLinks } from "./kernel-entry.ts";
import { fabricIpv4, vniOf } from "./tunnel-entries.ts";

/** Maps a node's tunnel MAC address to the mark for connections from that node. */
export const entrySet = "tunnel_entry";
/** The network address of every other node's block. */
export const blockSet = "tunnel_blocks";
/** The plain VXLAN devices that no peer may use. The host's table drops their packets too, but may be flushed. */
export const closedLinkSet = "tunnel_closed";
const blockMask = "255.255.254.0";
/** The addresses that may send VXLAN packets. */
export const memberSets = { 4: "tunnel_members4", 6: "tunnel_members6" } as const;

const links = `{ ${Object.values(tunnelLinks)
  .map((name) => `"${name}"`)
  .join(", ")} }`;
const syn = "tcp flags & (syn | rst) == syn";

/**
 * Limits TCP segments while the tunnel has the minimum MTU of 1280, as it does with NAT. With all headers, a
 * segment then fits a line that itself carries only 1280 bytes. The limit does not wait for a measurement,
 * because an open connection could not follow one. `rt mtu` is the route's MTU without the IP and TCP headers.
 */
const smallSegments = `${syn} rt mtu { 1220, 1240 } tcp option maxseg size set 1070`;
/** Leaves room for the fragmenting device's headers too, so that TCP needs no fragments. */
const wrappedSegments = "tcp option maxseg size set 1020";

export interface TunnelTableOptions {
  readonly table: string;
  readonly place: OverlayPlace;
  readonly port: number;
  /** The fabric's link to the host. */
  readonly uplink: string;
  /** The WireGuard link in the fabric, if there is one. */
  readonly securedLink: string;
}

export function fabricTunnelTable(options: TunnelTableOptions): string {
  const { table, place, uplink, securedLink } = options;
  const ours = outerPacket(options);
  const { fleetPrefix, node, block } = place;
  const fleetIpv6 = `${fleetPrefix.slice(0, 4)}:${fleetPrefix.slice(4)}::/32`;
  return replaceRulesScript(
    table,
    [
      // In the fabric, VXLAN packets may arrive only over WireGuard or through the tunnel. Otherwise a replica
      // could impersonate a machine.
      "chain tunnel_outer {",
      `iifname "${securedLink}" notrack accept`,
      `iifname ${links} ip daddr ${fabricIpv4(block)} notrack accept`,
      "drop",
      "}",
      "chain tunnel_in { type filter hook prerouting priority raw; policy accept;",
      `iifname @${closedLinkSet} drop`,
      `${ours} goto tunnel_outer`,
      // A client may connect to several machines from one source port and reach the same replica through
      // each. Each sending machine therefore gets its own conntrack zone, taken from the last two bytes of
      // its MAC address. If two machines share a zone, NAT keeps such connections apart by changing the
      // source port.
      `iifname ${links} ct original zone set @ll,80,16`,
      "}",
      "chain tunnel_out { type filter hook output priority raw; policy accept;",
      `${ours} notrack`,
      "}",
      // Record in the conntrack mark which node a connection came from, so that its replies are routed back
      // to that node. The lowest eight bits are left to the load balancer.
      "chain way_back { type filter hook prerouting priority mangle; policy accept;",
      `iifname ${links} ct state new ct mark set ether saddr map @${entrySet}`,
      // A sender that is not in the map is not a current node of the fleet.
      `iifname ${links} ct state new ct mark 0 drop`,
      "ct direction reply ct mark != 0 meta mark set ct mark",
      "}",
      // Clear the packet mark before encapsulation. Otherwise the mark would also select the route of an
      // outer packet that is routed in the fabric. A mark with `senderMark` stays: VXLAN must carry it, and
      // it does not affect routing.
      "chain unmark { type filter hook postrouting priority mangle; policy accept;",
      `oifname ${links} meta mark and ${senderMark} == 0 meta mark set 0`,
      "}",
      ...["chain nowhere {", ...refusal, "}"],
      "chain forward { type filter hook forward priority filter; policy accept;",
      // A relay forwards only VXLAN packets and path probes, from one WireGuard peer to another.
      `iifname "${securedLink}" oifname "${securedLink}" ${ours} accept`,
      `iifname "${securedLink}" oifname "${securedLink}" icmpv6 type { echo-request, echo-reply } accept`,
      `iifname "${securedLink}" drop`,
      `oifname ${links} ${syn} tcp option maxseg size set rt mtu`,
      `oifname ${links} ${smallSegments}`,
      `iifname ${links} ${smallSegments}`,
      `oifname "${tunnelLinks.fragmenting}" ${syn} ${wrappedSegments}`,
      `iifname ${links} ${syn} fib saddr oifname "${tunnelLinks.fragmenting}" ${wrappedSegments}`,
      // Reject packets to unused fleet addresses, which would loop between fabric and host until their TTL
      // expires. Replies are exempt, because the host may have to reverse its NAT for them.
      `oifname "${uplink}" ct direction original ip daddr ${block} ip daddr != ${machineIpv4(block)} goto nowhere`,
      `oifname "${uplink}" ct direction original ip daddr & ${blockMask} == @${blockSet} goto nowhere`,
      `oifname "${uplink}" ct direction original ip6 daddr ${fleetIpv6} ip6 daddr != ${nodeAddress(fleetPrefix, node, "machine")} goto nowhere`,
      "}",
    ],
    [
      `map TABLE ${entrySet} { type ether_addr : mark; }`,
      `set TABLE ${blockSet} { type ipv4_addr; }`,
      `set TABLE ${closedLinkSet} { type ifname; }`,
    ],
  );
}

export function machineTunnelTable(options: TunnelTableOptions): string {
  const ours = outerPacket(options);
  const sets = forBoth((_, v) => `set TABLE ${memberSets[v]} { type ipv${v}_addr; }`);
  const chains = [
    "chain tunnel_in { type filter hook prerouting priority raw; policy accept;",
    // Accept VXLAN packets only from other nodes. The rule also drops VXLAN packets from local replicas:
    // after masquerading, other nodes would accept those as coming from this machine.
    ...forBoth((ip, v) => `${ours} ${ip} saddr != @${memberSets[v]} drop`),
    // Tracking outer packets would waste two conntrack entries for each inner connection.
    `${ours} notrack`,
    "}",
    "chain tunnel_out { type filter hook output priority raw; policy accept;",
    `${ours} notrack`,
    "}",
  ];
  return replaceRulesScript(options.table, chains, sets);
}

/**
 * Returns a match for this fleet's VXLAN packets. Another fleet may share the port, so the match includes the
 * VNI, which follows the UDP header and four bytes of flags.
 */
function outerPacket({ port, place }: TunnelTableOptions): string {
  return `udp dport ${port} @th,96,24 ${vniOf(place.fleetPrefix)}`;
}
