/**
 * Writes images to one tar archive: an OCI layout (image-spec image-layout.md) plus the `manifest.json` that
 * `docker load` needs. Shared blobs are written once.
 */
import { type FileHandle, open } from "node:fs/promises";
import { tarEnd, tarHeader, tarPadding } from "../../../../linux/tar-writer.ts";
import type { BlobStore } from "../blob-store.ts";
import { readManifest } from "../image-details.ts";
import type { ImageRecord } from "../image-index.ts";
import { type Descriptor, type Manifest, mediaTypeOf } from "../manifest.ts";

const chunkBytes = 256 * 1024;

interface WrittenImage {
  readonly record: ImageRecord;
  readonly manifest: Manifest;
  readonly manifestBytes: Uint8Array;
}

/** Yields the archive in chunks. Rejects with ImageError before the first chunk if an image is incomplete. */
export async function* writeImages(
  blobs: BlobStore,
  records: readonly ImageRecord[],
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const images: WrittenImage[] = [];
  for (const record of records) {
    const manifest = await readManifest(blobs, record);
    images.push({ record, manifest, manifestBytes: await blobs.read(record.digest) });
  }
  yield* file("oci-layout", JSON.stringify({ imageLayoutVersion: "1.0.0" }));
  const written = new Set<string>();
  for (const { record, manifest, manifestBytes } of images) {
    const own = { mediaType: "", digest: record.digest, size: manifestBytes.length };
    for (const blob of [own, manifest.config, ...manifest.layers]) {
      if (written.has(blob.digest)) continue;
      written.add(blob.digest);
      yield* blobFile(blobs, blob, signal);
    }
  }
  yield* file("manifest.json", JSON.stringify(images.map(dockerEntry)));
  yield* file("index.json", JSON.stringify(layoutIndex(images)));
  yield tarEnd;
}

function layoutIndex(images: readonly WrittenImage[]): object {
  const tags = images.map(({ record }) => tagOf(record.canonical));
  return {
    schemaVersion: 2,
    mediaType: "application/vnd.oci.image.index.v1+json",
    manifests: images.map(({ record, manifestBytes }, index) => ({
      mediaType: mediaTypeOf(manifestBytes),
      digest: record.digest,
      size: manifestBytes.length,
      annotations: {
        "io.containerd.image.name": record.canonical,
        ...refNameOf(record.canonical, tags, index),
      },
    })),
  };
}

/**
 * Returns the `ref.name` annotation: the bare tag, as other tools write it, or the full name if several
 * images share the tag.
 */
function refNameOf(name: string, tags: readonly (string | undefined)[], index: number): object {
  const tag = tags[index];
  if (tag === undefined) return {};
  const isAlone = tags.every((other, at) => at === index || other !== tag);
  return { "org.opencontainers.image.ref.name": isAlone ? tag : name };
}

function tagOf(canonical: string): string | undefined {
  return canonical.includes("@") ? undefined : /:([^:/@]+)$/.exec(canonical)?.[1];
}

function dockerEntry({ record, manifest }: WrittenImage): object {
  return {
    Config: blobName(manifest.config.digest),
    RepoTags: record.canonical.includes("@") ? [] : [record.canonical],
    Layers: manifest.layers.map(({ digest }) => blobName(digest)),
  };
}

function blobName(digest: string): string {
  return `blobs/${digest.replace(":", "/")}`;
}

async function* file(name: string, content: string): AsyncGenerator<Uint8Array> {
  const bytes = Buffer.from(content);
  yield tarHeader({ kind: "file", path: name, sizeBytes: bytes.length });
  yield bytes;
  yield tarPadding(bytes.length);
}

async function* blobFile(
  blobs: BlobStore,
  { digest, size }: Descriptor,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  const handle = await open(blobs.path(digest), "r");
  try {
    yield tarHeader({ kind: "file", path: blobName(digest), sizeBytes: size });
    yield* contentOf(handle, { digest, size }, signal);
    yield tarPadding(size);
  } finally {
    await handle.close();
  }
}

async function* contentOf(
  handle: FileHandle,
  { digest, size }: Pick<Descriptor, "digest" | "size">,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array> {
  let at = 0;
  while (at < size) {
    signal.throwIfAborted();
    const buffer = Buffer.allocUnsafe(Math.min(chunkBytes, size - at));
    const { bytesRead } = await handle.read(buffer, 0, buffer.length, at);
    if (bytesRead === 0)
      throw new Error(
        `cannot save the image: its local blob ${digest} is shorter than the expected ${size} bytes`,
      );
    at += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}
