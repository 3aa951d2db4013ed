/** Queries for the use of an endpoint: its clients' last packets and open connections, and its outgoing traffic. */
import { constants } from "node:os";
import { cString, hasErrno } from "../../../../linux/libc.ts";
import { scrapePort, type AwakeReason } from "../../../../model/deployment/sleep.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import { addressesOf, type EndpointRecord } from "../endpoints/endpoint-records.ts";
import { addressBytes, addressHex, addressText } from "../../../../linux/network/addresses.ts";
import {
  getConnection,
  identityOf,
  openStateOf,
  originalPortOf,
  originalSourceOf,
  replicaOf,
  replicaPortOf,
  secondsLeftOf,
} from "../kernel/conntrack.ts";
import {
  attribute,
  findAttribute,
  netlinkFamily,
  type NetlinkSocket,
} from "../../../../linux/network/netlink.ts";
import type { NetfilterAccess } from "../services/managed-table.ts";
import { halfClosedSeconds } from "../services/service-tables.ts";
import {
  clientTimeoutMs,
  holdSets,
  holdTableName,
  probeSources,
  usedTimeoutMs,
  versionOf,
} from "./hold-tables.ts";

const getElement = (10 << 8) | 13;
const deleteElement = (10 << 8) | 14;
const familyInet = Buffer.from([1, 0, 0, 0]);
const headerBytes = 16 + 4;
const elementList = 3;
/** NFTA_SET_ELEM_EXPIRATION: the element's remaining lifetime in milliseconds. */
const expiration = 5;
/** NFTA_SET_ELEM_EXPR, NFTA_EXPR_DATA and NFTA_COUNTER_BYTES. */
const counterBytes = [7, 2, 1];

/** A connection that is silent for longer does not count, because its client may be dead. */
const silenceSecondsMax = 3_600;
/** The default of `nf_conntrack_tcp_timeout_established`, with which every network namespace starts. */
const establishedSeconds = 432_000;
/** The timeouts for a handshake, for unacknowledged data and for retransmissions are at most this long. */
const shortTimeoutSeconds = 300;
/** A conntrack dump yields to the event loop after this long. */
const sliceMs = 4;

/** The clients of all endpoints. Addresses are in hexadecimal, and an open connection has no `usedAt`. */
type Clients = readonly { replica: string; source: string; port: number; usedAt?: number }[];

export interface ClientActivityPorts {
  readonly clock: Clock;
  readonly space: Pick<NetfilterAccess, "openNetlink">;
}

export class ClientActivity {
  readonly #ports: ClientActivityPorts;
  readonly #socket: NetlinkSocket;
  readonly #table: string;
  readonly #probes: readonly string[];
  /** The open connection that the last dump found. While that connection stays open, no dump is needed. */
  readonly #found = new WeakMap<EndpointRecord, readonly Buffer[]>();
  #listed: { readonly clients: Promise<Clients>; at: number; tookMs: number } | undefined;
  #isClosed = false;

  constructor(ports: ClientActivityPorts, { key }: { readonly key: string }) {
    this.#ports = ports;
    this.#socket = ports.space.openNetlink(netlinkFamily.netfilter);
    this.#table = holdTableName(key);
    this.#probes = Object.values(probeSources(key)).map(addressHex);
  }

  /** Returns the time since a client's last packet, or Infinity if there was none within `usedTimeoutMs`. */
  silentMs(record: EndpointRecord): number {
    const times = addressesOf(record).map(
      (address) => usedTimeoutMs - (this.#number("used", address, [expiration]) ?? -Infinity),
    );
    return Math.max(0, Math.min(...times));
  }

  outgoingBytes(record: EndpointRecord): number {
    return addressesOf(record).reduce(
      (sum, one) => sum + (this.#number("outgoing", one, counterBytes) ?? 0),
      0,
    );
  }

  async clients(record: EndpointRecord, withinMs: number): Promise<readonly AwakeReason[]> {
    const { clock } = this.#ports;
    const now = clock.now();
    // A dashboard asks every two seconds. The dumps take 2% of the time, unless the list would be too old.
    if (!this.#listed || now - this.#listed.at >= Math.min(50 * this.#listed.tookMs, withinMs / 4)) {
      // The age counts from the end of a dump, so that all replicas share even a slow one.
      const finish = (): void => void Object.assign(listed, { at: clock.now(), tookMs: clock.now() - now });
      const listed = { clients: this.#listClients().finally(finish), at: Infinity, tookMs: 0 };
      this.#listed = listed;
    }
    const addresses = addressesOf(record).map(addressHex);
    const reasons = (await this.#listed.clients)
      .filter(({ replica, usedAt = Infinity }) => addresses.includes(replica) && now - usedAt < withinMs)
      .map(({ source, port, usedAt }): AwakeReason => ({
        ...(usedAt === undefined
          ? { kind: "connection" }
          : { kind: "client", agoMs: Math.max(0, now - usedAt) }),
        address: addressText(Buffer.from(source, "hex")),
        port,
      }));
    const agoMs = this.silentMs(record);
    if (reasons.length === 0 && agoMs < withinMs) return [{ kind: "client", agoMs }];
    return reasons.sort((a, b) => (a.agoMs ?? -1) - (b.agoMs ?? -1));
  }

  async #listClients(): Promise<Clients> {
    const clients = new Map<string, Clients[number]>();
    const add = (one: Clients[number]): unknown =>
      clients.set(`${one.replica} ${one.source} ${one.port}`, one);
    for (const set of Object.values(holdSets.clients))
      for await (const page of this.#dump("list the clients", getElement, ...this.#set(set)))
        for (const element of page.flatMap(elementsOf)) {
          const key = nested(element, [1, 1]);
          const left = nested(element, [expiration]);
          if (key === undefined || left === undefined) continue;
          const size = (key.length - 4) / 2;
          add({
            replica: key.toString("hex", 0, size),
            source: key.toString("hex", size, 2 * size),
            port: key.readUInt16BE(2 * size),
            usedAt: this.#ports.clock.now() - clientTimeoutMs + Number(left.readBigUInt64BE(0)),
          });
        }
    for await (const page of this.#dump("list the connections", getConnection, Buffer.alloc(4)))
      for (const one of page.filter((connection) => this.#isFromClient(connection)))
        add({ replica: replicaOf(one), source: originalSourceOf(one), port: replicaPortOf(one) ?? 0 });
    return [...clients.values()];
  }

  /** Deletes the time of the last packet to an address. */
  reset(address: string): void {
    const body = this.#element("used", address);
    const what = `delete the last use of ${address}`;
    // Query first, because the kernel takes milliseconds to abort a failed transaction.
    if (this.#socket.query(what, getElement, ...body) === undefined) return;
    try {
      this.#socket.transact(what, [{ type: deleteElement, flags: 0, body }]);
    } catch (error) {
      if (!hasErrno(error, constants.errno.ENOENT)) throw error;
    }
  }

  /** Returns true if a client has an open TCP connection to the endpoint. */
  async isConnected(record: EndpointRecord): Promise<boolean> {
    const what = `find the connections of ${record.owner}`;
    const addresses = addressesOf(record).map(addressHex);
    const counts = (connection: Buffer): boolean =>
      addresses.includes(replicaOf(connection)) && this.#isFromClient(connection);
    const identity = this.#found.get(record);
    const known = identity && this.#socket.query(what, getConnection, ...identity);
    if (known !== undefined && counts(known)) return true;
    this.#found.delete(record);
    for await (const page of this.#dump(what, getConnection, Buffer.alloc(4))) {
      const connection = page.find(counts);
      if (connection === undefined) continue;
      this.#found.set(record, identityOf(connection));
      return true;
    }
    return false;
  }

  #isFromClient(connection: Buffer): boolean {
    return (
      isInUse(connection) &&
      !this.#probes.includes(originalSourceOf(connection)) &&
      originalPortOf(connection) !== scrapePort
    );
  }

  async *#dump(what: string, type: number, ...body: Buffer[]): AsyncGenerator<readonly Buffer[]> {
    const { clock, space } = this.#ports;
    // A dump needs its own socket, because the dump pauses and may end early.
    const socket = space.openNetlink(netlinkFamily.netfilter);
    try {
      let sliceEnd = clock.now() + sliceMs;
      for (const page of socket.pages(what, type, ...body)) {
        yield page;
        if (clock.now() < sliceEnd) continue;
        await pause(clock, 0);
        if (this.#isClosed) throw new Error("the fabric was closed");
        sliceEnd = clock.now() + sliceMs;
      }
    } finally {
      socket.close();
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#socket.close();
  }

  /** Returns the 64-bit attribute at `path` of an address's element. */
  #number(set: "used" | "outgoing", address: string, path: readonly number[]): number | undefined {
    const reply = this.#socket.query(
      `find the use of ${address}`,
      getElement,
      ...this.#element(set, address),
    );
    const value = reply && nested(elementsOf(reply)[0], path);
    return value && Number(value.readBigUInt64BE(0));
  }

  #set(name: string): readonly Buffer[] {
    return [familyInet, attribute(1, cString(this.#table)), attribute(2, cString(name))];
  }

  #element(set: "used" | "outgoing", address: string): readonly Buffer[] {
    return [
      ...this.#set(holdSets[set][versionOf(address)]),
      attribute(elementList, attribute(1, attribute(1, attribute(1, addressBytes(address))))),
    ];
  }
}

function elementsOf(message: Buffer): readonly Buffer[] {
  const list = findAttribute(message, headerBytes, elementList) ?? Buffer.alloc(0);
  const elements: Buffer[] = [];
  for (let at = 0, one; (one = findAttribute(list, at, 1)); at += 4 + one.length) elements.push(one);
  return elements;
}

function nested(outer: Buffer | undefined, path: readonly number[]): Buffer | undefined {
  return path.reduce((inner, type) => inner && findAttribute(inner, 0, type), outer);
}

/**
 * Returns true if the replica may still send on a connection that had a packet within the last hour. Conntrack
 * has no time of the last packet, but each packet resets the entry's timeout.
 *
 * An unanswered SYN does not count here. A held SYN shows in the hold's state, and a client that still waits
 * retransmits any other SYN, which wakes the replica.
 */
function isInUse(connection: Buffer): boolean {
  const state = openStateOf(connection);
  if (state === undefined) return false;
  const left = secondsLeftOf(connection);
  const timeout = state === "half-closed" ? halfClosedSeconds : establishedSeconds;
  return left <= shortTimeoutSeconds || timeout - left < silenceSecondsMax;
}
