/**
 * The nftables table that isolates Muster namespaces from each other, as an `nft` script. The rules are
 * static, and replicas and namespaces are set elements.
 *
 * The first packet of a connection gets a packet mark with the network ID of the
 * sender's Muster namespace. The tunnel carries that ID in the VXLAN group policy field. The destination node
 * can therefore decide alone, whichever address the client used, and needs to know only its own replicas. If
 * a deployment allows the sender explicitly, the sender's node also sets `allowedMark`. Traffic from
 * published ports and from hosts has no mark and is accepted.
 */
import type { DeploymentName } from "../../../../model/ids.ts";
import { machineMark } from "../fabric-table.ts";
import { refusal } from "../access/access-rules.ts";
import { replaceRulesScript } from "../nft-table.ts";
import { interfacePrefix } from "../kernel-names.ts";
import { tunnelLinks } from "../tunnel/kernel-entry.ts";
import { allowedMark, senderMark } from "./sender-mark.ts";

/** The mark bits that the VXLAN header carries: the Muster namespace's numeric ID and `allowedMark`. */
const headerMask = 0xffff | allowedMark;

/** Set names, one for each address family, IPv4 first. */
export const ruleSets = {
  /** Maps each local replica to the mark for its packets. */
  sender: ["rule_sender4", "rule_sender6"],
  /** The local replicas. */
  guarded: ["rule_guarded4", "rule_guarded6"],
  /** Pairs of a sender mark and a local replica that the sender may reach. */
  reached: ["rule_reached4", "rule_reached6"],
  /**
   * Maps a pair of addresses (a local sender, and a replica on any node whose deployment allows that sender)
   * to the packet mark that grants access.
   */
  allowed: ["rule_allowed4", "rule_allowed6"],
  /** Like `allowed`, for a sender that may reach only some ports. */
  limited: ["rule_limited4", "rule_limited6"],
  /** Maps each pair in `limited` to the ID of its port list in `portSets`. */
  portList: ["rule_list4", "rule_list6"],
  /** The local replicas in open Muster namespaces. Open namespaces are not isolated from each other. */
  open: ["rule_open4", "rule_open6"],
} as const;

/**
 * Pairs of a port list's ID and a port range. Each protocol has its own set, because nft 1.0.6 cannot look up
 * `meta l4proto` in concatenated intervals.
 */
export const portSets = { tcp: "rule_tcp", udp: "rule_udp" } as const;

/** The sender marks of open namespaces. */
export const openSenders = "rule_open_senders";

export const allRuleSets = [...Object.values(ruleSets).flat(), ...Object.values(portSets), openSenders];

export const refusingChain = "rule_refuse";

export function namespaceOf(deployment: DeploymentName): string {
  return deployment.slice(0, deployment.indexOf("/"));
}

export function ruleTable(table: string): string {
  const links = `{ ${Object.values(tunnelLinks)
    .map((name) => `"${name}"`)
    .join(", ")} }`;
  const types = ["ipv4_addr", "ipv6_addr"];
  const sets = types.flatMap((type, version) => [
    `map TABLE ${ruleSets.sender[version]} { type ${type} : mark; }`,
    `set TABLE ${ruleSets.guarded[version]} { type ${type}; }`,
    `set TABLE ${ruleSets.reached[version]} { type mark . ${type}; }`,
    `map TABLE ${ruleSets.allowed[version]} { type ${type} . ${type} : mark; }`,
    `map TABLE ${ruleSets.limited[version]} { type ${type} . ${type} : mark; }`,
    `map TABLE ${ruleSets.portList[version]} { type ${type} . ${type} : mark; }`,
    `set TABLE ${ruleSets.open[version]} { type ${type}; }`,
  ]);
  const forEach = (rule: (text: string, version: 0 | 1) => string): readonly string[] => [
    rule("ip", 0),
    rule("ip6", 1),
  ];
  const chains = [
    "chain rule_arrival { type filter hook prerouting priority -149; policy accept;",
    `iifname ${links} ct state new meta mark != 0 meta mark set meta mark and ${headerMask} or ${senderMark}`,
    "}",
    "chain rule_sender {",
    // The forward hook comes after DNAT, so the destination is the replica's own address and port.
    ...Object.entries(portSets).flatMap(([protocol, ports]) =>
      forEach((ip, version) => {
        const markFrom = (map: string): string => `meta mark set ${ip} saddr . ${ip} daddr map @${map}`;
        return `${markFrom(ruleSets.portList[version])} meta mark . ${protocol} dport @${ports} ${markFrom(ruleSets.limited[version])} return`;
      }),
    ),
    ...forEach((ip, version) => `meta mark set ${ip} saddr map @${ruleSets.sender[version]}`),
    ...forEach((ip, version) => `meta mark set ${ip} saddr . ${ip} daddr map @${ruleSets.allowed[version]}`),
    "}",
    "chain rule_forward { type filter hook forward priority -5; policy accept;",
    "ct state established,related accept",
    // Mark packets from local replicas. Skip connections that the host forwarded: they came through a
    // published port, which is open to every sender.
    `iifname "${interfacePrefix}*" ct mark != ${machineMark} jump rule_sender`,
    `meta mark and ${senderMark} == 0 accept`,
    // For remote destinations, the destination node decides.
    `oifname != "${interfacePrefix}*" accept`,
    ...forEach((ip, version) => `meta mark . ${ip} daddr @${ruleSets.reached[version]} accept`),
    ...forEach((ip, version) => `meta mark @${openSenders} ${ip} daddr @${ruleSets.open[version]} accept`),
    // Reject only packets to replicas in the `guarded` set, because the sets may still be empty right after
    // the table is written.
    ...forEach((ip, version) => `${ip} daddr @${ruleSets.guarded[version]} goto ${refusingChain}`),
    "}",
    `chain ${refusingChain} {`,
    // Route the rejection back through the node that the packet came from.
    "meta mark set ct mark",
    ...refusal,
    "}",
  ];
  return replaceRulesScript(table, chains, [
    ...sets,
    ...Object.values(portSets).map((set) => `set TABLE ${set} { type mark . inet_service; flags interval; }`),
    `set TABLE ${openSenders} { type mark; }`,
  ]);
}
