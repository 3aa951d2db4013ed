/** The nftables rules that keep public clients from private ports, and replicas from machines and metadata services. */
import { BlockList } from "node:net";
import { addressText } from "../../../../linux/network/addresses.ts";
import type { EndpointSpec } from "../../../../ports/fabric.ts";

/** The sets that `AccessSets` fills. Rules cannot refer to another table's set, so each table has its own copy. */
export const accessSets = {
  /** The addresses of the fleet's machines. */
  machines4: "ipv4_addr",
  machines6: "ipv6_addr",
  /** The public ports that are open on every machine. */
  open: "inet_proto . inet_service",
  /** The public ports that are open at one address. */
  open4: "ipv4_addr . inet_proto . inet_service",
  open6: "ipv6_addr . inet_proto . inet_service",
  /** The ports of the local endpoints in `linkGroups.limited`. */
  declared4: "ipv4_addr . inet_proto . inet_service",
  declared6: "ipv6_addr . inet_proto . inet_service",
} as const;
export type AccessSet = keyof typeof accessSets;
export type AccessTable = { of(set: AccessSet): ReadonlyMap<string, string> };

export function declareSets(sets: readonly AccessSet[]): readonly string[] {
  return sets.map((set) => `set TABLE ${set} { type ${accessSets[set]}; }`);
}

/**
 * The interface groups of replicas' links in the fabric. A link gets its group when it is created, so no rule
 * waits for a set element. The numbers are even, unlike `interfaceGroup`, which all other links have.
 */
export const linkGroups = { internal: 2, closed: 4, machinesOnly: 6, metadataOnly: 8, limited: 10 } as const;

export function linkGroupOf({
  networkMode,
  reach,
  hostPorts,
}: Pick<EndpointSpec, "networkMode" | "reach" | "hostPorts">): number | undefined {
  if (networkMode === "internal") return linkGroups.internal;
  if (hostPorts !== undefined) return linkGroups.limited;
  if (reach === undefined) return undefined;
  if (reach.includes("machines")) return reach.includes("metadata") ? undefined : linkGroups.machinesOnly;
  return reach.includes("metadata") ? linkGroups.metadataOnly : linkGroups.closed;
}

/** The addresses of the metadata services of clouds, and of similar services that trust the machine. */
export const metadataAddresses = {
  ip: [
    "169.254.0.0/16",
    "100.96.0.96", // Volcano Engine
    "100.100.100.200", // Alibaba Cloud
    "168.63.129.16", // Azure's wire server
    "192.0.0.192", // Oracle Cloud
  ],
  ip6: [
    "64:ff9b::a9fe:0/112", // 169.254.0.0/16 through NAT64
    "fd00:42::42", // Scaleway
    "fd00:c1::a9fe:a9fe", // Oracle Cloud
    "fd00:100::100:200", // Alibaba Cloud
    "fd00:ec2::/64", // AWS
    "fd00:a9fe:a9fe::1", // Akamai
    "fd20:ce::254", // Google Cloud
  ],
} as const;

/** TCP acts on a reset at once, but on an ICMP error only after a retransmission. Prerouting needs Linux 5.9. */
export const refusal = ["meta l4proto tcp reject with tcp reset", "reject"] as const;

export const dnsQuery = "meta l4proto { tcp, udp } th dport 53";

const privateRanges = {
  ipv4: ["10.0.0.0/8", "100.64.0.0/10", "169.254.0.0/16", "172.16.0.0/12", "192.168.0.0/16"],
  ipv6: ["fc00::/7", "fe80::/10"],
} as const;

/** Applies `privateClientRules` to a hexadecimal address. */
export function isPrivateClient(source: string, table: AccessTable): boolean {
  const [family, ranges] = [source.length === 8 ? "ipv4" : "ipv6", new BlockList()] as const;
  for (const [network = "", bits] of privateRanges[family].map((range) => range.split("/")))
    ranges.addSubnet(network, Number(bits), family);
  const isMachine = table.of("machines4").has(source) || table.of("machines6").has(source);
  return isMachine || ranges.check(addressText(Buffer.from(source, "hex")), family);
}

/** Returns a postrouting rule that keeps a private port's server from recreating a deleted conntrack entry. */
export const noResumption = (set: string): string =>
  `tcp flags & (syn | rst | ack) == ack meta l4proto . th sport @${set} drop`;

/**
 * Returns the rules of a chain that returns for a private client, and refuses all others. `fromFabric` matches
 * replicas, whose range may be any. The host's own connections do not pass the prerouting hook.
 */
export function privateClientRules(fromFabric: string): readonly string[] {
  return [
    `ip saddr { ${privateRanges.ipv4.join(", ")} } return`,
    `ip6 saddr { ${privateRanges.ipv6.join(", ")} } return`,
    "ip saddr @machines4 return",
    "ip6 saddr @machines6 return",
    `${fromFabric} return`,
    ...refusal,
  ];
}
