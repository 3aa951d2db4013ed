/**
 * The nftables table of the fabric namespace, as an `nft` script. The rules do not depend on which replicas
 * exist.
 *
 * Replicas reach their node at one IPv4 address (`replicaGateway`). The host has a different address on its
 * link to the fabric, and NAT maps between the two. The fabric can therefore keep port 53 of the gateway
 * address for its own DNS server.
 */
import { replicaGateway } from "../../../ports/fabric.ts";
import { declareSets, dnsQuery, linkGroups, metadataAddresses, refusal } from "./access/access-rules.ts";
import { forBoth, replaceRulesScript } from "./nft-table.ts";
import { interfacePrefix } from "./kernel-names.ts";
import { senderMark } from "./rules/sender-mark.ts";

export const fabricTable = "muster";
/** The fabric's end of the veth pair to the host. */
export const uplink = "up0";
/**
 * Addresses on the veth pair between host and fabric. `machine` is the source of the host's packets to
 * replicas, and `fabric` is the source of the fabric's ICMP errors. `loopback` is assigned to no
 * interface: the holds use it as the SNAT address of the host's loopback clients.
 */
export const vethIpv4 = { machine: "169.254.1.2", fabric: "169.254.1.3", loopback: "169.254.1.4" } as const;
/**
 * Conntrack mark for connections whose replies must return through the host namespace. The bits below this
 * one are reserved for marks that identify the node and replica from which a connection came.
 */
export const machineMark = 0x100_0000;
const nameServerPort = 53;
/**
 * Docker's embedded DNS address. Many nginx and HAProxy configurations hard-code it, so replicas route it to
 * the fabric.
 */
export const dockerResolver = "127.0.0.11";
export const fabricAccessSets = [
  "machines4",
  "machines6",
  "open",
  "open4",
  "open6",
  "declared4",
  "declared6",
] as const;
/**
 * Matches the overlay address of any node's host (`nodeAddress`, `machineIpv4`), using the bits that all such
 * addresses share.
 */
const machinesOfFleet = [
  "ip daddr & 0.0.1.255 == 0.0.0.2",
  "ip6 daddr & ff00:0:ffff:: == fd00:0:1::",
] as const;

export function fabricTableRules(): string {
  const from = `iifname "${interfacePrefix}*"`;
  const to = `oifname "${interfacePrefix}*"`;
  const { internal, closed, machinesOnly, metadataOnly, limited } = linkGroups;
  const chains = [
    "chain guard { type filter hook prerouting priority raw; policy accept;",
    // Anti-spoofing: the route back to the source address must use the incoming link.
    `${from} meta nfproto ipv4 fib saddr . iif oif missing drop`,
    `${from} ip6 saddr != { ::, fe80::/10 } fib saddr . iif oif missing drop`,
    "}",
    "chain way_back { type filter hook prerouting priority mangle; policy accept;",
    // Replies must pass through the host so that the host can reverse the NAT. This holds even for two
    // replicas on this node that connect through a published port.
    `iifname "${uplink}" ct state new ct mark set ${machineMark}`,
    // A TCP connection that conntrack first sees in mid-stream is older than this table. The host routed its
    // earlier packets and may have applied NAT, so replies must pass through the host too.
    `${from} ct state new tcp flags & (fin | syn | rst | ack) == ack ct mark set ${machineMark}`,
    `iifname != "${uplink}" ct mark ${machineMark} meta mark set ${machineMark}`,
    "}",
    // An ICMP error inherits the fwmark of the packet that caused it. For a reply packet, that mark would
    // route the error to the client instead of the reply's sender, so clear the mark.
    "chain to_sender { type route hook output priority mangle; policy accept;",
    "icmp type destination-unreachable icmp code frag-needed meta mark set 0",
    "icmp type time-exceeded meta mark set 0",
    "icmpv6 type { packet-too-big, time-exceeded } meta mark set 0",
    // A reply to a dead node's replica goes to the host and back, which causes a redirect. The sender would
    // then bypass its gateway, and could not reach that replica even after the node has returned. IPv6 has no
    // `send_redirects` sysctl.
    "icmpv6 type nd-redirect drop",
    "}",
    "chain node { type nat hook prerouting priority dstnat; policy accept;",
    `${from} ip daddr ${replicaGateway.ipv4} meta l4proto { tcp, udp } th dport != ${nameServerPort} dnat ip to ${vethIpv4.machine}`,
    `${from} ip daddr ${dockerResolver} meta l4proto { tcp, udp } th dport ${nameServerPort} dnat ip to ${replicaGateway.ipv4}`,
    "}",
    "chain forward { type filter hook forward priority filter; policy accept;",
    // Packets for a removed replica would loop between host and fabric until their TTL expires.
    `iifname "${uplink}" oifname "${uplink}" drop`,
    // Replies to connections that arrived through a published port are allowed.
    "ct state established,related accept",
    `iifgroup ${internal} jump enclosed`,
    // An invalid packet opens no connection, and a reset would end the connection that the packet belongs to.
    "ct state invalid accept",
    `iifgroup { ${closed}, ${machinesOnly} } oifname "${uplink}" jump to_metadata`,
    `iifgroup { ${closed}, ${metadataOnly} } oifname != "${interfacePrefix}*" jump to_machines`,
    `oifgroup ${limited} ${from} goto to_declared`,
    `oifgroup ${limited} meta mark and ${senderMark} != 0 goto to_declared`,
    "}",
    "chain enclosed {",
    ...[`oifname "${uplink}"`, ...machinesOfFleet].map((where) => `${where} goto refuse`),
    "}",
    "chain to_metadata {",
    `${dnsQuery} return`,
    `ip daddr { ${replicaGateway.ipv4}, ${vethIpv4.machine} } return`,
    ...forBoth((ip) => `${ip} daddr { ${metadataAddresses[ip].join(", ")} } goto refuse`),
    "}",
    "chain to_machines {",
    "meta l4proto . th dport @open return",
    ...forBoth((ip, v) => `${ip} daddr . meta l4proto . th dport @open${v} return`),
    ...forBoth((ip, v) => `${ip} daddr @machines${v} goto refuse`),
    "}",
    "chain to_declared {",
    ...forBoth((ip, v) => `${ip} daddr . meta l4proto . th dport @declared${v} accept`),
    // The mark routes the rejection back through the node that the packet came from.
    "meta l4proto { tcp, udp } meta mark set ct mark goto refuse",
    "}",
    ...["chain refuse {", ...refusal, "}"],
    "chain machine { type nat hook postrouting priority srcnat; policy accept;",
    `${to} ip saddr ${vethIpv4.machine} snat ip to ${replicaGateway.ipv4}`,
    "}",
  ];
  return replaceRulesScript(fabricTable, chains, declareSets(fabricAccessSets));
}
