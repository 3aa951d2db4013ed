/**
 * A raw netlink socket for routing (rtnetlink(7)) and netfilter. It is faster than the `ip` command: setting
 * up a replica takes a dozen changes of about 50 us each, while spawning `ip` once costs 2 ms.
 *
 * A socket stays in the network namespace in which it was opened. The kernel responds before `send` returns,
 * so all methods are synchronous.
 */
import { constants } from "node:os";
import { cString, SystemCallError } from "../libc.ts";
import type { NetworkCalls } from "./network-syscalls.ts";

const addressFamilyNetlink = 16;
const rawCloseOnExec = 3 | 0o2_000_000;
const dontWait = 0x40;
const optionsOfNetlink = 270;
/**
 * Multicast groups for links, and for addresses, routes and rules of both families (rtnetlink.h, RTMGRP_).
 */
const routingGroups = 0x1 | 0x10 | 0x40 | 0x80 | 0x100 | 0x400 | 0x4_0000;
/** NETLINK_GET_STRICT_CHK */
const strictCheck = 12;
const replyBytesMax = 32 * 1024;
const headerBytes = 16;
const typeError = 2;
const typeDone = 3;
/** Delimiters of an atomic batch. Only nfnetlink supports batches. */
const batchBegin = 16;
const batchEnd = 17;
const nftablesSubsystem = Buffer.from([0, 0, 0, 10]);

/** Netlink families: routing and netfilter. */
export const netlinkFamily = { route: 0, netfilter: 12 } as const;
export const netlinkType = {
  newLink: 16,
  deleteLink: 17,
  getLink: 18,
  newAddress: 20,
  deleteAddress: 21,
  getAddress: 22,
  newRoute: 24,
  deleteRoute: 25,
  getRoute: 26,
  newNeighbour: 28,
  deleteNeighbour: 29,
  getNeighbour: 30,
  newRule: 32,
  deleteRule: 33,
  getRule: 34,
} as const;
const flagRequest = 0x1;
const flagAck = 0x4;
const flagDump = 0x300;
export const netlinkFlag = { replace: 0x100, exclusive: 0x200, create: 0x400, append: 0x800 } as const;

/** Encodes an attribute: length, type and payload, padded to four bytes. */
export function attribute(type: number, ...payload: readonly Uint8Array[]): Buffer {
  const length = payload.reduce((sum, part) => sum + part.length, 4);
  const buffer = withPayload((length + 3) & ~3, 4, payload);
  buffer.writeUInt16LE(length, 0);
  buffer.writeUInt16LE(type, 2);
  return buffer;
}

/** Returns a buffer of `size` bytes that has `parts` from offset `at`, and zeros elsewhere. */
function withPayload(size: number, at: number, parts: readonly Uint8Array[]): Buffer {
  const buffer = Buffer.alloc(size);
  for (const part of parts) {
    buffer.set(part, at);
    at += part.length;
  }
  return buffer;
}

export function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value);
  return bytes;
}

/** Encodes a 16-bit number in network byte order. */
export function netUint16(value: number): Buffer {
  const bytes = Buffer.alloc(2);
  bytes.writeUInt16BE(value);
  return bytes;
}

/** Returns the payload of the first attribute of `type`. The attributes start at offset `from`. */
export function findAttribute(message: Buffer, from: number, type: number): Buffer | undefined {
  let at = from;
  while (at + 4 <= message.length) {
    const length = message.readUInt16LE(at);
    if (length < 4 || at + length > message.length) return undefined;
    // The two highest bits are flags (nested, byte order) and not part of the type.
    if ((message.readUInt16LE(at + 2) & 0x3fff) === type) return message.subarray(at + 4, at + length);
    at += (length + 3) & ~3;
  }
  return undefined;
}

export interface Link {
  readonly index: number;
  readonly mtuBytes: number;
  readonly isUp: boolean;
  /** MAC address in hexadecimal. */
  readonly mac: string | undefined;
}

export interface NetlinkRequest {
  readonly type: number;
  readonly flags: number;
  readonly body: readonly Uint8Array[];
}

/** All sockets share one receive buffer, because many are opened for a single request. */
let replyBuffer: Buffer | undefined;

export class NetlinkSocket {
  readonly #libc: NetworkCalls;
  /** Set to -1 on close, because the kernel reuses descriptor numbers. */
  #fd: number;
  readonly #reply = (replyBuffer ??= Buffer.alloc(replyBytesMax));
  #sequence = 0;

  constructor(libc: NetworkCalls, family: number = netlinkFamily.route) {
    this.#libc = libc;
    this.#fd = libc.symbols.socket(addressFamilyNetlink, rawCloseOnExec, family);
    if (this.#fd < 0) throw new SystemCallError("cannot open a netlink socket", libc.errno());
  }

  /** Enables strict checking. Without it, the kernel ignores the filters in dump requests. */
  enableStrictCheck(): void {
    const yes = uint32(1);
    const { setsockopt } = this.#libc.symbols;
    if (setsockopt(this.#fd, optionsOfNetlink, strictCheck, yes, yes.length) !== 0)
      throw new SystemCallError("cannot enable netlink strict checking", this.#libc.errno());
  }

  /**
   * Subscribes to changes of links, addresses, routes and rules. The socket cannot be used for requests
   * afterwards.
   */
  subscribe(): void {
    const address = Buffer.alloc(12);
    address.writeUInt16LE(addressFamilyNetlink, 0);
    address.writeUInt32LE(routingGroups, 8);
    if (this.#libc.symbols.bind(this.#fd, address, address.length) !== 0)
      throw new SystemCallError("cannot subscribe to netlink notifications", this.#libc.errno());
  }

  /** Drains the notifications, and returns true if any arrived since the last call. */
  drainNotifications(isIgnored?: (message: Buffer) => boolean): boolean {
    let hasNotification = false;
    for (let message = this.#receiveNow(); message !== undefined; message = this.#receiveNow())
      hasNotification ||= isIgnored?.(message) !== true;
    // ENOBUFS means that notifications overflowed the socket buffer.
    return hasNotification || this.#libc.errno() === constants.errno.ENOBUFS;
  }

  /** Sends one change request. `what` names the operation in errors. */
  change(what: string, type: number, flags: number, ...body: readonly Uint8Array[]): void {
    const reply = this.#exchange(what, type, flags | flagAck, body);
    const code = -reply.readInt32LE(headerBytes);
    if (code !== 0) throw new SystemCallError(what, code);
  }

  /** Sends a query. Returns the response with its header, or undefined if the object does not exist. */
  query(what: string, type: number, ...body: readonly Uint8Array[]): Buffer | undefined {
    const reply = this.#exchange(what, type, 0, body);
    // Copy the response, because the next one overwrites the buffer while the caller may still read this one.
    if (reply.readUInt16LE(4) !== typeError) return Buffer.from(reply);
    const code = -reply.readInt32LE(headerBytes);
    if (code === constants.errno.ENOENT || code === constants.errno.ENODEV) return undefined;
    throw new SystemCallError(what, code);
  }

  /** Dumps all objects of a type. Returns one message for each, with its header. */
  list(what: string, type: number, ...body: readonly Uint8Array[]): readonly Buffer[] {
    return [...this.pages(what, type, ...body)].flat();
  }

  /**
   * Like `list`, but yields pages, so that the caller can pause during a long dump. The socket must
   * not be used for anything else until the dump ends.
   */
  *pages(what: string, type: number, ...body: readonly Uint8Array[]): Generator<readonly Buffer[], void> {
    let datagram = Buffer.from(this.#exchange(what, type, flagDump, body));
    for (;;) {
      const page: Buffer[] = [];
      for (let at = 0; at + headerBytes <= datagram.length;) {
        const length = datagram.readUInt32LE(at);
        const message = datagram.subarray(at, at + Math.max(length, headerBytes));
        const kind = message.readUInt16LE(4);
        if (kind === typeError) throw new SystemCallError(what, -message.readInt32LE(headerBytes));
        if (kind === typeDone) {
          yield page;
          return;
        }
        page.push(message);
        at += (message.length + 3) & ~3;
      }
      yield page;
      datagram = Buffer.from(this.#receive(what));
    }
  }

  /** Sends independent change requests. Returns the errno of each one that failed. */
  changeEach(what: string, requests: readonly NetlinkRequest[]): readonly number[] {
    if (requests.length === 0) return [];
    this.#send(what, Buffer.concat(requests.map((request) => this.#message(request))));
    return this.#codes();
  }

  /** Sends nftables changes as one transaction: either all of them apply or none does. */
  transact(what: string, requests: readonly NetlinkRequest[]): void {
    const around = (type: number): Buffer => this.#message({ type, flags: 0, body: [nftablesSubsystem] });
    // Errors are always reported. Only the last request needs an ack, because its success implies that all
    // succeeded.
    const messages = requests.map((request, index) =>
      this.#message(index + 1 < requests.length ? request : { ...request, flags: request.flags | flagAck }),
    );
    this.#send(what, Buffer.concat([around(batchBegin), ...messages, around(batchEnd)]));
    const codes = this.#codes();
    const failure = codes.find((code) => code !== 0);
    if (failure !== undefined) throw new SystemCallError(what, failure);
    if (codes.length === 0) throw new Error(`${what}: no response from the kernel`);
  }

  /** Returns the link called `name`, or undefined if there is none. */
  link(name: string): Link | undefined {
    const body = [Buffer.alloc(16), attribute(3, cString(name))];
    const reply = this.query(`find link ${name}`, netlinkType.getLink, ...body);
    if (reply === undefined) return undefined;
    const mtu = findAttribute(reply, headerBytes + 16, 4);
    return {
      index: reply.readInt32LE(headerBytes + 4),
      mtuBytes: mtu?.readUInt32LE(0) ?? 0,
      isUp: (reply.readUInt32LE(headerBytes + 8) & 1) !== 0,
      mac: findAttribute(reply, headerBytes + 16, 1)?.toString("hex"),
    };
  }

  close(): void {
    if (this.#fd !== -1) this.#libc.symbols.close(this.#fd);
    this.#fd = -1;
  }

  #exchange(what: string, type: number, flags: number, body: readonly Uint8Array[]): Buffer {
    this.#send(what, this.#message({ type, flags, body }));
    return this.#receive(what);
  }

  #message({ type, flags, body }: NetlinkRequest): Buffer {
    const length = body.reduce((sum, part) => sum + part.length, headerBytes);
    const message = withPayload(length, headerBytes, body);
    this.#sequence += 1;
    message.writeUInt32LE(message.length, 0);
    message.writeUInt16LE(type, 4);
    message.writeUInt16LE(flags | flagRequest, 6);
    message.writeUInt32LE(this.#sequence, 8);
    return message;
  }

  #send(what: string, message: Buffer): void {
    if (this.#libc.symbols.send(this.#fd, message, message.length, 0) < 0)
      throw new SystemCallError(what, this.#libc.errno());
  }

  /** Returns the error codes of all pending responses. 0 means success. */
  #codes(): readonly number[] {
    const codes: number[] = [];
    for (let reply = this.#receiveNow(); reply !== undefined; reply = this.#receiveNow())
      codes.push(-reply.readInt32LE(headerBytes));
    return codes;
  }

  /** Receives one datagram, which is valid until the next receive on any socket. */
  #receive(what: string): Buffer {
    const reply = this.#receiveNow();
    if (reply === undefined) throw new SystemCallError(what, this.#libc.errno());
    return reply;
  }

  /** Returns undefined if no response is pending. */
  #receiveNow(): Buffer | undefined {
    const { recv } = this.#libc.symbols;
    const bytes = Number(recv(this.#fd, this.#reply, replyBytesMax, dontWait));
    return bytes < headerBytes + 4 ? undefined : this.#reply.subarray(0, bytes);
  }
}
