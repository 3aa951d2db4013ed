/**
 * The comparison of two images, in blocks of 64 KiB. Both formats go between nodes, and all numbers are
 * big-endian 32-bit block indexes.
 *
 * - Digests: the start and the end of a range, then the index and SHA-256 of each block that is not all zeros.
 *   The last range is unbounded, so the two files may differ in length.
 * - Patch: the index and content of each block.
 *
 * A verification uses the same digests with pages in place of blocks.
 * The block with an image's stamp counts as zeros, and is never patched.
 */
import type { FileHandle } from "node:fs/promises";
import { constants } from "node:os";
import { openLibc } from "../../../../linux/libc.ts";
import {
  blockBytes,
  comparisonBytesMax,
  pageBytes,
  type SecondaryDisks,
} from "../../../../ports/replicated-disks.ts";
import { alignedBuffer } from "./image-file.ts";

const indexBytes = 4;
const headerBytes = 2 * indexBytes;
const digestEntryBytes = indexBytes + 32;
const patchEntryBytes = indexBytes + blockBytes;
const patchEntriesMax = Math.floor(comparisonBytesMax / patchEntryBytes);
const unbounded = 0xff_ff_ff_ff;
/** The event loop runs between two reads. */
const bytesPerRead = 2 ** 20;
/** Keeps a call on a slow disk shorter than an RPC's timeout. */
const bytesPerCall = 32 * 2 ** 20;
const zeros = Buffer.alloc(blockBytes);
const SEEK_DATA = 3;
const POSIX_FADV_RANDOM = 1;

const libc = openLibc({
  lseek: { args: ["i32", "i64", "i32"], returns: "i64" },
  posix_fadvise: { args: ["i32", "i64", "i64", "i32"], returns: "i32" },
});

type Block = readonly [index: number, content: Buffer];

export interface OpenImage {
  readonly file: FileHandle;
  readonly stampOffset: number;
}

export async function readDigests(
  image: OpenImage,
  offset: number,
  unitBytes: number = blockBytes,
): ReturnType<SecondaryDisks["digests"]> {
  const start = offset / unitBytes;
  if (!Number.isInteger(start) || start < 0 || start >= unbounded)
    throw new Error(`${offset} is not the offset of a block`);
  const entries: Uint8Array[] = [];
  let end = unbounded;
  let count = 0;
  for await (const [index, content] of dataBlocks(image, { start, end: unbounded, unitBytes })) {
    if (count++ === bytesPerCall / unitBytes) {
      end = index;
      break;
    }
    if (!isZeros(content)) entries.push(encodeIndex(index), digestOf(content));
  }
  const digests = Buffer.concat([encodeIndex(start), encodeIndex(end), ...entries]);
  return end === unbounded ? { digests } : { digests, next: end * unitBytes };
}

export async function* readPatches(image: OpenImage, digests: Uint8Array): AsyncIterable<Uint8Array> {
  const entries: Uint8Array[] = [];
  for await (const [index, content] of differingBlocks(image, Buffer.from(digests), blockBytes))
    if (entries.push(Buffer.concat([encodeIndex(index), content])) === patchEntriesMax)
      yield Buffer.concat(entries.splice(0));
  if (entries.length > 0) yield Buffer.concat(entries);
}

export async function readMismatches(image: OpenImage, digests: Uint8Array): Promise<Map<number, string>> {
  const found = new Map<number, string>();
  for await (const [index, content, theirs] of differingBlocks(image, Buffer.from(digests), pageBytes))
    found.set(index * pageBytes, `${digestOf(content).toHex()} ${theirs?.toHex()}`);
  return found;
}

/** Returns the patch that undoes `patch`. */
export async function inverseOf(image: OpenImage, patch: Uint8Array): Promise<Uint8Array> {
  const entries: Uint8Array[] = [];
  for (const index of (await parsePatch(image, patch)).keys()) {
    const { buffer, bytesRead } = await image.file.read(
      alignedBuffer(blockBytes),
      0,
      blockBytes,
      index * blockBytes,
    );
    if (bytesRead !== blockBytes) throw new Error(`block ${index} was read only in part`);
    entries.push(encodeIndex(index), buffer);
  }
  return Buffer.concat(entries);
}

/** Writes nothing unless the whole patch is valid. */
export async function applyPatch(image: OpenImage, patch: Uint8Array): Promise<void> {
  const buffer = alignedBuffer(blockBytes);
  for (const [index, content] of await parsePatch(image, patch)) {
    content.copy(buffer);
    const { bytesWritten } = await image.file.write(buffer, 0, blockBytes, index * blockBytes);
    if (bytesWritten !== blockBytes) throw new Error(`block ${index} was written only in part`);
  }
}

/** Returns the content of each block by its index. */
export function blocksOfPatch(patch: Uint8Array, end = unbounded): Map<number, Buffer> {
  return parseEntries("patch", Buffer.from(patch), patchEntryBytes, 0, end);
}

async function parsePatch({ file, stampOffset }: OpenImage, patch: Uint8Array): Promise<Map<number, Buffer>> {
  const end = Math.floor((await file.stat()).size / blockBytes);
  const blocks = blocksOfPatch(patch, end);
  blocks.delete(stampOffset / blockBytes);
  return blocks;
}

async function* differingBlocks(
  image: OpenImage,
  digests: Buffer,
  unitBytes: number,
): AsyncIterable<readonly [...Block, theirs: Buffer | undefined]> {
  if (digests.length < headerBytes) throw new Error("the peer's list of digests has no range");
  const [start, end] = [digests.readUInt32BE(0), digests.readUInt32BE(indexBytes)];
  if (start >= end) throw new Error("the peer's list of digests has an empty range");
  const theirs = parseEntries("list of digests", digests.subarray(headerBytes), digestEntryBytes, start, end);
  for await (const [index, content] of dataBlocks(image, { start, end, unitBytes })) {
    const digest = theirs.get(index);
    theirs.delete(index);
    if (!(digest?.equals(digestOf(content)) ?? isZeros(content))) yield [index, content, digest];
  }
  // The remaining blocks are holes here.
  for (const [index, digest] of theirs) yield [index, zeros.subarray(0, unitBytes), digest];
}

function parseEntries(
  what: string,
  bytes: Buffer,
  entryBytes: number,
  start: number,
  end: number,
): Map<number, Buffer> {
  if (bytes.length > comparisonBytesMax || bytes.length % entryBytes !== 0)
    throw new Error(`the peer's ${what} has an invalid length`);
  const entries = new Map<number, Buffer>();
  for (let at = 0; at < bytes.length; at += entryBytes) {
    const index = bytes.readUInt32BE(at);
    if (index < start || index >= end)
      throw new Error(`block ${index} in the peer's ${what} is out of range`);
    entries.set(index, bytes.subarray(at + indexBytes, at + entryBytes));
  }
  return entries;
}

/** Yields at least the blocks that are not holes. A content is valid until the next block is requested. */
async function* dataBlocks(
  { file, stampOffset }: OpenImage,
  { start, end, unitBytes }: { readonly start: number; readonly end: number; readonly unitBytes: number },
): AsyncIterable<Block> {
  const last = Math.min(end, Math.ceil((await file.stat()).size / unitBytes));
  const buffer = alignedBuffer(bytesPerRead);
  // Cached pages of reserved space count as data. Without O_DIRECT, readahead would thus lead through the whole image.
  libc.symbols.posix_fadvise(file.fd, 0n, 0n, POSIX_FADV_RANDOM);
  for (let index = nextData(file, start, unitBytes); index < last; index = nextData(file, index, unitBytes)) {
    const length = Math.min(bytesPerRead, (last - index) * unitBytes);
    const { bytesRead } = await file.read(buffer, 0, length, index * unitBytes);
    if (bytesRead !== length) throw new Error(`the blocks from ${index} on were read only in part`);
    for (let at = 0; at < length; at += unitBytes, index++)
      if (index * unitBytes !== stampOffset) yield [index, buffer.subarray(at, at + unitBytes)];
  }
}

/** Only ENXIO means that the rest is a hole. After any other error, the block is read. */
function nextData(file: FileHandle, index: number, unitBytes: number): number {
  const offset = Number(libc.symbols.lseek(file.fd, BigInt(index * unitBytes), SEEK_DATA));
  if (offset >= 0) return Math.floor(offset / unitBytes);
  return libc.errno() === constants.errno.ENXIO ? unbounded : index;
}

export function isZeros(content: Buffer): boolean {
  return content.compare(zeros, 0, content.length) === 0;
}

function digestOf(content: Buffer): Buffer {
  return Bun.CryptoHasher.hash("sha256", content);
}

function encodeIndex(index: number): Buffer {
  const bytes = Buffer.alloc(indexBytes);
  bytes.writeUInt32BE(index);
  return bytes;
}
