import type { Image } from "../../model/images/image.ts";
import type { MetricFamily } from "../../model/usage/metric.ts";
import { single } from "../../model/usage/metric.ts";
import type { ImageExchange, ImageStore, ImageUse } from "../../ports/image-store.ts";

type Images = ImageStore & ImageExchange;

/** An image store wrapper that counts pulls and downloaded bytes. */
export class MeteredImages implements Images {
  readonly #images: Images;
  #pulled = 0;
  #failed = 0;
  #bytes = 0;

  constructor(images: Images) {
    this.#images = images;
  }

  async ensure(reference: string, options: Parameters<Images["ensure"]>[1]): Promise<Image> {
    if (options.from?.pulled !== undefined) return this.#images.ensure(reference, options);
    // The image store reports progress only when it downloads, so `bytes` stays undefined for a cached image.
    let bytes: number | undefined;
    const onProgress: typeof options.onProgress = (progress) => {
      this.#bytes += Math.max(0, progress.bytes - (bytes ?? 0));
      bytes = Math.max(bytes ?? 0, progress.bytes);
      options.onProgress?.(progress);
    };
    try {
      const image = await this.#images.ensure(reference, { ...options, onProgress });
      if (bytes !== undefined) this.#pulled += 1;
      return image;
    } catch (error) {
      // A cancelled pull does not count as a failure.
      if (!options.signal.aborted) this.#failed += 1;
      throw error;
    }
  }

  find(reference: string): ReturnType<Images["find"]> {
    return this.#images.find(reference);
  }

  pinOf(...args: Parameters<Images["pinOf"]>): ReturnType<Images["pinOf"]> {
    return this.#images.pinOf(...args);
  }

  digestOf(...args: Parameters<Images["digestOf"]>): ReturnType<Images["digestOf"]> {
    return this.#images.digestOf(...args);
  }

  summaryOf(...args: Parameters<Images["summaryOf"]>): ReturnType<Images["summaryOf"]> {
    return this.#images.summaryOf(...args);
  }

  list(): ReturnType<Images["list"]> {
    return this.#images.list();
  }

  inspect(reference: string): ReturnType<Images["inspect"]> {
    return this.#images.inspect(reference);
  }

  protect(inUse: () => ImageUse): void {
    this.#images.protect(inUse);
  }

  grantLoads(...args: Parameters<Images["grantLoads"]>): void {
    this.#images.grantLoads(...args);
  }

  emptyDevicesWhile(isSo: () => boolean): void {
    this.#images.emptyDevicesWhile(isSo);
  }

  remove(reference: string): ReturnType<Images["remove"]> {
    return this.#images.remove(reference);
  }

  prune(options: Parameters<Images["prune"]>[0]): ReturnType<Images["prune"]> {
    return this.#images.prune(options);
  }

  evictStandby(): Promise<boolean> {
    return this.#images.evictStandby();
  }

  load(...args: Parameters<Images["load"]>): ReturnType<Images["load"]> {
    return this.#images.load(...args);
  }

  save(...args: Parameters<Images["save"]>): ReturnType<Images["save"]> {
    return this.#images.save(...args);
  }

  push(...args: Parameters<Images["push"]>): ReturnType<Images["push"]> {
    return this.#images.push(...args);
  }

  families(): readonly MetricFamily[] {
    return [
      {
        type: "counter",
        name: "muster_image_pulls_total",
        help: "Image pulls from registries, by outcome.",
        samples: [
          { labels: { outcome: "done" }, value: this.#pulled },
          { labels: { outcome: "failed" }, value: this.#failed },
        ],
      },
      single("counter", "muster_image_pull_bytes_total", "Bytes downloaded by image pulls.", this.#bytes),
    ];
  }
}
