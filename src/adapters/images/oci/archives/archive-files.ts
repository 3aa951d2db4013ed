/** Random access to the files of an image archive (a directory or a tar file), without extracting it. */
import { constants } from "node:fs";
import { type FileHandle, open, readlink, realpath } from "node:fs/promises";
import { join, posix, sep } from "node:path";
import { ImageError } from "../../../../ports/image-store.ts";
import {
  ArchiveError,
  displayName,
  type TarEntry,
  TarReader,
  type TarSink,
} from "../../../../linux/tar-reader.ts";

export interface ArchiveFiles {
  /** Returns the file's size, or undefined if it does not exist. */
  size(name: string): Promise<number | undefined>;
  /** Reads up to `length` bytes from `offset`; fewer at the end of the file. */
  read(name: string, offset: number, length: number): Promise<Uint8Array>;
  close(): Promise<void>;
}

const headerBytes = 512;
/** Generous limit: an image archive has only a few files per layer. */
const entriesMax = 100_000;
/** Maximum length of a chain of links. The links that `docker save` writes point directly at a file. */
const linksMax = 8;

/**
 * An archive in a directory. Paths and symlinks that escape the directory count as missing. Files may be
 * replaced concurrently, so the escape check uses the real path of the opened file. Checking before the open
 * would be a time-of-check to time-of-use race.
 */
export class DirectoryFiles implements ArchiveFiles {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  async size(name: string): Promise<number | undefined> {
    const file = await this.#open(name).catch(() => undefined);
    if (file === undefined) return undefined;
    try {
      return (await file.stat()).size;
    } finally {
      await file.close();
    }
  }

  async read(name: string, offset: number, length: number): Promise<Uint8Array> {
    const file = await this.#open(name);
    try {
      return await readFully(file, offset, length);
    } finally {
      await file.close();
    }
  }

  async close(): Promise<void> {}

  async #open(name: string): Promise<FileHandle> {
    // Without O_NONBLOCK, opening a FIFO would block.
    const file = await open(join(this.#root, name), constants.O_RDONLY | constants.O_NONBLOCK);
    try {
      const [root, path] = await Promise.all([realpath(this.#root), readlink(`/proc/self/fd/${file.fd}`)]);
      const isInside = path.startsWith(root.endsWith(sep) ? root : root + sep);
      if (isInside && (await file.stat()).isFile()) return file;
      throw new Error(
        isInside ? `${name} is not a regular file` : `${name} resolves to a path outside ${this.#root}`,
      );
    } catch (error) {
      await file.close();
      throw error;
    }
  }
}

interface FileExtent {
  readonly offset: number;
  readonly sizeBytes: number;
}

export class TarFiles implements ArchiveFiles {
  readonly #file: FileHandle;
  readonly #extents: ReadonlyMap<string, FileExtent>;

  private constructor(file: FileHandle, extents: ReadonlyMap<string, FileExtent>) {
    this.#file = file;
    this.#extents = extents;
  }

  /** Reads the headers only. Rejects with ImageError `bad-archive`. */
  static async open(path: string): Promise<TarFiles> {
    const file = await open(path, "r");
    try {
      return new TarFiles(file, await indexEntries(file));
    } catch (error) {
      await file.close();
      if (!(error instanceof ArchiveError)) throw error;
      const entry = displayName(error.entry);
      const where = entry === "" ? "" : ` at "${entry}"`;
      throw new ImageError(
        `${path} is not a valid image archive${where}: ${error.message}`,
        { code: "bad-archive", layer: path, entry, detail: error.message },
        { cause: error },
      );
    }
  }

  async size(name: string): Promise<number | undefined> {
    return this.#extents.get(name)?.sizeBytes;
  }

  async read(name: string, offset: number, length: number): Promise<Uint8Array> {
    const place = this.#extents.get(name);
    if (place === undefined) return new Uint8Array(0);
    const left = Math.max(0, place.sizeBytes - offset);
    return readFully(this.#file, place.offset + offset, Math.min(length, left));
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}

async function indexEntries(file: FileHandle): Promise<ReadonlyMap<string, FileExtent>> {
  const scan = new Scan();
  const reader = new TarReader(scan);
  const { size } = await file.stat();
  let at = 0;
  for (;;) {
    const block = await readFully(file, at, headerBytes);
    if (block.length === 0) break;
    reader.push(block);
    at += block.length;
    const entry = scan.take();
    if (entry === undefined) continue;
    if (at + entry.sizeBytes > size)
      throw new ArchiveError(entry.path, "the archive ends in the middle of this file");
    scan.keep(entry, at);
    at += reader.skip();
  }
  reader.end();
  return scan.extents();
}

/** Records the offset of each file's data. */
class Scan implements TarSink {
  readonly #extents = new Map<string, FileExtent>();
  readonly #links = new Map<string, string>();
  #fresh: TarEntry | undefined;

  entry(entry: TarEntry): void {
    this.#fresh = entry;
  }

  data(): void {}

  entryEnd(): void {}

  /** Returns the entry whose header was just read. Further calls return undefined until the next header. */
  take(): TarEntry | undefined {
    const entry = this.#fresh;
    this.#fresh = undefined;
    return entry;
  }

  keep(entry: TarEntry, offset: number): void {
    if (this.#extents.size + this.#links.size >= entriesMax)
      throw new ArchiveError(entry.path, `more than ${entriesMax} entries`);
    const name = posix.normalize(entry.path);
    if (entry.kind === "file") this.#extents.set(name, { offset, sizeBytes: entry.sizeBytes });
    else if (entry.kind === "symlink")
      this.#links.set(name, posix.normalize(posix.join(posix.dirname(name), entry.linkPath)));
    else if (entry.kind === "hard-link") this.#links.set(name, posix.normalize(entry.linkPath));
  }

  extents(): ReadonlyMap<string, FileExtent> {
    const extents = new Map(this.#extents);
    for (const [name, first] of this.#links) {
      let target: string | undefined = first;
      for (let hop = 0; hop < linksMax && target !== undefined; hop += 1) {
        const place = this.#extents.get(target);
        if (place !== undefined) extents.set(name, place);
        target = place === undefined ? this.#links.get(target) : undefined;
      }
    }
    return extents;
  }
}

async function readFully(file: FileHandle, offset: number, length: number): Promise<Uint8Array> {
  const buffer = Buffer.allocUnsafe(length);
  let filled = 0;
  while (filled < length) {
    const { bytesRead } = await file.read(buffer, filled, length - filled, offset + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return buffer.subarray(0, filled);
}
