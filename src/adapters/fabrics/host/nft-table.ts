/**
 * The node's nftables table in the host namespace: DNAT for published ports, and masquerading for outbound
 * traffic.
 */
import { runProgram } from "../../../linux/run-program.ts";
import { replicaGateway } from "../../../ports/fabric.ts";
import { isChosenFor } from "../../../model/network/host-port.ts";
import { claimedPlaces } from "../../../model/network/port-claims.ts";
import type { Protocol } from "../../../model/network/protocol.ts";
import { addressHex, ipv4Bytes, ipv6Bytes } from "../../../linux/network/addresses.ts";
import { declareSets, dnsQuery, noResumption, privateClientRules, refusal } from "./access/access-rules.ts";
import type { EndpointRecord } from "./endpoints/endpoint-records.ts";

export interface NftTableOptions {
  readonly table: string;
  /** Interface group of the link from the host namespace to the fabric. */
  readonly interfaceGroup: number;
  /** Host ports that replicas must not reach on any address. */
  readonly closedPorts: readonly number[];
  /** Address of a resolver that only the host can reach, such as `127.0.0.1`. */
  readonly loopbackResolver: string | undefined;
  /** Leaves out the rule that keeps replicas from the host, so that the rule's sets can be filled first. */
  readonly admitsReplicas?: boolean;
}

export type Publication = Pick<
  EndpointRecord,
  "ipv4" | "ipv6" | "fleetIpv4" | "ports" | "chosenPorts" | "privatePorts" | "reach" | "networkMode"
>;

/**
 * Names and types of the sets and maps. Other fleets' agents on this machine read these sets to detect port
 * conflicts. Private ports have their own maps, so a missing element closes a port and never opens one.
 */
const sets = {
  publish4: "map TABLE publish4 { type inet_proto . inet_service : ipv4_addr . inet_service; }",
  publish6: "map TABLE publish6 { type inet_proto . inet_service : ipv6_addr . inet_service; }",
  private4: "map TABLE private4 { type inet_proto . inet_service : ipv4_addr . inet_service; }",
  private6: "map TABLE private6 { type inet_proto . inet_service : ipv6_addr . inet_service; }",
  /** The keys of these two maps, and the private ports of replicas with host networking. */
  private: "set TABLE private { type inet_proto . inet_service; }",
  /** The host ports that lead to a local replica, through DNAT on all addresses or through host networking. */
  served: "set TABLE served { type inet_proto . inet_service; }",
  /** The endpoints that may connect to the machine. */
  permitted4: "set TABLE permitted4 { type ipv4_addr; }",
  permitted6: "set TABLE permitted6 { type ipv6_addr; }",
  /** All other local endpoints. Connections from other machines use the same link, and are in neither set. */
  closed4: "set TABLE closed4 { type ipv4_addr; }",
  closed6: "set TABLE closed6 { type ipv6_addr; }",
  tcp4: "map TABLE tcp4 { type ipv4_addr . inet_service : ipv4_addr . inet_service; }",
  tcp6: "map TABLE tcp6 { type ipv6_addr . inet_service : ipv6_addr . inet_service; }",
  udp4: "map TABLE udp4 { type ipv4_addr . inet_service : ipv4_addr . inet_service; }",
  udp6: "map TABLE udp6 { type ipv6_addr . inet_service : ipv6_addr . inet_service; }",
  local: "set TABLE local { type inet_proto . inet_service; }",
  self4: "set TABLE self4 { type ipv4_addr . ipv4_addr; }",
  self6: "set TABLE self6 { type ipv6_addr . ipv6_addr; }",
} as const;

export const publicationSets = Object.keys(sets);
export const nodeAccessSets = ["machines4", "machines6", "open"] as const;

/**
 * Returns the DNAT rules for a pair of maps from a protocol and port. Two workarounds: nft before 0.9.9 needs a
 * match on a single protocol ahead of the map lookup, and nft before 1.0.0 needs the words `addr . port`.
 */
export function translatePorts([four, six]: readonly [string, string]): readonly string[] {
  return ["tcp", "udp"].flatMap((protocol) => [
    `meta nfproto ipv4 meta l4proto ${protocol} dnat ip addr . port to meta l4proto . th dport map @${four}`,
    `meta nfproto ipv6 meta l4proto ${protocol} dnat ip6 addr . port to meta l4proto . th dport map @${six}`,
  ]);
}

/**
 * Returns the DNAT rules for ports that are published on one address. There is one pair of maps per protocol,
 * because old nft versions require a map's key to have as many parts as its value.
 */
export function translateAddresses(
  maps: Readonly<Record<Protocol, readonly [string, string]>>,
): readonly string[] {
  return Object.entries(maps).flatMap(([protocol, [four, six]]) => [
    `meta nfproto ipv4 meta l4proto ${protocol} dnat ip addr . port to ip daddr . th dport map @${four}`,
    `meta nfproto ipv6 meta l4proto ${protocol} dnat ip6 addr . port to ip6 daddr . th dport map @${six}`,
  ]);
}

export function forBoth(line: (ip: "ip" | "ip6", version: 4 | 6) => string): readonly string[] {
  return [line("ip", 4), line("ip6", 6)];
}

/** The first rule of a chain that translates ports. One route lookup serves all rules after it. */
export const onlyLocal = "fib daddr type != local return";

/** `nft` normally takes milliseconds, but the machine may be overloaded. */
const nftTimeoutMs = 30_000;

/** Applies an `nft` script atomically. */
export async function runNft(script: string): Promise<void> {
  const nft = Bun.which("nft", { PATH: process.env["PATH"] ?? "" });
  if (nft === null) throw new Error("nft is not installed; install the nftables package");
  const end = await runProgram([nft, "-f", "-"], { input: script, timeoutMs: nftTimeoutMs });
  if (end.isKilled) throw new Error(`nft timed out after ${nftTimeoutMs / 1000} s`);
  if (end.exitCode !== 0) throw new Error(`nft failed to apply the nftables rules: ${end.stderr.trim()}`);
}

/**
 * Returns a script that replaces all rules of the table. Set elements and open connections are kept.
 *
 * A packet to a published port on any local address is forwarded to the replica. The source address is
 * masqueraded only if replies could not otherwise return: for loopback sources and hairpin connections. Ports
 * in the set `local` are forwarded only for the host's own packets.
 */
export function nodeTableRules(options: NftTableOptions): string {
  const from = `iifgroup ${options.interfaceGroup}`;
  const to = `oifgroup ${options.interfaceGroup}`;
  const notTo = `oifgroup != ${options.interfaceGroup}`;
  const translate = translatePorts(["publish4", "publish6"]);
  const isPrivate = "meta l4proto . th dport @private";
  const isHeld =
    "meta l4proto { tcp, udp } th dport != 53 meta l4proto . th dport != @served socket wildcard { 0, 1 }";
  const toHost = `${from} fib daddr type { local, broadcast, anycast, multicast } goto to_host`;
  const translateAt = translateAddresses({ tcp: ["tcp4", "tcp6"], udp: ["udp4", "udp6"] });
  const chains = [
    ...chain("guard", "filter hook prerouting priority raw", [
      // `route_localnet` would let replicas reach the host's loopback services, so drop such packets. Replies
      // to the host's own connections pass, because they have a non-loopback address until NAT is reversed.
      `${from} ip daddr 127.0.0.0/8 drop`,
      `${from} ip6 daddr ::1 drop`,
      `${from} ip6 saddr ::1 drop`,
    ]),
    // The fabric decides for the addresses in `machines`, and this chain covers the host's other addresses. A NAT
    // chain sees only new connections, and this one runs before all DNAT, including Docker's.
    "chain to_host {",
    ...forBoth((ip, v) => `${ip} saddr @permitted${v} accept`),
    // A host process may bind a public port at any time, and the service table then leaves the port to it.
    ...forBoth((ip, v) => `${ip} saddr @closed${v} ${isHeld} goto refuse`),
    ...forBoth((ip, v) => `${ip} daddr @machines${v} accept`),
    `ip daddr ${replicaGateway.ipv4} ${dnsQuery} accept`,
    "meta l4proto . th dport @open accept",
    "goto refuse",
    "}",
    ...["chain refuse {", ...refusal, "}"],
    ...chain(
      "replicas",
      "nat hook prerouting priority -102",
      options.admitsReplicas === true ? [] : [toHost],
    ),
    ...["chain private_client {", ...privateClientRules(from), "}"],
    ...["chain private_port {", ...translatePorts(["private4", "private6"]), "}"],
    "chain published {",
    onlyLocal,
    ...translateAt,
    ...translate.map((rule) => `meta l4proto . th dport != @local ${rule}`),
    `${isPrivate} jump private_client`,
    `${isPrivate} jump private_port`,
    "}",
    ...chain("inbound", "nat hook prerouting priority dstnat", [
      "jump published",
      ...toResolver(from, options.loopbackResolver),
    ]),
    // A resolver on a loopback address answers only local clients, so make replicas' queries appear to come
    // from 127.0.0.1.
    ...chain("resolver", "nat hook input priority 100", [
      `${from} ct status dnat ip daddr 127.0.0.0/8 snat ip to 127.0.0.1`,
    ]),
    ...chain("own", "nat hook output priority -100", [
      onlyLocal,
      ...translateAt,
      ...translate,
      `${isPrivate} jump private_port`,
    ]),
    ...chain("local", "filter hook input priority filter", closed(from, options.closedPorts)),
    ...chain("forward", "filter hook forward priority filter", [
      `${notTo} accept`,
      `${from} accept`,
      "ct status dnat accept",
      "ct state established,related accept",
      "drop",
    ]),
    ...chain("outbound", "nat hook postrouting priority srcnat", [
      noResumption("private"),
      `${to} ip saddr 127.0.0.0/8 masquerade`,
      `${to} ip6 saddr ::1 masquerade`,
      ...forBoth((ip, v) => `ct status dnat ${ip} saddr . ${ip} daddr @self${v} masquerade`),
      // Masquerade outbound traffic, because replica addresses are not routable outside the fleet. Other
      // traffic that the machine forwards is left alone.
      `${from} ${notTo} masquerade`,
    ]),
  ];
  return replaceRulesScript(options.table, chains, [...Object.values(sets), ...declareSets(nodeAccessSets)]);
}

/** Returns a script that deletes a table, and succeeds even if the table does not exist. */
export function dropTable(table: string): string {
  return `add table inet ${table}\ndelete table inet ${table}`;
}

/**
 * Returns a script that atomically replaces a table's rules and keeps its set elements. Sets are declared
 * outside the table block, because nft 0.9.8 segfaults if they are declared inside the block of a flushed
 * table.
 */
export function replaceRulesScript(
  table: string,
  chains: readonly string[],
  declared: readonly string[] = [],
): string {
  return [
    `add table inet ${table}`,
    `flush table inet ${table}`,
    ...declared.map((set) => `add ${set.replace("TABLE", `inet ${table}`)}`),
    `table inet ${table} {`,
    ...chains,
    "}",
    "",
  ].join("\n");
}

function closed(from: string, ports: readonly number[]): string[] {
  if (ports.length === 0) return [];
  const list = `{ ${ports.join(", ")} }`;
  return [`${from} tcp dport ${list} reject with tcp reset`, `${from} udp dport ${list} drop`];
}

function toResolver(from: string, resolver: string | undefined): string[] {
  if (resolver === undefined) return [];
  const dnsMatch = `${from} ip daddr ${replicaGateway.ipv4} ${dnsQuery}`;
  return [`${dnsMatch} dnat ip to ${resolver}:53`];
}

function chain(name: string, hook: string, rules: readonly string[]): string[] {
  return [`chain ${name} {`, `type ${hook}; policy accept;`, ...rules, "}"];
}

/**
 * Returns the set and map elements for these endpoints, by set and key, as hexadecimal kernel bytes. If
 * several endpoints publish the same port, the first wins.
 */
export function elementsOf(
  publications: readonly Publication[],
): ReadonlyMap<string, ReadonlyMap<string, string>> {
  const elements = new Map(publicationSets.map((set) => [set, new Map<string, string>()]));
  const put = (set: keyof typeof sets, key: string, value: string): void => {
    const own = elements.get(set);
    if (own?.has(key) === false) own.set(key, value);
  };
  // A replica sends UDP replies from its fleet-wide address (`fleetIpv4`), so DNAT must target that address
  // for the replies to match.
  for (const publication of publications) {
    const { ipv4, fleetIpv4 = ipv4, ipv6, ports, chosenPorts, privatePorts = [], reach } = publication;
    const [four, six] = [ipv4Bytes(fleetIpv4).toString("hex"), ipv6Bytes(ipv6).toString("hex")];
    const kind = reach?.includes("machines") === false ? "closed" : "permitted";
    for (const address of [addressHex(ipv4), four]) put(`${kind}4`, address, "");
    put(`${kind}6`, six, "");
    const chosen = chosenPorts.filter((one) => privatePorts.some((port) => isChosenFor(port, one)));
    const closed = new Set(
      claimedPlaces([...privatePorts, ...chosen]).map(({ protocol, port }) => portKey(protocol, port)),
    );
    for (const key of closed) put("private", key, "");
    for (const { protocol, published, container, local, address } of ports) {
      if (publication.networkMode === "host") put("served", portKey(protocol, container), "");
      if (published === undefined) continue;
      const key = portKey(protocol, published);
      if (address === undefined) {
        const map = closed.has(key) ? "private" : "publish";
        put(`${map}4`, key, four + portBytes(container));
        put(`${map}6`, key, six + portBytes(container));
        if (local !== true) put("served", key, "");
      } else {
        const at = addressHex(address) + portBytes(published);
        if (address.includes(":")) put(`${protocol}6`, at, six + portBytes(container));
        else put(`${protocol}4`, at, four + portBytes(container));
      }
      if (local === true) put("local", key, "");
      put("self4", four + four, "");
      put("self6", six + six, "");
    }
  }
  return elements;
}

export function portKey(protocol: Protocol, port: number): string {
  return (protocol === "tcp" ? "06" : "11") + "000000" + portBytes(port);
}

/** Each part of a concatenated key is padded to four bytes. */
export function portBytes(port: number): string {
  return port.toString(16).padStart(4, "0") + "0000";
}
