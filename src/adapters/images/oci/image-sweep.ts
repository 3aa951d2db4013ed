/**
 * Image garbage collection: removes images, then the layers and blobs that no image references. Content that
 * a running pull uses is not removed. The image index is updated first, so a crash leaves only unreferenced
 * files, which the next collection removes.
 */
import { readFile } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { isErrno } from "../../../linux/files.ts";
import type { PruneReport } from "../../../model/images/image.ts";
import { ImageError } from "../../../ports/image-store.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { BlobStore } from "./blob-store.ts";
import type { DiskSpace } from "./disk-space.ts";
import type { Holds } from "./holds.ts";
import type { ImageIndex, ImageRecord } from "./image-index.ts";
import type { LayerStore } from "./layers/layer-store.ts";
import { parseManifest } from "./manifest.ts";

export interface ImageSweepPorts {
  readonly index: ImageIndex;
  readonly blobs: BlobStore;
  readonly layers: LayerStore;
  readonly holds: Holds;
  readonly disk: DiskSpace;
  readonly log: Logger;
  readonly pruneDerived?: () => Promise<void>;
}

type Predicate = (record: ImageRecord) => boolean;

export class ImageSweep {
  readonly #ports: ImageSweepPorts;

  constructor(ports: ImageSweepPorts) {
    this.#ports = ports;
  }

  /** Removes the images that `choose` selects, then all unreferenced layers and blobs. */
  async sweep(choose: (records: readonly ImageRecord[]) => readonly ImageRecord[]): Promise<PruneReport> {
    const { index, layers, blobs, disk, log } = this.#ports;
    const before = await disk.free();
    const removed = await index.exclusively(async (write) => {
      const all = index.all();
      const chosen = new Set(choose(all));
      const kept = all.filter((record) => !chosen.has(record));
      if (chosen.size > 0)
        await write(kept).catch(async (error: unknown) => {
          if (!isErrno(error, "ENOSPC", "EDQUOT")) throw error;
          // Blobs make room for the new index. An image still runs without them if the write fails again.
          await this.#discardUnused(all, kept);
          await blobs.emptyTrash();
          await write(kept);
        });
      await this.#discardUnused(kept);
      return [...chosen];
    });
    // Runs outside the index lock, because removing a large tree is slow.
    await Promise.all([layers.emptyTrash(), blobs.emptyTrash()]);
    await this.#ports.pruneDerived?.().catch((error: unknown) => {
      log.warn("cannot remove a runtime's copy of a removed image", { error: String(error) });
    });
    const bytes = Math.max(0, (await disk.free()) - before);
    for (const record of removed)
      log.info("removed an image", { image: record.written, digest: record.digest });
    return { images: removed.map(nameOf), bytes };
  }

  /**
   * Removes unused images one at a time, oldest first, until the disk would be at or below the low watermark
   * after writing `bytes` more. Images that match `isKept` may be needed again, and are removed last.
   */
  async freeUpSpace(bytes: number, isUnused: Predicate, isKept: Predicate): Promise<void> {
    const { disk, log } = this.#ports;
    const before = await disk.free();
    await this.sweep((records) => records.filter((one) => one.isReplaced && isUnused(one) && !isKept(one)));
    while (!(await disk.isBelowLowWatermark(bytes))) {
      const { images } = await this.sweep((records) =>
        records
          .filter(isUnused)
          .toSorted((a, b) => Number(isKept(a)) - Number(isKept(b)) || a.pulledAtMs - b.pulledAtMs)
          .slice(0, 1),
      );
      if (images.length === 0) break;
    }
    const freed = (await disk.free()) - before;
    log.warn("the disk is nearly full; unused images were removed", { bytes: freed });
  }

  /** Removes unused images that could be pulled again, unless even all of them would free too little. */
  async makeRoomForStandby(bytes: number, isUnused: Predicate): Promise<void> {
    const { index, disk } = this.#ports;
    const mayRemove: Predicate = (one) => isUnused(one) && (one.origin === "registry" || one.isReplaced);
    const sizes = index
      .all()
      .filter(mayRemove)
      .map(({ sizeBytes }) => sizeBytes);
    // As in a pull's estimate, an image takes twice its download size.
    if (await disk.isBelowLowWatermark(sizes.reduce((left, size) => left - 2 * size, bytes)))
      await this.freeUpSpace(bytes, mayRemove, () => false);
  }

  /** See `ImageStore.evictStandby`. `use` is costly, and is called only for a full disk. */
  async evictStandby(use: () => readonly [isUnused: Predicate, isKept: Predicate]): Promise<boolean> {
    const { index, disk } = this.#ports;
    const copies = (): readonly ImageRecord[] => index.all().filter(({ isStandby }) => isStandby);
    if (copies().length > 0 && (await disk.wouldOverflow(0))) {
      const [isUnused, isKept] = use();
      if (copies().some(isUnused))
        await this.freeUpSpace(0, (one) => one.isStandby === true && isUnused(one), isKept);
    }
    return copies().length > 0;
  }

  async #discardUnused(records: readonly ImageRecord[], withBlobs = records): Promise<void> {
    const { layers, blobs, holds } = this.#ports;
    const mounted = await mountedLayers(layers.directory);
    const blobsInUse = new Set((await Promise.all(withBlobs.map((one) => this.#blobsOf(one)))).flat());
    const blobsHere = await blobs.digests();
    const layersInUse = new Set(records.flatMap((record) => record.layers));
    // Check and discard synchronously, so that a concurrent pull never sees partly removed content.
    for (const name of layers.names())
      if (!layersInUse.has(name) && !holds.has(name) && !mounted.has(name)) layers.discard(name);
    for (const digest of blobsHere) if (!blobsInUse.has(digest) && !holds.has(digest)) blobs.discard(digest);
  }

  async #blobsOf(record: ImageRecord): Promise<readonly string[]> {
    const { blobs, log } = this.#ports;
    try {
      const parsed = parseManifest(await blobs.read(record.digest), record.written);
      if (parsed.kind !== "manifest") return [record.digest];
      const { config, layers } = parsed.manifest;
      const indexes = [...(record.indexes ?? []), ...record.earlierSources];
      return [...indexes, record.digest, config.digest, ...layers.map(({ digest }) => digest)];
    } catch (error) {
      log.warn("cannot read the manifest of an image; its blobs may be garbage-collected", {
        image: record.written,
        error: String(error),
      });
      return [record.digest];
    }
  }
}

export function nameOf(record: ImageRecord): string {
  return record.isReplaced ? record.canonical : record.written;
}

export function notHere(reference: string): ImageError {
  return new ImageError(`the image ${reference} is not on this node`, { code: "not-here", reference });
}

export function inUse(reference: string): ImageError {
  return new ImageError(`the image ${reference} is in use by a deployment on this node`, {
    code: "in-use",
    reference,
  });
}

/**
 * Returns the names of the layers that overlay mounts use, so that the layers of a container that the agent
 * does not know about are not removed. Mounts whose layers were passed as file descriptors are not detected.
 */
async function mountedLayers(directory: string): Promise<ReadonlySet<string>> {
  const names = new Set<string>();
  const text = await readFile("/proc/self/mountinfo", "utf8").catch(() => "");
  for (const [, lower = ""] of text.matchAll(/ - overlay .*?\blowerdir=([^,\n]*)/g))
    for (const path of lower.split(":")) if (dirname(path) === directory) names.add(basename(path));
  return names;
}
