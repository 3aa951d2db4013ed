/**
 * The load balancer's nftables tables, as `nft` scripts. The rules are static. Services, replicas and ports
 * are set and map elements, which survive a rewrite of the rules.
 *
 * In the fabric, the service address maps to a replica count, the count selects a chain, and the chain picks
 * one of that many backend slots at random. The address does not map directly to a verdict, because the
 * kernel revalidates all verdicts of a map whenever one changes. If a service prefers local replicas and has
 * one, traffic from the host goes to that replica instead.
 *
 * A mapped port of an alias has its own count and slots, and each slot has a target port.
 *
 * In the host, DNAT maps a published port to the service address, unless a host process listens on that port.
 * For external connections, a socket match detects such a process. For the host's own connections, the agent
 * lists the ports that have a listener in the set `service_held`.
 */
import { nodeAddress } from "../../../../model/network/address.ts";
import type { NodeId } from "../../../../model/ids.ts";
import { replicaGateway } from "../../../../ports/fabric.ts";
import { declareSets, noResumption, privateClientRules, refusal } from "../access/access-rules.ts";
import { uplink } from "../fabric-table.ts";
import { onlyLocal, translateAddresses, translatePorts } from "../nft-table.ts";
/**
 * Maximum number of backends per service on one node. The slot number uses the lowest bits of the packet
 * mark, which nothing else uses at that point.
 */
export const slotsMax = 64;

export const fabricSets = {
  /** Maps a service address to its replica count. */
  count: ["service_count4", "service_count6"],
  /** Maps a service address and backend slot to a replica. */
  slot: ["service_slot4", "service_slot6"],
  /** Maps a service address to the local replica that receives all traffic from the host. */
  nearest: ["service_nearest4", "service_nearest6"],
  /** Each local replica paired with itself. Hairpin connections work only with SNAT. */
  self: ["service_self4", "service_self6"],
  /** The service addresses whose clients wait, instead of being refused, when there is no replica. */
  waiting: ["service_waiting4", "service_waiting6"],
} as const;

/**
 * The maps for the mapped ports of aliases. Each key starts with the alias's address, protocol and port. A
 * slot's address and port are in separate maps, because old nft versions accept a concatenated value only if
 * the key has as many parts.
 */
export const aliasSets = { count: "alias_count", slot: "alias_slot", target: "alias_target" } as const;

export const machineSets = {
  /** Maps a host protocol and port to a service address and port. */
  port: ["service_port4", "service_port6"],
  /** Like `port`, for private ports. Only a private client reaches these maps, so a missing element opens nothing. */
  privatePort: ["service_private4", "service_private6"],
  /** The keys of `privatePort`. */
  private: "service_private",
  /** For each protocol, maps a host address and port to a service address and port. */
  at: { tcp: ["service_tcp4", "service_tcp6"], udp: ["service_udp4", "service_udp6"] },
  /** Protocols and ports that are forwarded only for the host's own connections. */
  local: "service_local",
  /** Protocols and ports on which host processes listen. */
  held: "service_held",
} as const;

export const machineAccessSets = ["machines4", "machines6"] as const;

/**
 * With these priorities, the chains run before those of Muster's other tables, whichever table was written
 * first. The first NAT rule that matches a connection wins.
 */
const hooks = {
  inbound: "nat hook prerouting priority -101",
  own: "nat hook output priority -101",
  outbound: "nat hook postrouting priority 99",
} as const;

/**
 * First rule of the chains that apply only to new connections. It skips all later packets of a connection.
 */
const acceptEstablished = "ct state established,related accept";

export interface FabricTableOptions {
  readonly table: string;
  readonly node: NodeId;
  /** The fleet's IPv6 prefix, as returned by `fleetPrefix`. */
  readonly fleetPrefix: string;
  /** The IPv4 service range. */
  readonly range: string;
}

export interface MachineTableOptions extends FabricTableOptions {
  /** The host's link to the fabric. */
  readonly link: string;
  /** The host's address, as seen by replicas on all nodes. */
  readonly ipv4: string;
}

/** Conntrack zone for connections forwarded by the host. */
const machineZone = 1;

export function fabricTable({ table, node, fleetPrefix, range }: FabricTableOptions): string {
  const services = [`ip daddr ${range}`, `ip6 daddr ${serviceAddressPattern(fleetPrefix)}`];
  const counts = Array.from({ length: slotsMax }, (_, index) => index + 1);
  const chains = counts.flatMap((count) =>
    [
      { name: `service_four${count}`, action: "goto service_translate" },
      { name: `service_six${count}`, action: `dnat ip6 to ip6 daddr . meta mark map @${fabricSets.slot[1]}` },
    ].map(({ name, action }) => ({ name, rules: [`meta mark set numgen random mod ${count} ${action}`] })),
  );
  const aliasPort = "ip daddr . meta l4proto . th dport";
  const choose = (version: string): string =>
    `meta mark vmap { ${counts.map((count) => `${count} : goto service_${version}${count}`).join(", ")} }`;
  return tableText(table, {
    sets: [
      `map ${fabricSets.count[0]} { type ipv4_addr : mark; }`,
      `map ${fabricSets.count[1]} { type ipv6_addr : mark; }`,
      `map ${fabricSets.slot[0]} { type ipv4_addr . mark : ipv4_addr; }`,
      `map ${fabricSets.slot[1]} { type ipv6_addr . mark : ipv6_addr; }`,
      `map ${fabricSets.nearest[0]} { type ipv4_addr : ipv4_addr; }`,
      `map ${fabricSets.nearest[1]} { type ipv6_addr : ipv6_addr; }`,
      `map ${aliasSets.count} { type ipv4_addr . inet_proto . inet_service : mark; }`,
      `map ${aliasSets.slot} { type ipv4_addr . inet_proto . inet_service . mark : ipv4_addr; }`,
      `map ${aliasSets.target} { type ipv4_addr . inet_proto . inet_service . mark : inet_service; }`,
      `set ${fabricSets.self[0]} { type ipv4_addr . ipv4_addr; }`,
      `set ${fabricSets.self[1]} { type ipv6_addr . ipv6_addr; }`,
      `set ${fabricSets.waiting[0]} { type ipv4_addr; }`,
      `set ${fabricSets.waiting[1]} { type ipv6_addr; }`,
    ],
    chains: [
      ...chains,
      {
        name: "service_translate",
        rules: [
          ...["tcp", "udp"].map(
            (protocol) =>
              `meta l4proto ${protocol} dnat ip to ${aliasPort} . meta mark map @${aliasSets.slot} : ${aliasPort} . meta mark map @${aliasSets.target}`,
          ),
          `dnat ip to ip daddr . meta mark map @${fabricSets.slot[0]}`,
        ],
      },
      {
        name: "service_wait",
        // A dropped packet leaves no conntrack entry, so its retransmission selects a replica again. Other TCP
        // segments belong to connections whose replica is gone, and still get a reset.
        rules: ["tcp flags & (syn | ack) == syn drop", "meta l4proto udp drop"],
      },
      { name: "service_refuse", rules: refusal },
      {
        name: "service_zone",
        hook: "filter hook prerouting priority raw",
        // A replica may use one source port to reach a service both by address and by published port. The
        // second connection passes through the host, which must reverse its NAT. A separate zone gives that
        // connection its own conntrack entry.
        rules: services.map(
          (service) => `iifname "${uplink}" ${service} ct original zone set ${machineZone}`,
        ),
      },
      {
        name: "service_inbound",
        hook: hooks.inbound,
        rules: [
          // The fabric's base table (fabric-table.ts) assumes that a connection first seen in mid-stream came
          // through the host, and marks it so. Clear that mark: a replica's connection to a service address
          // never passes through the host.
          ...services.map((service) => `iifname != "${uplink}" ${service} ct mark set 0`),
          `iifname "${uplink}" dnat ip to ip daddr map @${fabricSets.nearest[0]}`,
          `iifname "${uplink}" dnat ip6 to ip6 daddr map @${fabricSets.nearest[1]}`,
          `meta mark set ${aliasPort} map @${aliasSets.count} ${choose("four")}`,
          `meta mark set ip daddr map @${fabricSets.count[0]} ${choose("four")}`,
          `meta mark set ip6 daddr map @${fabricSets.count[1]} ${choose("six")}`,
        ],
      },
      {
        name: "service_forward",
        hook: "filter hook forward priority -10",
        // A packet that still has a service address here found no replica.
        rules: [
          acceptEstablished,
          `ip daddr @${fabricSets.waiting[0]} jump service_wait`,
          `ip6 daddr @${fabricSets.waiting[1]} jump service_wait`,
          ...services.map((service) => `${service} goto service_refuse`),
        ],
      },
      {
        name: "service_outbound",
        hook: hooks.outbound,
        rules: [
          `ct status dnat ip saddr . ip daddr @${fabricSets.self[0]} snat ip to ${replicaGateway.ipv4}`,
          `ct status dnat ip6 saddr . ip6 daddr @${fabricSets.self[1]} snat ip6 to ${nodeAddress(fleetPrefix, node, "fabric")}`,
        ],
      },
    ],
  });
}

export function machineTable(options: MachineTableOptions): string {
  const { table, node, fleetPrefix, range, link, ipv4 } = options;
  const ipv6 = nodeAddress(fleetPrefix, node, "machine");
  const translate = translatePorts(machineSets.port);
  const isPrivate = `meta l4proto . th dport @${machineSets.private}`;
  const translateAt = translateAddresses(machineSets.at);
  const toServices = [
    { to: `ip daddr ${range}`, loopback: "ip saddr 127.0.0.0/8", as: `ip to ${ipv4}` },
    {
      to: `ip6 daddr ${serviceAddressPattern(fleetPrefix)}`,
      loopback: "ip6 saddr ::1",
      as: `ip6 to ${ipv6}`,
    },
  ];
  return tableText(table, {
    sets: [
      ...[machineSets.port, machineSets.privatePort].flatMap(([four, six]) => [
        `map ${four} { type inet_proto . inet_service : ipv4_addr . inet_service; }`,
        `map ${six} { type inet_proto . inet_service : ipv6_addr . inet_service; }`,
      ]),
      ...Object.values(machineSets.at).flatMap(([four, six]) => [
        `map ${four} { type ipv4_addr . inet_service : ipv4_addr . inet_service; }`,
        `map ${six} { type ipv6_addr . inet_service : ipv6_addr . inet_service; }`,
      ]),
      ...[machineSets.local, machineSets.held, machineSets.private].map(
        (set) => `set ${set} { type inet_proto . inet_service; }`,
      ),
      ...declareSets(machineAccessSets).map((set) => set.replace("TABLE ", "")),
    ],
    chains: [
      { name: "service_private_client", rules: privateClientRules(`iifname "${link}"`) },
      { name: "service_private_port", rules: translatePorts(machineSets.privatePort) },
      {
        name: "service_inbound",
        hook: hooks.inbound,
        rules: [
          onlyLocal,
          "meta l4proto { tcp, udp } socket wildcard { 0, 1 } accept",
          ...translateAt,
          `meta l4proto . th dport @${machineSets.local} accept`,
          ...translate,
          `${isPrivate} jump service_private_client`,
          `${isPrivate} jump service_private_port`,
        ],
      },
      {
        name: "service_own",
        hook: hooks.own,
        rules: [
          onlyLocal,
          `meta l4proto . th dport @${machineSets.held} accept`,
          ...translateAt,
          ...translate,
          `${isPrivate} jump service_private_port`,
        ],
      },
      {
        name: "service_outbound",
        hook: hooks.outbound,
        // Only loopback sources need SNAT. For all others, including local replicas, the fabric routes
        // replies back through the host, which reverses the DNAT.
        rules: [
          ...toServices.map(({ to, loopback, as }) => `oifname "${link}" ${to} ${loopback} snat ${as}`),
          `iifname "${link}" ${noResumption(machineSets.private)}`,
        ],
      },
    ],
  });
}

export const halfClosedSeconds = 86_400;
/**
 * Conntrack timeout after three unanswered retransmissions. The value is below the 300 s for unacknowledged
 * data, so that `isStalled` in kernel/conntrack.ts can distinguish the two cases.
 */
const retransmitTimeoutSeconds = 200;
export const halfClosedPolicy = `fin_wait : ${halfClosedSeconds}, close_wait : ${halfClosedSeconds}, retrans : ${retransmitTimeoutSeconds}`;

/**
 * Returns a script that raises the conntrack timeout for half-closed connections to one day. By default the
 * entry expires 60 s after one side's FIN, and a later response would not be translated. Append the script to
 * the fabric's or the host's table. Not every kernel supports `ct timeout` objects.
 */
export function conntrackTimeoutRules(
  { table, fleetPrefix, range }: FabricTableOptions,
  where: "fabric" | "machine",
): string {
  const versions = [
    { name: "service_patience4", version: "ip", service: range },
    { name: "service_patience6", version: "ip6", service: serviceAddressPattern(fleetPrefix) },
  ];
  const chain = "service_patience";
  // In the host, the service address is still the destination. In the fabric, it is the original destination
  // before DNAT.
  const original = where === "fabric" ? "ct original " : "";
  return [
    ...versions.map(
      ({ name, version }) =>
        `add ct timeout inet ${table} ${name} { protocol tcp; l3proto ${version}; policy = { ${halfClosedPolicy} }; }`,
    ),
    `add chain inet ${table} ${chain} { type filter hook postrouting priority mangle; policy accept; }`,
    `flush chain inet ${table} ${chain}`,
    `add rule inet ${table} ${chain} ${acceptEstablished}`,
    ...versions.map(
      ({ name, version, service }) =>
        `add rule inet ${table} ${chain} meta l4proto tcp ct status dnat ${original}${version} daddr ${service} ct timeout set "${name}"`,
    ),
    "",
  ].join("\n");
}

/**
 * Returns a match for all service addresses of a fleet, which share their first and last 32 bits
 * (`serviceAddress`).
 */
function serviceAddressPattern(fleetPrefix: string): string {
  return `& ffff:ffff::ffff:ffff == ${fleetPrefix.slice(0, 4)}:${fleetPrefix.slice(4)}::ffff:ffff`;
}

interface TableParts {
  readonly sets: readonly string[];
  readonly chains: readonly {
    readonly name: string;
    readonly hook?: string;
    readonly rules: readonly string[];
  }[];
}

/** Returns a script that atomically creates missing objects and replaces all rules. Elements are kept. */
function tableText(table: string, { sets, chains }: TableParts): string {
  return [
    `add table inet ${table}`,
    ...sets.map((set) => set.replace(" ", ` inet ${table} `)).map((set) => `add ${set}`),
    ...chains.map(({ name, hook }) =>
      hook === undefined
        ? `add chain inet ${table} ${name}`
        : `add chain inet ${table} ${name} { type ${hook}; policy accept; }`,
    ),
    ...chains.map(({ name }) => `flush chain inet ${table} ${name}`),
    ...chains.flatMap(({ name, rules }) => rules.map((rule) => `add rule inet ${table} ${name} ${rule}`)),
    "",
  ].join("\n");
}
