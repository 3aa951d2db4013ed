/**
 * Loads, saves and pushes images. Loading an archive goes through the same code as a pull, so all content is
 * verified against its digests.
 */
import type { PullProgress } from "../../../../model/images/image.ts";
import { allNamespaces } from "../../../../model/images/pull-access.ts";
import { ImageError, type ArchiveOptions } from "../../../../ports/image-store.ts";
import type { RegistryProcess } from "../../registry/registry-process.ts";
import { asFiles } from "../blob-file.ts";
import type { BlobStore } from "../blob-store.ts";
import type { Holds } from "../holds.ts";
import { readManifest } from "../image-details.ts";
import type { ImageIndex, ImageRecord } from "../image-index.ts";
import type { DiskSpace } from "../disk-space.ts";
import type { ImagePull } from "../image-pull.ts";
import type { Manifest } from "../manifest.ts";
import { type ImageReference, parseReference } from "../reference.ts";
import type { ServedBlobs } from "../served-blobs.ts";
import { openArchive } from "./archive-open.ts";
import { namedImages } from "./archived-names.ts";
import { ImageArchive } from "./image-archive.ts";
import { writeImages } from "./image-writer.ts";
import { omittedFiles, withOmitted } from "./omitted-files.ts";

export interface ImageExchangePorts {
  readonly index: ImageIndex;
  readonly blobs: BlobStore;
  readonly disk: DiskSpace;
  readonly holds: Holds;
  readonly served: ServedBlobs;
  readonly puller: ImagePull;
  readonly registries: RegistryProcess;
}

export interface ImageExchangeOptions {
  readonly staging: string;
  /** Maximum decompressed size of a compressed archive. */
  readonly archiveBytesMax: number;
}

export class OciImageExchange {
  readonly #ports: ImageExchangePorts;
  readonly #options: ImageExchangeOptions;

  constructor(ports: ImageExchangePorts, options: ImageExchangeOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  async load(path: string, options: ArchiveOptions): Promise<readonly ImageRecord[]> {
    const { name, signal, onProgress: report = () => {}, onForeign, namespaces = [allNamespaces] } = options;
    const { index, puller, served, holds } = this.#ports;
    const files = await this.#ports.disk.retryWithoutLogs(() =>
      openArchive(path, this.#options.staging, this.#options.archiveBytesMax, signal),
    );
    let release = (): void => {};
    try {
      const omitted = await omittedFiles(path, files);
      const blobs = Object.values(omitted);
      release = holds.hold(blobs.map(({ digest }) => digest));
      await puller.fetchOmitted(blobs, options.omittedFrom, report, signal);
      const source = new ImageArchive(path, withOmitted(files, omitted, served));
      const records: ImageRecord[] = [];
      for (const { reference, image } of namedImages(await source.images(), path, name)) {
        const commit = (record: ImageRecord) => index.put({ ...record, namespaces: [...namespaces] });
        const request = { reference, source: asFiles(source), digest: image.digest, report, commit };
        try {
          records.push(await puller.pull({ ...request, origin: "node", scopes: "any" }, signal));
        } catch (error) {
          if (onForeign === undefined || !(error instanceof ImageError) || error.info.code !== "no-platform")
            throw error;
          const foreign = { ...error.info, digest: image.digest, reason: error.message };
          await served.withArchive(source, () => onForeign(foreign));
        }
      }
      return records;
    } finally {
      release();
      await files.close();
    }
  }

  async *save(records: readonly ImageRecord[], signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { blobs, holds } = this.#ports;
    const manifests = await Promise.all(records.map((record) => readManifest(blobs, record)));
    const release = holds.hold(records.flatMap((record, at) => blobsOf(record, manifests[at])));
    try {
      yield* writeImages(blobs, records, signal);
    } finally {
      release();
    }
  }

  async push(
    record: ImageRecord,
    destination: ImageReference,
    signal: AbortSignal,
    report: (progress: PullProgress) => void,
  ): Promise<void> {
    const { blobs, holds, registries } = this.#ports;
    if (destination.isDigest && destination.version !== record.digest)
      throw new ImageError(
        `cannot push to ${destination.written}: the image ${record.written} has a different digest, ${record.digest}`,
        { code: "bad-reference", reference: destination.written, detail: "another image's digest" },
      );
    const manifest = await readManifest(blobs, record);
    const release = holds.hold(blobsOf(record, manifest));
    try {
      const digests = [manifest.config, ...manifest.layers].map(({ digest }) => digest);
      const image = {
        manifest,
        manifestBytes: await blobs.read(record.digest),
        files: Object.fromEntries(digests.map((digest) => [digest, blobs.path(digest)])),
        repositories: await this.#repositories(destination, digests),
      };
      await registries.during((registry) => registry.push(destination, image, signal, report));
    } catch (error) {
      if (error instanceof ImageError) throw error;
      signal.throwIfAborted();
      throw new ImageError(
        `pushing ${record.written} to ${destination.written} failed: ${String(error)}`,
        { code: "failed", detail: String(error) },
        { cause: error },
      );
    } finally {
      release();
    }
  }

  /**
   * Maps each blob to another repository of the destination registry, if a local image from that repository
   * contains the blob. The push can ask the registry to mount the blob from that repository instead of
   * uploading it.
   */
  async #repositories(
    destination: ImageReference,
    digests: readonly string[],
  ): Promise<Record<string, string>> {
    const { index, blobs } = this.#ports;
    const found: Record<string, string> = {};
    for (const record of index.all()) {
      const { registry, repository } = parseReference(record.canonical);
      if (registry !== destination.registry || repository === destination.repository) continue;
      const manifest = await readManifest(blobs, record).catch(() => undefined);
      const here = new Set(blobsOf(record, manifest));
      for (const digest of digests) if (here.has(digest)) found[digest] = repository;
    }
    return found;
  }
}

function blobsOf(record: ImageRecord, manifest: Manifest | undefined): readonly string[] {
  if (manifest === undefined) return [record.digest];
  return [record.digest, manifest.config.digest, ...manifest.layers.map(({ digest }) => digest)];
}
