/**
 * Sends the blocks of a file that differ from the receiver's copy, during a volume copy. The sender detects
 * differences by keeping a hash of each block that it has sent.
 */
import { createCipheriv, randomBytes } from "node:crypto";
import { readSync } from "node:fs";
import type { FileCalls, Status } from "./file-calls.ts";
import { dataBytesMax, type RecordSink } from "./records.ts";

const blockBytesMin = 16 * 1024;
/**
 * Limits the memory for block hashes: later files get twice the block size whenever the data would exceed
 * this many blocks. The hashes take 32 MiB for 64 GiB of data, and 16 MiB more each time the data doubles.
 */
const blocksMax = 4 * 1024 * 1024;
const pageBlocks = 256;

/** The sender's record of the receiver's copy of one file. */
export interface SentBlocks {
  readonly blockBytes: number;
  size: number;
  /**
   * Block hashes, in pages of `pageBlocks` by page number, so that the holes of a sparse file take no memory.
   * A zero or missing hash means a hole.
   */
  readonly pages: Map<number, number[]>;
}

export class BlockSender {
  readonly #calls: FileCalls;
  readonly #out: RecordSink;
  readonly #buffer = Buffer.alloc(dataBytesMax);
  readonly #key = randomBytes(16);
  readonly #nonce = randomBytes(12);
  /** Total size of the files that have block hashes. */
  #hashedBytes = 0;
  readBytes = 0;

  constructor(ports: { readonly calls: FileCalls; readonly out: RecordSink }) {
    this.#calls = ports.calls;
    this.#out = ports.out;
  }

  /** Returns the `SentBlocks` for a file that the receiver has just created. */
  ofNewFile({ allocatedBytes }: Status): SentBlocks {
    return { blockBytes: this.#blockBytesFor(allocatedBytes), size: 0, pages: new Map() };
  }

  /**
   * Sends the changes of the file `fd`, whose copy the receiver has already opened. `before` describes the
   * receiver's copy. Returns the updated description, or undefined for a file that is always sent whole: a
   * reflink, or a file that is too small to track.
   */
  send(fd: number, status: Status, before: SentBlocks | undefined): SentBlocks | undefined {
    const hasHashes = before !== undefined && before.size > 0;
    if (!hasHashes && status.size > blockBytesMin && this.#out.reflink?.(fd, status.allocatedBytes) === true)
      return undefined;
    const sent = before ?? this.ofNewFile(status);
    const [{ size }, { blockBytes }] = [status, sent];
    if (before === undefined || size < sent.size) {
      // Truncate to a block boundary, so that no hash describes a partly removed block.
      sent.size = Math.floor(Math.min(size, sent.size) / blockBytes) * blockBytes;
      this.#out.put({ op: "resize", size: sent.size });
      takeHashes(sent, sent.size, Infinity);
    }
    if (size !== sent.size) this.#out.put({ op: "resize", size });
    sent.size = size;
    for (let at = 0; at < size;) {
      const data = this.#calls.dataFrom(fd, at);
      const isHole = data === undefined || data.start >= size;
      const start = isHole ? Infinity : Math.floor(data.start / blockBytes) * blockBytes;
      for (const gone of takeHashes(sent, at, start))
        this.#out.put({ op: "hole", at: gone, length: Math.min(blockBytes, size - gone) });
      if (isHole) break;
      const end = Math.min(size, Math.ceil(data.end / blockBytes) * blockBytes);
      for (at = start; at < end; at += dataBytesMax)
        this.#sendPiece(fd, sent, at, Math.min(dataBytesMax, end - at));
      at = end;
    }
    return size > blockBytesMin ? sent : undefined;
  }

  #sendPiece(fd: number, sent: SentBlocks, at: number, length: number): void {
    const piece = this.#buffer.subarray(0, length);
    let filled = 0;
    while (filled < length) {
      const count = readSync(fd, piece, filled, length - filled, at + filled);
      if (count === 0) break;
      filled += count;
    }
    this.readBytes += filled;
    // Pad with zeros if the file has shrunk during the read. The next copy pass corrects the content.
    piece.fill(0, filled);
    if (sent.size <= blockBytesMin) return this.#out.put({ op: "write", at }, piece);
    let from = 0;
    const sendUpTo = (to: number): void => {
      if (to > from) this.#out.put({ op: "write", at: at + from }, piece.subarray(from, to));
    };
    for (let start = 0; start < length; start += sent.blockBytes) {
      const hash = this.#hashOf(piece.subarray(start, start + sent.blockBytes));
      if (exchangeHash(sent, at + start, hash) !== hash) continue;
      sendUpTo(start);
      from = start + sent.blockBytes;
    }
    sendUpTo(length);
  }

  /**
   * Returns 53 bits of GMAC, never 0. A keyed hash is needed because untrusted users control a database's
   * content and could craft collisions for a plain fast hash; SHA-256 is three times slower. The key and
   * hashes never leave this process, so reusing the nonce is safe.
   */
  #hashOf(block: Uint8Array): number {
    const mac = createCipheriv("aes-128-gcm", this.#key, this.#nonce).setAAD(block);
    mac.final();
    return Number(mac.getAuthTag().readBigUInt64LE() >> 11n) + 1;
  }

  #blockBytesFor(fileBytes: number): number {
    if (fileBytes > blockBytesMin) this.#hashedBytes += fileBytes;
    let bytes = blockBytesMin;
    while (bytes < dataBytesMax && bytes * blocksMax < this.#hashedBytes) bytes *= 2;
    return bytes;
  }
}

/** Stores a block's hash and returns the previous one. */
function exchangeHash({ blockBytes, pages }: SentBlocks, at: number, hash: number): number {
  const [number, place] = [Math.floor(at / blockBytes / pageBlocks), (at / blockBytes) % pageBlocks];
  const page = pages.get(number) ?? [];
  pages.set(number, page);
  while (page.length < place) page.push(0);
  const before = page[place] ?? 0;
  page[place] = hash;
  return before;
}

/**
 * Clears the hashes of the blocks that start between `from` and `to`, and returns the offsets of the blocks
 * that had a hash.
 */
function takeHashes({ blockBytes, pages }: SentBlocks, from: number, to: number): readonly number[] {
  const pageBytes = blockBytes * pageBlocks;
  const first = Math.floor(from / pageBytes);
  const count = Math.ceil(to / pageBytes) - first;
  const numbers =
    count < pages.size ? Array.from({ length: count }, (_, index) => first + index) : pages.keys();
  const taken: number[] = [];
  for (const number of numbers) {
    const page = pages.get(number) ?? [];
    for (const [place, hash] of page.entries()) {
      const at = number * pageBytes + place * blockBytes;
      if (hash === 0 || at < from || at >= to) continue;
      page[place] = 0;
      taken.push(at);
    }
  }
  return taken;
}
