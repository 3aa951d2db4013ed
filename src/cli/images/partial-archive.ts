/** Repacks an image archive for an upload: compressed, and without the files that the fleet already has. */
import { createReadStream } from "node:fs";
import { open, stat } from "node:fs/promises";
import { pipeline, Readable } from "node:stream";
import { createZstdCompress } from "node:zlib";
import { indexEntries, type FileExtent } from "../../linux/tar-index.ts";
import { tarEnd, tarHeader, tarPadding } from "../../linux/tar-writer.ts";
import {
  blobsPerQueryMax,
  omittedListName,
  type BlobId,
  type OmittedList,
} from "../../model/images/partial-archive.ts";

export interface ArchivedFile extends FileExtent {
  /** The file's name, and the names of the links to it. */
  readonly names: readonly string[];
}

/** The size of an empty layer. A query for a smaller file would save nothing. */
const queriedBytesMin = 1024;

export function sizeOf(files: readonly ArchivedFile[]): number {
  return files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

/** Returns no files unless `path` is a complete archive in an uncompressed tar file. The agent reports faults. */
export async function listFiles(path: string): Promise<readonly ArchivedFile[]> {
  try {
    if (!(await stat(path)).isFile()) return [];
    await using file = await open(path, "r");
    const extents = await indexEntries(file);
    if (extents.has(omittedListName)) return [];
    const groups = Map.groupBy(extents, ([, extent]) => extent);
    return [...groups].map(([extent, entries]) => ({ ...extent, names: entries.map(([name]) => name) }));
  } catch {
    return [];
  }
}

/** Hashes the largest files. A file's name does not give its digest in every archive format. */
export async function identify(
  path: string,
  files: readonly ArchivedFile[],
  signal: AbortSignal,
): Promise<ReadonlyMap<ArchivedFile, BlobId>> {
  const blobs = new Map<ArchivedFile, BlobId>();
  for (const file of files.toSorted((a, b) => b.sizeBytes - a.sizeBytes).slice(0, blobsPerQueryMax)) {
    if (file.sizeBytes < queriedBytesMin) break;
    const hasher = new Bun.CryptoHasher("sha256");
    for await (const chunk of contentOf(path, file)) {
      if (signal.aborted) return blobs;
      hasher.update(chunk);
    }
    blobs.set(file, { digest: `sha256:${hasher.digest("hex")}`, size: file.sizeBytes });
  }
  return blobs;
}

/** Returns a zstd-compressed archive of `files` that lists the `omitted` files. `onBytes` counts uncompressed content. */
export function repack(
  path: string,
  files: readonly ArchivedFile[],
  omitted: OmittedList,
  onBytes: (bytes: number) => void,
): ReadableStream<Uint8Array> {
  async function* tar(): AsyncGenerator<Uint8Array> {
    const list = Buffer.from(JSON.stringify(omitted));
    yield* [
      tarHeader({ kind: "file", path: omittedListName, sizeBytes: list.length }),
      list,
      tarPadding(list.length),
    ];
    for (const file of files) {
      const [name = "", ...links] = file.names;
      yield tarHeader({ kind: "file", path: name, sizeBytes: file.sizeBytes });
      for await (const chunk of contentOf(path, file)) {
        onBytes(chunk.length);
        yield chunk;
      }
      yield tarPadding(file.sizeBytes);
      for (const link of links)
        yield tarHeader({ kind: "hard-link", path: link, linkPath: name, sizeBytes: 0 });
    }
    yield tarEnd;
  }
  const plain = Readable.from(tar(), { objectMode: false });
  // A failed pipeline destroys its last stream, whose reader then gets the error.
  const packed = pipeline(plain, createZstdCompress(), () => {});
  const chunks = packed[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await chunks.next();
      if (done === true) controller.close();
      else controller.enqueue(value);
    },
    cancel: () => void packed.destroy(),
  });
}

async function* contentOf(path: string, { offset, sizeBytes }: FileExtent): AsyncGenerator<Uint8Array> {
  if (sizeBytes > 0) yield* createReadStream(path, { start: offset, end: offset + sizeBytes - 1 });
}
