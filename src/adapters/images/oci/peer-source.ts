/** Image sources that read from other nodes. Every manifest and blob is verified against its digest. */
import { rm } from "node:fs/promises";
import type { BlobHolders } from "../../../ports/image-store.ts";
import { writeBlob } from "./blob-file.ts";
import { digestMismatch, sha256 } from "./digest.ts";
import type { BlobSink, ImageFiles } from "./image-source.ts";
import { manifestBytesMax } from "./manifest.ts";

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
    blob: (_reference, descriptor, path, { signal, onBytes }) =>
      holders.read(descriptor.digest, descriptor.size, signal, async (chunks) => {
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
          await rm(path, { force: true });
          throw error;
        }
      }),
  };
}
