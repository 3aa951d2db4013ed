/** Queries for the clients' use of an endpoint: the time of their last packet, and their open connections. */
import { constants } from "node:os";
import { cString, hasErrno } from "../../../../linux/libc.ts";
import { scrapePort } from "../../../../model/deployment/sleep.ts";
import { pause, type Clock } from "../../../../ports/clock.ts";
import { addressesOf, type EndpointRecord } from "../endpoints/endpoint-records.ts";
import { addressBytes } from "../../../../linux/network/addresses.ts";
import {
  getConnection,
  identityOf,
  openStateOf,
  originalPortOf,
  originalSourceOf,
  replicaOf,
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
import { holdSets, holdTableName, probeSources, usedTimeoutMs, versionOf } from "./hold-tables.ts";

const getElement = (10 << 8) | 13;
const deleteElement = (10 << 8) | 14;
const familyInet = Buffer.from([1, 0, 0, 0]);
const headerBytes = 16 + 4;
const elementList = 3;
/** NFTA_SET_ELEM_EXPIRATION: the element's remaining lifetime in milliseconds. */
const expiration = 5;

/** A connection that is silent for longer does not count, because its client may be dead. */
const silenceSecondsMax = 3_600;
/** The default of `nf_conntrack_tcp_timeout_established`, with which every network namespace starts. */
const establishedSeconds = 432_000;
/** The timeouts for a handshake, for unacknowledged data and for retransmissions are at most this long. */
const shortTimeoutSeconds = 300;
/** A conntrack dump yields to the event loop after this long. */
const sliceMs = 4;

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
  #isClosed = false;

  constructor(ports: ClientActivityPorts, { key }: { readonly key: string }) {
    this.#ports = ports;
    this.#socket = ports.space.openNetlink(netlinkFamily.netfilter);
    this.#table = holdTableName(key);
    this.#probes = Object.values(probeSources(key)).map(hexOf);
  }

  /** Returns the time since a client's last packet, or Infinity if there was none within `usedTimeoutMs`. */
  silentMs(record: EndpointRecord): number {
    const times = addressesOf(record).map((address) => {
      const reply = this.#socket.query(
        `find the last use of ${address}`,
        getElement,
        ...this.#element(address),
      );
      const list = reply && findAttribute(reply, headerBytes, elementList);
      const element = list && findAttribute(list, 0, 1);
      const left = element && findAttribute(element, 0, expiration);
      return left === undefined ? Infinity : usedTimeoutMs - Number(left.readBigUInt64BE(0));
    });
    return Math.max(0, Math.min(...times));
  }

  /** Deletes the time of the last packet to an address. */
  reset(address: string): void {
    const body = this.#element(address);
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
    const { clock, space } = this.#ports;
    const what = `find the connections of ${record.owner}`;
    const addresses = addressesOf(record).map(hexOf);
    const counts = (connection: Buffer): boolean =>
      addresses.includes(replicaOf(connection)) &&
      !this.#probes.includes(originalSourceOf(connection)) &&
      originalPortOf(connection) !== scrapePort &&
      isInUse(connection);
    const identity = this.#found.get(record);
    const known = identity && this.#socket.query(what, getConnection, ...identity);
    if (known !== undefined && counts(known)) return true;
    this.#found.delete(record);
    // A dump needs its own socket, because the dump pauses and may end early.
    const socket = space.openNetlink(netlinkFamily.netfilter);
    try {
      let sliceEnd = clock.now() + sliceMs;
      for (const page of socket.pages(what, getConnection, Buffer.alloc(4))) {
        const connection = page.find(counts);
        if (connection !== undefined) {
          this.#found.set(record, identityOf(connection));
          return true;
        }
        if (clock.now() < sliceEnd) continue;
        await pause(clock, 0);
        if (this.#isClosed) throw new Error("the fabric was closed");
        sliceEnd = clock.now() + sliceMs;
      }
      return false;
    } finally {
      socket.close();
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#socket.close();
  }

  #element(address: string): readonly Buffer[] {
    return [
      familyInet,
      attribute(1, cString(this.#table)),
      attribute(2, cString(holdSets.used[versionOf(address)])),
      attribute(elementList, attribute(1, attribute(1, attribute(1, addressBytes(address))))),
    ];
  }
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

function hexOf(address: string): string {
  return addressBytes(address).toString("hex");
}
