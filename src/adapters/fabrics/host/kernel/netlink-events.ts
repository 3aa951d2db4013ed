/** Subscriptions to netlink notifications. The event loop waits on the socket, so nothing polls. */
import { closeSync } from "node:fs";
import { SystemCallError } from "../../../../linux/libc.ts";
import { addressText } from "../../../../linux/network/addresses.ts";
import type { Neighbour } from "./neighbours.ts";
import { findAttribute, netlinkFamily, netlinkType, uint32 } from "../../../../linux/network/netlink.ts";
import type { NetworkCalls } from "../../../../linux/network/network-syscalls.ts";

const addressFamilyNetlink = 16;
const rawNotBlocking = 3 | 0o2_000_000 | 0o4_000;
const neighbours = { family: netlinkFamily.route, groups: 0x4, type: netlinkType.getNeighbour };
/** NFNLGRP_NFTABLES and NFT_MSG_DELTABLE. */
const deletedTables = { family: netlinkFamily.netfilter, groups: 0x40, type: (10 << 8) | 2 };
type Topic = Readonly<Record<"family" | "groups" | "type", number>>;
const optionsOfNetlink = 270;
/** NETLINK_NO_ENOBUFS. An overflow must not end the stream, and every subscriber tolerates a lost message. */
const ignoreOverflow = 5;
const headerBytes = 16;

export type NeighbourMiss = Pick<Neighbour, "link" | "address">;

interface ChunkReader {
  read(): Promise<{ readonly done: true } | { readonly done: false; readonly value: Uint8Array }>;
  cancel(): Promise<void>;
}

/** Reports each RTM_GETNEIGH, with which the kernel asks user space to resolve an address. */
export function watchMisses(libc: NetworkCalls, listener: (miss: NeighbourMiss) => void): NetlinkEvents {
  return new NetlinkEvents(libc, neighbours, (message) => {
    const address = findAttribute(message, headerBytes + 12, 1);
    if (address) listener({ link: message.readInt32LE(headerBytes + 4), address: addressText(address) });
  });
}

/** Reports each deletion of an nftables table whose name contains `name`. */
export function watchDeletedTables(libc: NetworkCalls, name: string, listener: () => void): NetlinkEvents {
  return new NetlinkEvents(libc, deletedTables, (table) => table.includes(name) && listener());
}

export class NetlinkEvents {
  readonly #reader: ChunkReader;
  /** Resolves after `close`. Rejects if reading fails or the listener throws, which ends the subscription. */
  readonly ended: Promise<void>;

  /** Subscribes in this thread's network namespace. */
  constructor(libc: NetworkCalls, topic: Topic, listener: (message: Buffer) => void) {
    const fd = subscribe(libc, topic);
    this.#reader = Bun.file(fd).stream().getReader();
    this.ended = this.#read(fd, topic, listener);
  }

  close(): void {
    this.#reader.cancel().catch(() => {});
  }

  async #read(fd: number, { type }: Topic, listener: (message: Buffer) => void): Promise<void> {
    try {
      for (let next = await this.#reader.read(); !next.done; next = await this.#reader.read())
        for (const message of messagesIn(Buffer.from(next.value)))
          if (message.readUInt16LE(4) === type) listener(message);
    } finally {
      this.close();
      closeSync(fd);
    }
  }
}

function subscribe(libc: NetworkCalls, { family, groups }: Topic): number {
  const { bind, setsockopt, socket } = libc.symbols;
  const what = "cannot subscribe to netlink notifications";
  const fd = socket(addressFamilyNetlink, rawNotBlocking, family);
  if (fd < 0) throw new SystemCallError(what, libc.errno());
  const [address, yes] = [Buffer.alloc(12), uint32(1)];
  address.writeUInt16LE(addressFamilyNetlink, 0);
  address.writeUInt32LE(groups, 8);
  if (
    setsockopt(fd, optionsOfNetlink, ignoreOverflow, yes, yes.length) === 0 &&
    bind(fd, address, address.length) === 0
  )
    return fd;
  const error = new SystemCallError(what, libc.errno());
  closeSync(fd);
  throw error;
}

/** Parses a chunk of the stream, which may contain several messages. */
function* messagesIn(chunk: Buffer): Generator<Buffer, void> {
  for (let at = 0; at + headerBytes <= chunk.length;) {
    const message = chunk.subarray(at, at + Math.max(chunk.readUInt32LE(at), headerBytes));
    yield message;
    at += (message.length + 3) & ~3;
  }
}
