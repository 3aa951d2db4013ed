/** Disk usage of the image store's filesystem, checked against the high and low watermarks. */
import { statfs } from "node:fs/promises";
import { ImageError } from "../../../ports/image-store.ts";

export interface DiskLimits {
  /** High watermark: no image is pulled above this disk usage, in percent. */
  readonly diskHighPercent: number;
  /**
   * Low watermark, in percent. Once the high watermark is exceeded, unused images are removed down to this
   * usage.
   */
  readonly diskLowPercent: number;
}

/**
 * A disk with this much free space counts as below the high watermark, whatever its usage in percent. A disk
 * with twice this much free space counts as below the low watermark.
 */
const ampleFreeBytes = 10 * 1024 ** 3;

/** Drops old logs until the disk has room for `bytes` more. Returns whether any were dropped. */
export type DropLogs = (bytes: number) => Promise<boolean>;

export class DiskSpace {
  readonly #dropLogs: DropLogs | undefined;
  readonly #path: string;
  readonly #limits: DiskLimits;

  constructor(path: string, limits: DiskLimits, dropLogs?: DropLogs) {
    this.#dropLogs = dropLogs;
    this.#path = path;
    this.#limits = limits;
  }

  /** Returns the number of available bytes. */
  async free(): Promise<number> {
    const { bavail, bsize } = await statfs(this.#path);
    return bavail * bsize;
  }

  /** Returns whether writing `bytes` more would exceed the high watermark. */
  async wouldOverflow(bytes: number): Promise<boolean> {
    const { percent, left } = await this.#after(bytes);
    return percent > this.#limits.diskHighPercent && left < ampleFreeBytes;
  }

  /** Returns whether usage would be at or below the low watermark after writing `bytes` more. */
  async isBelowLowWatermark(bytes: number): Promise<boolean> {
    const { percent, left } = await this.#after(bytes);
    return percent <= this.#limits.diskLowPercent || left >= 2 * ampleFreeBytes;
  }

  /** Runs a write of unknown size. If the disk fills, drops all old logs and tries once more. */
  async retryWithoutLogs<T>(write: () => Promise<T>): Promise<T> {
    try {
      return await write();
    } catch (error) {
      const isFull = error instanceof ImageError && error.info.code === "disk-full";
      if (isFull && (await this.#dropLogs?.(Infinity)) === true) return write();
      throw error;
    }
  }

  async diskFullError(bytes: number, isStandby = false): Promise<ImageError> {
    const { diskHighPercent, diskLowPercent } = this.#limits;
    const limit = isStandby
      ? `standby copies may fill it to ${diskLowPercent}`
      : `images may fill it to ${diskHighPercent}`;
    const used = Math.round((await this.#after(0)).percent);
    const wanted = Math.ceil(bytes / 1e6);
    return new ImageError(
      `not enough disk space for the image: the filesystem of ${this.#path} is ${used} % full and at least ${wanted} MB more are needed; ${limit} %`,
      { code: "disk-full", path: this.#path },
    );
  }

  /**
   * Returns the usage after writing `bytes` more. As in df(1), blocks reserved for root count as neither free
   * nor used.
   */
  async #after(bytes: number): Promise<{ readonly percent: number; readonly left: number }> {
    const { blocks, bfree, bavail, bsize } = await statfs(this.#path);
    const used = (blocks - bfree) * bsize;
    const free = bavail * bsize;
    const total = used + free;
    return { percent: total === 0 ? 0 : ((used + bytes) / total) * 100, left: free - bytes };
  }
}
