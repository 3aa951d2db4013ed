/** Image sources that read from other nodes. Every manifest and blob is verified against its digest. */
import { type FileHandle, open, rm, truncate, writeFile } from "node:fs/promises";
import {
  ImageError,
  type BlobHolders,
  type BlobPeers,
  type PartialBlob,
} from "../../../ports/image-store.ts";
import { BlobWriter, writeBlob } from "./blob-file.ts";
import { digestMismatch, sha256 } from "./digest.ts";
import type { BlobSink, ImageFiles, TransferOptions } from "./image-source.ts";
import { type Descriptor, manifestBytesMax } from "./manifest.ts";

/** Returns a source that reads everything from `holders`. Manifests must be requested by digest. */
export function fromHolders(holders: BlobHolders): ImageFiles {
  return {
    hasManifest: (digest, signal) => holders.has(digest, signal),
    manifest: (_reference, digest, signal) =>
      holders.read(digest, manifestBytesMax, signal, async (chunks) => {
        const bytes = Buffer.concat(await Array.fromAsync(chunks));
        if (sha256(bytes) !== digest) throw digestMismatch(digest, sha256(bytes));
        return { bytes, digest };
      }),
    blob: (_reference, descriptor, path, options) => copyBlob(holders, descriptor, path, options),
  };
}

export async function copyBlob(
  holders: BlobHolders,
  descriptor: Descriptor,
  path: string,
  { signal, onBytes }: TransferOptions,
): Promise<void> {
  await holders.preferFastest(descriptor, signal);
  await holders.read(descriptor.digest, descriptor.size, signal, async (chunks) => {
    let received = 0;
    const fill = async (sink: BlobSink): Promise<void> => {
      for await (const chunk of chunks) {
        await sink.write(chunk);
        received = sink.received;
      }
    };
    try {
      await writeBlob(path, descriptor, fill, onBytes);
    } catch (error) {
      onBytes(-received);
      await truncate(path);
      throw error;
    }
  });
}

/** Returns a source whose blobs may come from other nodes. Manifests always come from `registry`. */
export function withPeers(
  registry: ImageFiles,
  peers: BlobPeers | undefined,
  scopes: readonly string[],
): ImageFiles {
  if (peers === undefined) return registry;
  return {
    manifest: (reference, version, signal) => registry.manifest(reference, version, signal),
    blob: async (reference, descriptor, path, { signal, onBytes }) => {
      const download = (count: OnBytes): Promise<void> =>
        registry.blob(reference, descriptor, path, { signal, onBytes: count });
      const sample: PartialBlob["sampleRegistry"] = async (count, until) => {
        const scratch = `${path}.sample`;
        try {
          await writeFile(scratch, "", { mode: 0o600 });
          await registry.blob(reference, descriptor, scratch, {
            signal: AbortSignal.any([signal, until]),
            onBytes: count,
          });
        } finally {
          await rm(scratch, { force: true });
        }
      };
      const file = await open(path, "r+");
      const blob = { ...descriptor, registry: reference.registry, scopes };
      try {
        await peers.download(new PartialFile({ file, download, sample, onBytes }, blob), signal);
      } finally {
        await file.close();
      }
    },
  };
}

type OnBytes = TransferOptions["onBytes"];

interface PartialFilePorts {
  readonly file: FileHandle;
  /** Has the registry process complete and verify the same file. */
  readonly download: (onBytes: OnBytes) => Promise<void>;
  readonly sample: PartialBlob["sampleRegistry"];
  readonly onBytes: OnBytes;
}

class PartialFile implements PartialBlob {
  readonly digest: string;
  readonly size: number;
  readonly registry: string;
  readonly scopes: readonly string[];
  received = 0;
  readonly #ports: PartialFilePorts;
  readonly #writer: BlobWriter;

  constructor(ports: PartialFilePorts, blob: Pick<PartialBlob, "digest" | "size" | "registry" | "scopes">) {
    this.#ports = ports;
    this.digest = blob.digest;
    this.size = blob.size;
    this.registry = blob.registry;
    this.scopes = blob.scopes;
    this.#writer = new BlobWriter(ports.file, (bytes) => this.#count(bytes));
  }

  append(chunk: Uint8Array): Promise<void> {
    return this.#writer.write(chunk);
  }

  async verify(): Promise<boolean> {
    const isValid = this.#writer.digest() === this.digest;
    await (isValid ? this.#ports.file.sync() : this.#discard());
    return isValid;
  }

  async finishFromRegistry(onBytes: OnBytes): Promise<void> {
    const hasPeerBytes = this.received > 0;
    try {
      await this.#ports.download((bytes) => {
        this.#count(bytes);
        if (bytes > 0) onBytes(bytes);
      });
    } catch (error) {
      if (!(hasPeerBytes && error instanceof ImageError && error.info.code === "digest-mismatch"))
        throw error;
      await this.#discard();
      await this.finishFromRegistry(onBytes);
    }
  }

  sampleRegistry(onBytes: OnBytes, until: AbortSignal): Promise<void> {
    return this.#ports.sample(onBytes, until);
  }

  #count(bytes: number): void {
    this.received += bytes;
    this.#ports.onBytes(bytes);
  }

  #discard(): Promise<void> {
    this.#count(-this.received);
    return this.#ports.file.truncate(0);
  }
}
