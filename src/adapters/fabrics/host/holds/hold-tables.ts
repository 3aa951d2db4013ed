/**
 * The nftables tables of the holds, as `nft` scripts: one in the fabric and one in the host namespace. The
 * rules are static, and the endpoints are set elements.
 */
import { idleMsMax, scrapePort } from "../../../../model/deployment/sleep.ts";
import { replicaGateway } from "../../../../ports/fabric.ts";
import { addressesOf, type EndpointRecord } from "../endpoints/endpoint-records.ts";
import { uplink, vethIpv4 } from "../fabric-table.ts";
import { machineLink, tableName, vethAddresses } from "../kernel-names.ts";
import { addressHex } from "../../../../linux/network/addresses.ts";
import { forBoth, portBytes, replaceRulesScript } from "../nft-table.ts";
import type { ElementChange } from "../services/managed-elements.ts";
import { halfClosedPolicy } from "../services/service-tables.ts";

/** Packet mark of a client's packet. The mark is set just before the route lookup and cleared right after. */
export const clientMark = 0x1000_0000;

/** Set names, by IP version. */
export const holdSets = {
  /** The addresses of the endpoints that have a hold. Both tables have this set. */
  endpoints: { 4: "hold_endpoints4", 6: "hold_endpoints6" },
  /** Maps an address and `scrapePort` to the same address and the metrics port. */
  scrape: { 4: "hold_scrape4", 6: "hold_scrape6" },
  /** The addresses that clients have used. Each packet of a client resets the element's timeout. */
  used: { 4: "hold_used4", 6: "hold_used6" },
  /** Like `used`, but by address, client and port. The set only names clients, so it may be full. */
  clients: { 4: "hold_clients4", 6: "hold_clients6" },
  /** A byte counter for each address, for the connections that the endpoint has opened. */
  outgoing: { 4: "hold_outgoing4", 6: "hold_outgoing6" },
} as const;

export const usedTimeoutMs = idleMsMax;
export const clientTimeoutMs = 3_600_000;
/** Acknowledgements, keepalives and a pool's test queries fit into a packet of this size. */
const keepaliveBytesMax = 200;

export function holdTableName(key: string): string {
  return `${tableName(key)}-holds`;
}

export function versionOf(address: string): 4 | 6 {
  return address.includes(":") ? 6 : 4;
}

/** Returns the source addresses of the host's direct connections to local replicas, such as probes. */
export function probeSources(key: string): Readonly<Record<4 | 6, string>> {
  return { 4: vethIpv4.machine, 6: vethAddresses(key).machine };
}

/**
 * Returns the source addresses of connections from the host's loopback address to a published port. With the
 * usual masquerading, the fabric could not distinguish these clients from probes.
 */
function loopbackSources(key: string): Readonly<Record<4 | 6, string>> {
  return { 4: vethIpv4.loopback, 6: vethAddresses(key).loopback };
}

function dynamicSet(name: string, type: string, timeoutMs: number): string {
  return `set TABLE ${name} { type ${type}; size 4096; flags dynamic, timeout; timeout ${timeoutMs / 1_000}s; }`;
}

const endpointSets = forBoth((_, v) => `set TABLE ${holdSets.endpoints[v]} { type ipv${v}_addr; }`);

/** Returns alternative scripts for the fabric. The second is for kernels without `ct timeout` objects. */
export function fabricHoldTables(key: string): readonly string[] {
  const table = holdTableName(key);
  const { endpoints, scrape, used, clients, outgoing } = holdSets;
  const [probes, loopback] = [probeSources(key), loopbackSources(key)];
  const toEndpoints = (chain: string): readonly string[] => [
    "ct direction reply accept",
    ...forBoth((ip, v) => `${ip} daddr @${endpoints[v]} ct direction original goto ${chain}${v}`),
  ];
  /** Returns chains that apply a statement to the packets of clients only. */
  const forClients = (chain: string, statement: (ip: string, version: 4 | 6) => string): readonly string[] =>
    forBoth((ip, v) =>
      [
        `chain ${chain}${v} {`,
        `${ip} saddr ${probes[v]} iifname "${uplink}" accept`,
        `meta l4proto tcp ct original proto-dst != ${scrapePort} ${statement(ip, v)} accept`,
        `meta l4proto udp ${statement(ip, v)}`,
        "}",
      ].join("\n"),
    );
  const chains = [
    "chain hold_scrape { type nat hook prerouting priority -102; policy accept;",
    ...forBoth(
      (ip, v) =>
        `meta nfproto ipv${v} meta l4proto tcp dnat ${ip} addr . port to ${ip} daddr . th dport map @${scrape[v]}`,
    ),
    "}",
    ...forClients("hold_mark", () => `meta mark set meta mark or ${clientMark}`),
    "chain hold_mark { type filter hook prerouting priority 290; policy accept;",
    ...toEndpoints("hold_mark"),
    "}",
    // The network policy compares whole marks, and a rejection would inherit the mark.
    "chain hold_unmark { type filter hook forward priority -299; policy accept;",
    `meta mark set meta mark and ${~clientMark >>> 0}`,
    "}",
    // This chain runs after the network policy, so that a refused client does not count.
    ...forClients(
      "hold_count",
      (ip, v) =>
        `update @${used[v]} { ${ip} daddr } update @${clients[v]} { ${ip} daddr . ${ip} saddr . th dport }`,
    ),
    "chain hold_count { type filter hook forward priority 10; policy accept;",
    ...Object.entries({ original: "saddr", reply: "daddr" }).flatMap(([direction, end]) =>
      forBoth(
        (ip, v) =>
          `ct direction ${direction} meta length > ${keepaliveBytesMax} ${ip} ${end} @${endpoints[v]} update @${outgoing[v]} { ${ip} ${end} counter }`,
      ),
    ),
    ...toEndpoints("hold_count"),
    "}",
    // The replica sees loopback clients under the host's address, as it does without a hold.
    "chain hold_loopback { type nat hook postrouting priority 98; policy accept;",
    `ip saddr ${loopback[4]} snat ip to ${replicaGateway.ipv4}`,
    `ip6 saddr ${loopback[6]} snat ip6 to ${probes[6]}`,
    "}",
  ];
  const script = replaceRulesScript(table, chains, [
    ...endpointSets,
    ...forBoth(
      (_, v) => `map TABLE ${scrape[v]} { type ipv${v}_addr . inet_service : ipv${v}_addr . inet_service; }`,
    ),
    ...forBoth((_, v) => dynamicSet(used[v], `ipv${v}_addr`, usedTimeoutMs)),
    ...forBoth((_, v) =>
      dynamicSet(clients[v], `ipv${v}_addr . ipv${v}_addr . inet_service`, clientTimeoutMs),
    ),
    ...forBoth((_, v) => dynamicSet(outgoing[v], `ipv${v}_addr`, clientTimeoutMs)),
  ]);
  // By default, conntrack forgets a half-closed connection after a minute, although a response may follow.
  const timeouts = [
    ...forBoth(
      (ip, v) =>
        `add ct timeout inet ${table} hold_timeout${v} { protocol tcp; l3proto ${ip}; policy = { ${halfClosedPolicy} }; }`,
    ),
    ...forBoth(
      (ip, v) =>
        `insert rule inet ${table} hold_count${v} ct state new meta l4proto tcp ${ip} saddr != ${probes[v]} ct timeout set "hold_timeout${v}"`,
    ),
  ];
  return [`${script}${timeouts.join("\n")}\n`, script];
}

export function machineHoldTable(key: string): string {
  const from = { 4: "127.0.0.0/8", 6: "::1" };
  const chains = [
    "chain hold_loopback { type nat hook postrouting priority 98; policy accept;",
    ...forBoth(
      (ip, v) =>
        `oifname "${machineLink(key)}" ${ip} saddr ${from[v]} ${ip} daddr @${holdSets.endpoints[v]} snat ${ip} to ${loopbackSources(key)[v]}`,
    ),
    "}",
  ];
  return replaceRulesScript(holdTableName(key), chains, endpointSets);
}

/** Returns the set elements for an endpoint that has a hold. */
export function holdElements(record: EndpointRecord): readonly ElementChange[] {
  const metricsPort = record.hold?.metricsPort;
  return addressesOf(record).flatMap((address) => {
    const [version, key] = [versionOf(address), addressHex(address)];
    const endpoint = { set: holdSets.endpoints[version], key, value: "" };
    if (metricsPort === undefined) return [endpoint];
    const set = holdSets.scrape[version];
    return [endpoint, { set, key: key + portBytes(scrapePort), value: key + portBytes(metricsPort) }];
  });
}
