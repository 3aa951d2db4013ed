/**
 * A subscription to neighbour misses: the RTM_GETNEIGH messages with which the kernel asks user space to resolve
 * an address. The event loop waits on the socket, so nothing polls.
 */
import { closeSync } from "node:fs";
import { SystemCallError } from "../../../../linux/libc.ts";
import { addressText } from "../../../../linux/network/addresses.ts";
import type { Neighbour } from "./neighbours.ts";
import { findAttribute, netlinkType, uint32 } from "../../../../linux/network/netlink.ts";
import type { NetworkCalls } from "../../../../linux/network/network-syscalls.ts";

const addressFamilyNetlink = 16;
const rawNotBlocking = 3 | 0o2_000_000 | 0o4_000;
const neighbourGroup = 0x4;
const optionsOfNetlink = 270;
/** NETLINK_NO_ENOBUFS. An overflow must not end the stream, and the kernel repeats a lost miss anyway. */
const ignoreOverflow = 5;
const headerBytes = 16;
const attributesAt = headerBytes + 12;

export type NeighbourMiss = Pick<Neighbour, "link" | "address">;

interface ChunkReader {
  read(): Promise<{ readonly done: true } | { readonly done: false; readonly value: Uint8Array }>;
  cancel(): Promise<void>;
}

export class NeighbourMisses {
  readonly #reader: ChunkReader;
  /** Resolves after `close`. Rejects if reading fails or the listener throws, which ends the subscription. */
  readonly ended: Promise<void>;

  /** Subscribes in the network namespace in which `within` runs a function. */
  constructor(libc: NetworkCalls, within: <T>(open: () => T) => T, listener: (miss: NeighbourMiss) => void) {
    const fd = within(() => subscribe(libc));
    this.#reader = Bun.file(fd).stream().getReader();
    this.ended = this.#read(fd, listener);
  }

  close(): void {
    this.#reader.cancel().catch(() => {});
  }

  async #read(fd: number, listener: (miss: NeighbourMiss) => void): Promise<void> {
    try {
      for (let next = await this.#reader.read(); !next.done; next = await this.#reader.read())
        for (const miss of missesIn(Buffer.from(next.value))) listener(miss);
    } finally {
      this.close();
      closeSync(fd);
    }
  }
}

function subscribe(libc: NetworkCalls): number {
  const { bind, setsockopt, socket } = libc.symbols;
  const what = "cannot subscribe to neighbour notifications";
  const fd = socket(addressFamilyNetlink, rawNotBlocking, 0);
  if (fd < 0) throw new SystemCallError(what, libc.errno());
  const [address, yes] = [Buffer.alloc(12), uint32(1)];
  address.writeUInt16LE(addressFamilyNetlink, 0);
  address.writeUInt32LE(neighbourGroup, 8);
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
function* missesIn(chunk: Buffer): Generator<NeighbourMiss, void> {
  for (let at = 0; at + attributesAt <= chunk.length;) {
    const message = chunk.subarray(at, at + Math.max(chunk.readUInt32LE(at), attributesAt));
    const address = findAttribute(message, attributesAt, 1);
    if (message.readUInt16LE(4) === netlinkType.getNeighbour && address !== undefined)
      yield { link: message.readInt32LE(headerBytes + 4), address: addressText(address) };
    at += (message.length + 3) & ~3;
  }
}
