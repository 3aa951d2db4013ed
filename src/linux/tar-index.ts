/** Locates the files in an uncompressed tar file by reading only its headers. */
import type { FileHandle } from "node:fs/promises";
import { posix } from "node:path";
import { ArchiveError, type TarEntry, TarReader, type TarSink } from "./tar-reader.ts";

const headerBytes = 512;
/** Generous limit: an image archive has only a few files per layer. */
const entriesMax = 100_000;
/** Maximum length of a chain of links. The links that `docker save` writes point directly at a file. */
const linksMax = 8;

export interface FileExtent {
  readonly offset: number;
  readonly sizeBytes: number;
}

/** Returns the extent of each file by name. A link shares the extent of its target. Throws ArchiveError. */
export async function indexEntries(file: FileHandle): Promise<ReadonlyMap<string, FileExtent>> {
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

export async function readFully(file: FileHandle, offset: number, length: number): Promise<Uint8Array> {
  const buffer = Buffer.allocUnsafe(length);
  let filled = 0;
  while (filled < length) {
    const { bytesRead } = await file.read(buffer, filled, length - filled, offset + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return buffer.subarray(0, filled);
}
