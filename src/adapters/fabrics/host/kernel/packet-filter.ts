/**
 * nftables queries and conntrack deletions through nfnetlink. Each takes a few dozen microseconds and avoids
 * spawning `nft`.
 */
import { constants } from "node:os";
import { cString, hasErrno } from "../../../../linux/libc.ts";
import { openNetworkCalls, type NetworkCalls } from "../../../../linux/network/network-syscalls.ts";
import type { BlockingChain } from "../../../../model/network/network-views.ts";
import type { HostPort } from "../../../../model/network/host-port.ts";
import { addressBytes, addressHex } from "../../../../linux/network/addresses.ts";
import { isPrivateClient, type AccessTable } from "../access/access-rules.ts";
import { isForwarding, blockingChains } from "./forward-chains.ts";
import {
  NetlinkSocket,
  attribute,
  findAttribute,
  netUint16,
  netlinkFamily,
  uint32,
} from "../../../../linux/network/netlink.ts";
import {
  originalDestinationOf,
  originalPortOf,
  originalSourceOf,
  deleteConnection,
  deleteRequest,
  getConnection,
  isUdp,
  replicaOf,
} from "./conntrack.ts";
import { interfacePrefix, tablePrefix } from "../kernel-names.ts";

const tables = 10;
const getTable = (tables << 8) | 1;
const getChain = (tables << 8) | 4;
const getRule = (tables << 8) | 7;
const getGeneration = (tables << 8) | 16;
const getElement = (tables << 8) | 13;
const tupleOfOriginal = 1;
const tupleOfReply = 2;
const connectionStatus = 3;
/** IPS_DST_NAT, which is set on all connections through a published port. */
const destinationTranslated = 0x20;
const familyInet = 1;
const familyUnspecified = 0;
const familyV4 = 2;
const familyV6 = 10;
const headerBytes = 16 + 4;
const protocolNumbers = { tcp: 6, udp: 17 } as const;
/** CTA_FILTER. The kernel reads it only if the nested flag is set. */
const nestedFilter = 25 | 0x8000;
const filterOfOriginal = 1;
const filterOfReply = 2;
/** Flags that select the tuple fields to match. */
const matchSource = 1 << 0;
const matchProtocol = 1 << 3;
const matchDestinationPort = 1 << 5;

export class PacketFilter {
  readonly #socket: NetlinkSocket;
  /** Cached result of `stoppingChains`, with the ruleset generation for which it is valid. */
  #stopping: { readonly generation: string; readonly chains: readonly BlockingChain[] } | undefined;

  constructor(libc: NetworkCalls) {
    this.#socket = new NetlinkSocket(libc, netlinkFamily.netfilter);
  }

  /** Returns the names of all tables in the `inet` family. */
  tables(): readonly string[] {
    return this.#socket
      .list("list nftables tables", getTable, family(familyInet))
      .map((message) => nameIn(message, 1));
  }

  /**
   * Returns the chains of other software that block forwarded replica traffic. `interfaces` is the name
   * prefix of replica interfaces.
   */
  stoppingChains(interfaces: string): readonly BlockingChain[] {
    const response = this.#socket.query(
      "get the nftables generation",
      getGeneration,
      family(familyUnspecified),
    );
    const generation = response?.subarray(headerBytes).toString("hex") ?? "";
    if (this.#stopping?.generation === generation) return this.#stopping.chains;
    const chains = this.#socket
      .list("list nftables chains", getChain, family(familyUnspecified))
      .filter((chain) => isForwarding(chain) && !nameIn(chain, 1).startsWith(tablePrefix));
    const tablesOf = new Map(chains.map((chain) => [`${chain.readUInt8(16)} ${nameIn(chain, 1)}`, chain]));
    const rules = [...tablesOf.values()].flatMap((chain) => {
      const name = attribute(1, cString(nameIn(chain, 1)));
      return this.#socket.list("list nftables rules", getRule, family(chain.readUInt8(16)), name);
    });
    this.#stopping = { generation, chains: blockingChains(chains, rules, interfaces) };
    return this.#stopping.chains;
  }

  hasRules(table: string): boolean {
    const name = attribute(1, cString(table));
    return this.#socket.list(`list the rules of ${table}`, getRule, family(familyInet), name).length > 0;
  }

  hasTable(table: string): boolean {
    const name = attribute(1, cString(table));
    return this.#socket.query(`find table ${table}`, getTable, family(familyInet), name) !== undefined;
  }

  /**
   * Returns true if a map in another fleet's table has an entry for this port. The key starts with the
   * address if one is given, otherwise with the protocol.
   */
  publishes(table: string, map: string, { port, protocol, address }: HostPort): boolean {
    const first =
      address === undefined ? Buffer.from([protocolNumbers[protocol], 0, 0, 0]) : addressBytes(address);
    const key = Buffer.concat([first, Buffer.alloc(4)]);
    key.writeUInt16BE(port, first.length);
    const element = attribute(1, attribute(1, attribute(1, key)));
    const names = [attribute(1, cString(table)), attribute(2, cString(map))];
    const what = `find port ${port} in table ${table}`;
    return (
      this.#socket.query(what, getElement, family(familyInet), ...names, attribute(3, element)) !== undefined
    );
  }

  /**
   * Deletes the conntrack entries of connections to these addresses of replicas. Later packets follow the current
   * rules or are rejected. Where the kernel cannot delete by address, one dump finds the entries with DNAT.
   */
  deleteReplicaConntrack(addresses: readonly string[]): void {
    // The kernel's filter inverts the comparison of IPv6 addresses (ctnetlink_filter_match_tuple, observed in
    // 6.18), so IPv6 always needs the dump.
    const isIpv4Done = addresses.every((one) => one.includes(":") || this.#deleteByFilter(one));
    const version = family(isIpv4Done ? familyV6 : familyUnspecified);
    const replicas = new Set(addresses.map((address) => addressHex(address)));
    const translated = attribute(connectionStatus, Buffer.from([0, 0, 0, destinationTranslated]));
    for (const message of this.#socket.list("list conntrack entries", getConnection, version, translated))
      if (replicas.has(replicaOf(message))) this.#delete("delete a conntrack entry of a replica", message);
  }

  /** Returns false before Linux 6.11, where a delete request removes one entry or all of them. */
  #deleteByFilter(ipv4: string): boolean {
    const source = attribute(tupleOfReply, attribute(1, attribute(1, addressBytes(ipv4))));
    const filter = attribute(nestedFilter, attribute(filterOfReply, uint32(matchSource)));
    const what = "delete conntrack entries of a replica";
    try {
      this.#socket.change(what, deleteConnection, 0, family(familyV4), source, filter);
      return true;
    } catch (error) {
      if (hasErrno(error, constants.errno.EINVAL)) return false;
      throw error;
    }
  }

  /**
   * Deletes the conntrack entries of flows to a local port, so that their next packets follow the current rules.
   * Forwarded flows to the same port on other hosts are kept, because deleting their entries would break their
   * NAT. So are the TCP connections of private clients, for which `table` has the machines' addresses.
   */
  deletePortConntrack({ port, protocol }: HostPort, own: ReadonlySet<string>, table: AccessTable): void {
    const isForUdp = protocol === "udp";
    const isKept = (source: string): boolean => own.has(source) || isPrivateClient(source, table);
    const number = attribute(1, Buffer.from([protocolNumbers[protocol]]));
    const wanted = attribute(tupleOfOriginal, attribute(2, number, attribute(3, netUint16(port))));
    const filter = attribute(
      nestedFilter,
      attribute(filterOfOriginal, uint32(matchProtocol | matchDestinationPort)),
    );
    for (const version of [familyV4, familyV6]) {
      const what = `list conntrack entries for port ${port}/${protocol}`;
      const found = this.#socket.list(what, getConnection, family(version), wanted, filter);
      // Older kernels ignore dump filters and return all entries.
      for (const entry of found.filter((one) => originalPortOf(one) === port && isUdp(one) === isForUdp))
        if (own.has(originalDestinationOf(entry)) && (isForUdp || !isKept(originalSourceOf(entry))))
          this.#delete(`delete conntrack entries for port ${port}/${protocol}`, entry);
    }
  }

  /** Deletes a conntrack entry. `connection` is its message from a dump. */
  #delete(what: string, connection: Buffer): void {
    const { type, flags, body } = deleteRequest(connection);
    try {
      this.#socket.change(what, type, flags, ...body);
    } catch (error) {
      // The entry has expired in the meantime.
      if (!hasErrno(error, constants.errno.ENOENT)) throw error;
    }
  }

  close(): void {
    this.#socket.close();
  }
}

function nameIn(message: Buffer, attributeType: number): string {
  return findAttribute(message, headerBytes, attributeType)?.toString("latin1").replace(/\0$/, "") ?? "";
}

function family(number: number): Buffer {
  return Buffer.from([number, 0, 0, 0]);
}

/** Returns the firewall chains that block replica traffic, such as `ip filter FORWARD`. Requires root. */
export function blockingFirewallChains(): readonly string[] {
  const libc = openNetworkCalls();
  const filter = new PacketFilter(libc);
  try {
    return filter.stoppingChains(interfacePrefix).map(({ chain }) => chain);
  } finally {
    filter.close();
    libc.close();
  }
}
