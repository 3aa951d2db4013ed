/**
 * Detection of external changes to the tunnel's kernel entries, through netlink notifications. A fleet of a
 * thousand nodes has twelve thousand entries on each node, too many to dump every few seconds.
 */
import { constants } from "node:os";
import { SystemCallError } from "../../../../linux/libc.ts";
import type { Clock } from "../../../../ports/clock.ts";
import { findAttribute } from "../../../../linux/network/netlink.ts";
import { openNetworkCalls } from "../../../../linux/network/network-syscalls.ts";

const addressFamilyNetlink = 16;
const rawNotBlocking = 3 | 0o2_000_000 | 0o4_000;
const headerBytes = 16;
/**
 * Multicast groups for links and neighbours, and for addresses, routes and rules of both families
 * (rtnetlink.h).
 */
const groups = 0x1 | 0x4 | 0x10 | 0x40 | 0x80 | 0x100 | 0x400 | 0x4_0000;
/**
 * Interval of the full resync. When `ignoring` discards the notifications of the agent's own changes, it may
 * also discard one for an external change. The resync catches such changes.
 */
const resyncIntervalMs = 120_000;
const newRoute = 24;
const deleteRoute = 25;
const newRule = 32;

export class TableWatch {
  readonly #clock: Clock;
  readonly #libc = openNetworkCalls();
  /** Set to -1 on close, because the kernel reuses descriptor numbers. */
  #socket: number;
  readonly #message = Buffer.alloc(32 * 1024);
  readonly #links = new Set<number>();
  #isTouched = true;
  #comparedAt = -Infinity;

  /** `within` runs a function in the namespace to watch. */
  constructor(clock: Clock, within: <T>(open: () => T) => T) {
    this.#clock = clock;
    this.#socket = within(() => this.#open());
  }

  /** Watches a link. Notifications about other links are ignored. */
  addLink(index: number): void {
    this.#links.add(index);
  }

  /** Runs `change` and discards the notifications that it causes. */
  ignoring<T>(change: () => T): T {
    this.#isTouched = this.#drain() || this.#isTouched;
    try {
      return change();
    } finally {
      this.#drain();
    }
  }

  /** Returns true if anything changed, or may have changed, since `settle` was called. */
  isTouched(): boolean {
    this.#isTouched = this.#drain() || this.#isTouched;
    return this.#isTouched || this.#clock.now() - this.#comparedAt > resyncIntervalMs;
  }

  /** Records that a full comparison has completed. */
  settle(): void {
    this.#isTouched = false;
    this.#comparedAt = this.#clock.now();
  }

  close(): void {
    if (this.#socket === -1) return;
    this.#libc.symbols.close(this.#socket);
    this.#socket = -1;
    this.#libc.close();
  }

  #open(): number {
    const socket = this.#libc.symbols.socket(addressFamilyNetlink, rawNotBlocking, 0);
    const address = Buffer.alloc(12);
    address.writeUInt16LE(addressFamilyNetlink, 0);
    address.writeUInt32LE(groups, 8);
    if (socket < 0 || this.#libc.symbols.bind(socket, address, address.length) !== 0)
      throw new SystemCallError("cannot subscribe to netlink notifications", this.#libc.errno());
    return socket;
  }

  #drain(): boolean {
    if (this.#socket === -1) return false;
    let isTouched = false;
    for (;;) {
      const bytes = Number(this.#libc.symbols.recv(this.#socket, this.#message, this.#message.length, 0));
      if (bytes >= 0) isTouched ||= this.#isRelevant(this.#message.subarray(0, bytes));
      // The socket buffer overflowed, so assume a change and keep reading.
      else if (this.#libc.errno() === constants.errno.ENOBUFS) isTouched = true;
      else return isTouched;
    }
  }

  #isRelevant(message: Buffer): boolean {
    const type = message.readUInt16LE(4);
    if (type >= newRule) return true;
    const isRoute = type === newRoute || type === deleteRoute;
    const link = isRoute
      ? findAttribute(message, headerBytes + 12, 4)?.readInt32LE(0)
      : message.readInt32LE(headerBytes + 4);
    return link !== undefined && this.#links.has(link);
  }
}
