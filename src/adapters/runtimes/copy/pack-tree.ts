/**
 * Writes a file or directory tree as a tar archive. Symlinks and devices are recorded, but never followed or
 * read.
 */
import {
  closeSync,
  constants,
  fstatSync,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
  type Stats,
} from "node:fs";
import { basename, posix } from "node:path";
import { isErrno } from "../../../linux/files.ts";
import type { TarEntryKind } from "../../../linux/tar-reader.ts";
import { tarEnd, tarHeader, tarPadding } from "../../../linux/tar-writer.ts";
import { BadPathError } from "./copy-request.ts";
import { insideId } from "./owner-ids.ts";

export interface ArchiveSink {
  write(bytes: Uint8Array): number | Promise<number>;
  flush(): number | Promise<number>;
}

/** Default name of the archive's top-level directory when `/` is archived. */
const wholeTreeName = "rootfs";
const chunkBytes = 256 * 1024;

/** Bytes to buffer before waiting for the reader (backpressure). */
const writtenBytesMax = 256 * 1024;

interface Packing {
  readonly ownerBase: number;
  readonly sink: ArchiveSink;
  waitingBytes: number;
  /** The first archived name of each hard-linked file, by device and inode. */
  readonly firstNames: Map<string, string>;
}

/**
 * Archives the absolute `path`. `rootName` is the name of the top-level directory if `path` is `/`. Throws
 * BadPathError before writing anything if `path` does not exist.
 */
export async function packTree(
  { path, name: rootName }: { readonly path: string; readonly name: string },
  ownerBase: number,
  sink: ArchiveSink,
): Promise<void> {
  const clean = posix.normalize(path).replace(/(.)\/+$/, "$1");
  if (!clean.startsWith("/")) throw new BadPathError(`${path} is not an absolute path`);
  if (lstatSync(clean, { throwIfNoEntry: false }) === undefined)
    throw new BadPathError(`there is no ${path}`);
  const name = clean === "/" ? rootName || wholeTreeName : basename(clean);
  const packing: Packing = { sink, waitingBytes: 0, ownerBase, firstNames: new Map() };
  await pack(packing, bytesOf(clean), bytesOf(name));
  write(packing, tarEnd);
  await sink.flush();
}

function write(packing: Packing, bytes: Uint8Array): void {
  packing.sink.write(bytes);
  packing.waitingBytes += bytes.length;
}

/** Waits for the reader once enough bytes are buffered. */
async function applyBackpressure(packing: Packing): Promise<void> {
  if (packing.waitingBytes < writtenBytesMax) return;
  packing.waitingBytes = 0;
  await packing.sink.flush();
}

/** Converts text to a byte string (one character per byte). */
function bytesOf(text: string): string {
  return Buffer.from(text).toString("latin1");
}

async function pack(packing: Packing, path: string, name: string): Promise<void> {
  await applyBackpressure(packing);
  const file = Buffer.from(path, "latin1");
  const stat = lstatSync(file, { throwIfNoEntry: false });
  // Skip files deleted since the directory was read, and sockets, which tar cannot store.
  if (stat === undefined || stat.isSocket()) return;
  const first = firstNameOf(packing, stat, name);
  if (first !== undefined) {
    put(packing, stat, { kind: "hard-link", name, linkPath: first, sizeBytes: 0 });
    return;
  }
  if (stat.isFile()) {
    await packFile(packing, file, name);
    return;
  }
  if (stat.isSymbolicLink()) {
    const linkPath = readlinkSync(file, { encoding: "buffer" }).toString("latin1");
    put(packing, stat, { kind: "symlink", name, linkPath, sizeBytes: 0 });
    return;
  }
  if (!stat.isDirectory()) {
    put(packing, stat, { kind: kindOf(stat), name, linkPath: "", sizeBytes: 0 });
    return;
  }
  put(packing, stat, { kind: "directory", name: `${name}/`, linkPath: "", sizeBytes: 0 });
  for (const entry of readdirSync(file, { encoding: "buffer" }).toSorted(Buffer.compare)) {
    const child = entry.toString("latin1");
    await pack(packing, path === "/" ? `/${child}` : `${path}/${child}`, `${name}/${child}`);
  }
}

function firstNameOf({ firstNames }: Packing, stat: Stats, name: string): string | undefined {
  if (stat.nlink < 2 || stat.isDirectory()) return undefined;
  const key = `${stat.dev}:${stat.ino}`;
  const first = firstNames.get(key);
  if (first === undefined) firstNames.set(key, name);
  return first;
}

function kindOf(stat: Stats): TarEntryKind {
  if (stat.isCharacterDevice()) return "character-device";
  return stat.isBlockDevice() ? "block-device" : "fifo";
}

function put(
  packing: Packing,
  stat: Stats,
  entry: {
    readonly kind: TarEntryKind;
    readonly name: string;
    readonly linkPath: string;
    readonly sizeBytes: number;
  },
): void {
  const { kind, name: path, linkPath, sizeBytes } = entry;
  const isDevice = kind === "character-device" || kind === "block-device";
  const { ownerBase } = packing;
  write(
    packing,
    tarHeader({
      kind,
      path,
      linkPath,
      sizeBytes,
      mode: stat.mode & 0o7777,
      uid: insideId(stat.uid, ownerBase),
      gid: insideId(stat.gid, ownerBase),
      mtimeMs: Math.floor(stat.mtimeMs),
      deviceMajor: isDevice ? (stat.rdev >> 8) & 0xfff : 0,
      deviceMinor: isDevice ? (stat.rdev & 0xff) | ((stat.rdev >> 12) & 0xfff00) : 0,
    }),
  );
}

/** Writes exactly the size in the header, even if the file changes while it is read. */
async function packFile(packing: Packing, file: Buffer, name: string): Promise<void> {
  let fd: number;
  try {
    // O_NONBLOCK, in case the file has been replaced by a FIFO.
    fd = openSync(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  } catch (error) {
    if (isErrno(error, "ENOENT")) return;
    throw error;
  }
  try {
    const stat = fstatSync(fd);
    if (!stat.isFile()) return;
    put(packing, stat, { kind: "file", name, linkPath: "", sizeBytes: stat.size });
    for (let left = stat.size; left > 0;) {
      const chunk = Buffer.alloc(Math.min(chunkBytes, left));
      const bytes = readSync(fd, chunk, 0, chunk.length, null);
      // If the file has shrunk, pad it with zeros.
      const piece = bytes === 0 ? chunk : chunk.subarray(0, bytes);
      write(packing, piece);
      left -= piece.length;
      await applyBackpressure(packing);
    }
    write(packing, tarPadding(stat.size));
  } finally {
    closeSync(fd);
  }
}
