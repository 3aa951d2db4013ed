/** Random access to the files of an image archive (a directory or a tar file), without extracting it. */
import { constants } from "node:fs";
import { type FileHandle, open, readlink, realpath } from "node:fs/promises";
import { join, sep } from "node:path";
import { ImageError } from "../../../../ports/image-store.ts";
import { ArchiveError, displayName } from "../../../../linux/tar-reader.ts";
import { type FileExtent, indexEntries, readFully } from "../../../../linux/tar-index.ts";

export interface ArchiveFiles {
  /** Returns the file's size, or undefined if it does not exist. */
  size(name: string): Promise<number | undefined>;
  /** Reads up to `length` bytes from `offset`; fewer at the end of the file. */
  read(name: string, offset: number, length: number): Promise<Uint8Array>;
  close(): Promise<void>;
}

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
