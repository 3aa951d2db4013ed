/** The node's one nftables table: published ports, and masquerading of what leaves the machine. */
import { runProgram } from "../../../linux/run-program.ts";
import { replicaGateway, type Endpoint } from "../../../ports/fabric.ts";
import type { PortSpec } from "../../../model/spec.ts";
import { addressBytes, ipv4Bytes, ipv6Bytes } from "./kernel/addresses.ts";

export interface NftTableOptions {
  readonly table: string;
  /** The group that our interfaces are in, whatever their names: the one to the fabric, and any of the first release. */
  readonly interfaceGroup: number;
  /** Ports of the node that replicas do not reach, by none of its addresses. */
  readonly closedPorts: readonly number[];
  /** Where a resolver listens that only the node itself reaches, such as `127.0.0.1`. */
  readonly loopbackResolver: string | undefined;
}

export type Publication = Pick<Endpoint, "ipv4" | "ipv6"> & {
  readonly ports: readonly PortSpec[];
};

/** Names, and what is in them: other fleets' agents look there for a port that is taken. */
const sets = {
  publish4: "map TABLE publish4 { type inet_proto . inet_service : ipv4_addr . inet_service; }",
  publish6: "map TABLE publish6 { type inet_proto . inet_service : ipv6_addr . inet_service; }",
  tcp4: "map TABLE tcp4 { type ipv4_addr . inet_service : ipv4_addr . inet_service; }",
  tcp6: "map TABLE tcp6 { type ipv6_addr . inet_service : ipv6_addr . inet_service; }",
  udp4: "map TABLE udp4 { type ipv4_addr . inet_service : ipv4_addr . inet_service; }",
  udp6: "map TABLE udp6 { type ipv6_addr . inet_service : ipv6_addr . inet_service; }",
  local: "set TABLE local { type inet_proto . inet_service; }",
  self4: "set TABLE self4 { type ipv4_addr . ipv4_addr; }",
  self6: "set TABLE self6 { type ipv6_addr . ipv6_addr; }",
} as const;

export const publicationSets = Object.keys(sets);

/** It takes milliseconds; a machine may be busy. */
const nftTimeoutMs = 30_000;

/** Changes the kernel's tables: all of `script` or nothing. */
export async function runNft(script: string): Promise<void> {
  const nft = Bun.which("nft", { PATH: process.env["PATH"] ?? "" });
  if (nft === null) throw new Error("the program nft is not installed; install the package nftables");
  const end = await runProgram([nft, "-f", "-"], { input: script, timeoutMs: nftTimeoutMs });
  if (end.isKilled) throw new Error(`nft did not end within ${nftTimeoutMs / 1000} s`);
  if (end.exitCode !== 0) throw new Error(`nft: ${end.stderr.trim()}`);
}

/**
 * All rules, in place of those of a table that may exist; its elements and connections that are open stay.
 *
 * A packet to a published port of any of the node's own addresses goes to the replica. Its sender is
 * hidden only where the answer would not find back: from the node's loopback, and from a replica to itself.
 * To a port in `local` only what the node itself sends is led.
 */
export function nodeTableRules(options: NftTableOptions): string {
  const from = `iifgroup ${options.interfaceGroup}`;
  const to = `oifgroup ${options.interfaceGroup}`;
  const notTo = `oifgroup != ${options.interfaceGroup}`;
  // nft before 0.9.9 wants one known protocol in front of the map, and before 1.0.0 `addr . port`.
  const translate = ["tcp", "udp"].flatMap((protocol) => [
    `fib daddr type local meta nfproto ipv4 meta l4proto ${protocol} dnat ip addr . port to meta l4proto . th dport map @publish4`,
    `fib daddr type local meta nfproto ipv6 meta l4proto ${protocol} dnat ip6 addr . port to meta l4proto . th dport map @publish6`,
  ]);
  // And it takes only keys that have as many parts as the value.
  const translateAt = ["tcp", "udp"].flatMap((protocol) => [
    `fib daddr type local meta nfproto ipv4 meta l4proto ${protocol} dnat ip addr . port to ip daddr . th dport map @${protocol}4`,
    `fib daddr type local meta nfproto ipv6 meta l4proto ${protocol} dnat ip6 addr . port to ip6 daddr . th dport map @${protocol}6`,
  ]);
  const chains = [
    ...chain("guard", "filter hook prerouting priority raw", [
      // route_localnet on our interfaces is for answers, which have another address on the wire.
      `${from} ip daddr 127.0.0.0/8 drop`,
      `${from} ip6 daddr ::1 drop`,
      `${from} ip6 saddr ::1 drop`,
    ]),
    ...chain("inbound", "nat hook prerouting priority dstnat", [
      ...translateAt,
      ...translate.map((rule) => `meta l4proto . th dport != @local ${rule}`),
      ...toResolver(from, options.loopbackResolver),
    ]),
    // Such a resolver answers nobody but its own machine.
    ...chain("resolver", "nat hook input priority 100", [
      `${from} ct status dnat ip daddr 127.0.0.0/8 snat ip to 127.0.0.1`,
    ]),
    ...chain("own", "nat hook output priority -100", [...translateAt, ...translate]),
    ...chain("local", "filter hook input priority filter", closed(from, options.closedPorts)),
    ...chain("forward", "filter hook forward priority filter", [
      `${notTo} accept`,
      `${from} accept`,
      "ct status dnat accept",
      "ct state established,related accept",
      "drop",
    ]),
    ...chain("outbound", "nat hook postrouting priority srcnat", [
      `${to} ip saddr 127.0.0.0/8 masquerade`,
      `${to} ip6 saddr ::1 masquerade`,
      "ct status dnat ip saddr . ip daddr @self4 masquerade",
      "ct status dnat ip6 saddr . ip6 daddr @self6 masquerade",
      // Own addresses mean nothing outside. What arrived from there and leaves again is not ours to change.
      `${from} ${notTo} masquerade`,
    ]),
  ];
  return rulesAnew(options.table, chains, Object.values(sets));
}

/** Succeeds also when there is none. */
export function dropTable(table: string): string {
  return `add table inet ${table}\ndelete table inet ${table}`;
}

/**
 * A table with these chains and sets, at one moment: elements that it has stay, and rules do not.
 * The sets stand by themselves: declared beside the chains of a table that is flushed, they end nft 0.9.8 by a segmentation fault.
 */
export function rulesAnew(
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
  const asked = `${from} ip daddr ${replicaGateway.ipv4} meta l4proto { tcp, udp } th dport 53`;
  return [`${asked} dnat ip to ${resolver}:53`];
}

function chain(name: string, hook: string, rules: readonly string[]): string[] {
  return [`chain ${name} {`, `type ${hook}; policy accept;`, ...rules, "}"];
}

/**
 * What sets and maps hold for these endpoints: by set and key, in hexadecimal as the kernel has it.
 * Of several that publish the same port the first one has it.
 */
export function elementsOf(
  publications: readonly Publication[],
): ReadonlyMap<string, ReadonlyMap<string, string>> {
  const elements = new Map(publicationSets.map((set) => [set, new Map<string, string>()]));
  const put = (set: keyof typeof sets, key: string, value: string): void => {
    const own = elements.get(set);
    if (own?.has(key) === false) own.set(key, value);
  };
  for (const { ipv4, ipv6, ports } of publications) {
    const [four, six] = [ipv4Bytes(ipv4).toString("hex"), ipv6Bytes(ipv6).toString("hex")];
    for (const { protocol, published, container, local, address } of ports) {
      if (published === undefined) continue;
      const key = (protocol === "tcp" ? "06000000" : "11000000") + portBytes(published);
      if (address === undefined) {
        put("publish4", key, four + portBytes(container));
        put("publish6", key, six + portBytes(container));
      } else {
        const at = addressBytes(address).toString("hex") + portBytes(published);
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

/** Each part of a key takes four bytes. */
function portBytes(port: number): string {
  return port.toString(16).padStart(4, "0") + "0000";
}
