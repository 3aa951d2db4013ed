/** A copy's image file: its reserved space, and how the agent and QEMU open it. */
import { ptr } from "bun:ffi";
import { constants } from "node:fs";
import { type FileHandle, open, stat, truncate } from "node:fs/promises";
import { isErrno } from "../../../../linux/files.ts";
import { KeyedMutex } from "../../../../model/keyed-mutex.ts";
import { freeBytesAt } from "../requirements.ts";
import { runTool } from "../tools.ts";

export const imageName = "copy.img";

const mebibyte = 2 ** 20;
const growthFactor = 16;
/** A file on ext4 must be shorter than 16 TiB. */
const spareSpanBytesMax = 8 * 2 ** 40;
/** Concurrent reservations would count the same free space. */
const reservations = new KeyedMutex();

/** Switches for tests. */
export interface CacheMode {
  /** Writes go through the page cache, so that a lab's power cut loses those that were not flushed. */
  readonly isBuffered?: boolean;
  /** Loses acknowledged writes at a power cut, which a test must detect. */
  readonly dropsFlushes?: boolean;
}

/**
 * Returns the length of the sparse file and of its block device. A device cannot grow while it is in use, so
 * it is longer than the file system. A larger copy never has a shorter span.
 */
export function spanOf(sizeBytes: number): number {
  const size = Math.ceil(sizeBytes / mebibyte) * mebibyte;
  return Math.max(size, Math.min(size * growthFactor, spareSpanBytesMax));
}

/** Allocates the first `sizeBytes` of an existing file, and extends the file to its span. */
export function reserveImage(image: string, sizeBytes: number): Promise<void> {
  return reservations.run("disk", () => allocate(image, sizeBytes));
}

async function allocate(image: string, sizeBytes: number): Promise<void> {
  if (!Number.isSafeInteger(sizeBytes) || sizeBytes <= 0) throw new Error(`${sizeBytes} is not a valid size`);
  const { size, blocks } = await stat(image);
  const neededBytes = sizeBytes - blocks * 512;
  // A failed fallocate would leave the disk full.
  const freeBytes = await freeBytesAt(image);
  if (neededBytes > freeBytes)
    throw new Error(
      `the copy needs ${mebibytes(neededBytes)}, but the disk has ${mebibytes(freeBytes)} of free space for copies`,
    );
  if (size < spanOf(sizeBytes)) await truncate(image, spanOf(sizeBytes));
  await runTool("fallocate", "--length", String(sizeBytes), image);
}

export function mebibytes(bytes: number): string {
  return `${Math.ceil(bytes / mebibyte)}Mi`;
}

/** Opens the image as QEMU does: buffered reads beside direct writes could leave stale pages in the cache. */
export async function openImage(
  image: string,
  mode: CacheMode,
  access: "read" | "write",
): Promise<FileHandle> {
  const flags = access === "read" ? constants.O_RDONLY : constants.O_RDWR;
  return open(image, flags | ((await isDirect(image, mode)) ? constants.O_DIRECT : 0));
}

/** Returns memory that is aligned for O_DIRECT. */
export function alignedBuffer(length: number): Buffer {
  const alignment = 4_096;
  const memory = new ArrayBuffer(length + alignment);
  return Buffer.from(memory, alignment - (ptr(memory) % alignment), length);
}

/** Returns the options of the block node `disk`, for a daemon in one of the copy's run directories. */
export async function diskOptions(image: string, mode: CacheMode): Promise<string> {
  return [
    `file,node-name=disk,filename=../${imageName},locking=on`,
    ...((await isDirect(image, mode)) ? ["cache.direct=on,aio=native"] : []),
    ...(mode.dropsFlushes === true ? ["cache.no-flush=on"] : []),
  ].join(",");
}

export async function isDirect(image: string, mode: CacheMode): Promise<boolean> {
  if (mode.isBuffered === true) return false;
  try {
    await (await open(image, constants.O_RDONLY | constants.O_DIRECT)).close();
    return true;
  } catch (error) {
    if (isErrno(error, "EINVAL")) return false;
    throw error;
  }
}
