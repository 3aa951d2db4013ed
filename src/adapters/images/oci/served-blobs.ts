/** This node's complete and partial blobs, as other nodes read them. */
import { type FileHandle, open } from "node:fs/promises";
import { isErrno } from "../../../linux/files.ts";
import type { BlobRange, LocalBlobs } from "../../../ports/image-store.ts";
import type { BlobAccess } from "./blob-access.ts";
import type { BlobStore } from "./blob-store.ts";
import type { Holds } from "./holds.ts";
import { isDigest } from "./reference.ts";

const chunkBytes = 128 * 1024;

interface Archive {
  read(range: BlobRange): Promise<Uint8Array>;
}

export class ServedBlobs implements LocalBlobs {
  readonly #blobs: BlobStore;
  readonly #holds: Holds;
  readonly #access: BlobAccess;
  readonly #archives = new Set<Archive>();

  constructor(blobs: BlobStore, holds: Holds, access: BlobAccess) {
    this.#access = access;
    this.#blobs = blobs;
    this.#holds = holds;
  }

  /** Also serves the blobs of `archive` while `work` runs. */
  async withArchive(archive: Archive, work: () => Promise<void>): Promise<void> {
    this.#archives.add(archive);
    await work().finally(() => this.#archives.delete(archive));
  }

  async sizeOf(digest: string): Promise<number> {
    const file = await this.#open(digest);
    try {
      return (await file?.stat())?.size ?? 0;
    } finally {
      await file?.close();
    }
  }

  async *read({ digest, offset, length, scopes }: BlobRange): AsyncGenerator<Uint8Array> {
    const release = this.#holds.hold([digest]);
    let file: FileHandle | undefined;
    try {
      file = await this.#open(digest, scopes);
      if (file === undefined)
        return scopes ? undefined : yield* this.#readArchived({ digest, offset, length });
      for (let done = 0; done < length;) {
        const chunk = new Uint8Array(Math.min(chunkBytes, length - done));
        const { bytesRead } = await file.read(chunk, 0, chunk.length, offset + done);
        if (bytesRead === 0) return;
        done += bytesRead;
        yield chunk.subarray(0, bytesRead);
      }
    } finally {
      release();
      await file?.close();
    }
  }

  async *#readArchived({ digest, offset, length }: BlobRange): AsyncGenerator<Uint8Array> {
    if (!isDigest(digest)) return;
    let done = 0;
    for (const archive of this.#archives)
      while (done < length && this.#archives.has(archive)) {
        const chunk = await archive.read({
          digest,
          offset: offset + done,
          length: Math.min(chunkBytes, length - done),
        });
        if (chunk.length === 0) break;
        done += chunk.length;
        yield chunk;
      }
  }

  async #open(digest: string, scopes?: readonly string[]): Promise<FileHandle | undefined> {
    if (!isDigest(digest)) return undefined;
    const complete = async (): Promise<FileHandle | undefined> =>
      scopes === undefined || (await this.#access.mayUseBlob(digest, scopes))
        ? openIfPresent(this.#blobs.path(digest))
        : undefined;
    // The partial file may be renamed between the attempts.
    return (await complete()) ?? (await openIfPresent(this.#blobs.partialPath(digest, scopes))) ?? complete();
  }
}

async function openIfPresent(path: string | undefined): Promise<FileHandle | undefined> {
  try {
    return path === undefined ? undefined : await open(path, "r");
  } catch (error) {
    if (isErrno(error, "ENOENT")) return undefined;
    throw error;
  }
}
