/** Reads image metadata from the stored manifest and config. */
import { defined } from "../../../model/assert.ts";
import type { ImageDetails, StoredImage } from "../../../model/images/image.ts";
import type { BlobStore } from "./blob-store.ts";
import type { ImageRecord } from "./image-index.ts";
import { badManifest, type Manifest, parseConfig, parseManifest } from "./manifest.ts";
import { formatPlatform } from "./platform.ts";

/** Rejects with ImageError `bad-manifest` if the manifest is missing from the store. */
export async function readManifest(blobs: BlobStore, record: ImageRecord): Promise<Manifest> {
  const lost = () => badManifest(record.written, "its manifest is missing on this node; pull it again");
  const bytes = await blobs.read(record.digest).catch(() => {
    throw lost();
  });
  const parsed = parseManifest(bytes, record.written);
  if (parsed.kind !== "manifest") throw lost();
  return parsed.manifest;
}

/** Returns whether the image's manifest, config and layer blobs are all in the blob store. */
export async function isComplete(blobs: BlobStore, record: ImageRecord): Promise<boolean> {
  const manifest = await readManifest(blobs, record).catch(() => undefined);
  if (manifest === undefined) return false;
  const found = await Promise.all([manifest.config, ...manifest.layers].map((blob) => blobs.has(blob)));
  return !found.includes(false);
}

export async function readDetails(
  blobs: BlobStore,
  record: ImageRecord,
): Promise<Omit<ImageDetails, keyof StoredImage>> {
  const manifest = await readManifest(blobs, record);
  const bytes = await blobs.read(manifest.config.digest).catch(() => {
    throw badManifest(record.written, "its configuration is missing on this node; pull it again");
  });
  const { platform, about, diffIds } = parseConfig(bytes, manifest, record.written);
  return {
    id: manifest.config.digest,
    platform: formatPlatform(platform),
    ...about,
    layerDetails: manifest.layers.map(({ digest, size }, at) => ({
      digest,
      diffId: defined(diffIds[at], "a diff id for each layer"),
      sizeBytes: size,
    })),
  };
}
