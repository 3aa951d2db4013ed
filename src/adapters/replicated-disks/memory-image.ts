/** A fake disk image with a write cache. Each file is one block, whose name is `VOLUME/FILE`. */
import type { Rng } from "../../core/rng.ts";
import { VolumeError } from "../../ports/volume-store.ts";

/** The block that only an image with a file system has. Each mount and unmount writes it. */
export const superblock = "superblock";

export function diskError(copy: string, detail: string): VolumeError {
  return new VolumeError(`copy ${copy}: ${detail}`, { code: "failed", volume: copy, detail });
}

export class MemoryImage {
  readonly #durable = new Map<string, string>();
  #unflushed: (readonly [block: string, content: string])[] = [];
  #visible = new Map<string, string>();

  /** The blocks that are not all zeros, including unflushed writes. */
  get blocks(): ReadonlyMap<string, string> {
    return this.#visible;
  }

  get hasUnflushed(): boolean {
    return this.#unflushed.length > 0;
  }

  /** Returns the empty string for a block of zeros. */
  read(block: string): string {
    return this.#visible.get(block) ?? "";
  }

  readDurable(block: string): string {
    return this.#durable.get(block) ?? "";
  }

  write(block: string, content: string): void {
    this.#unflushed.push([block, content]);
    store(this.#visible, block, content);
  }

  flush(): void {
    for (const [block, content] of this.#unflushed) store(this.#durable, block, content);
    this.#unflushed = [];
  }

  /** Loses a random subset of the unflushed writes. */
  crash(rng: Rng): void {
    const keptShare = rng.int(3) / 2;
    this.#unflushed = this.#unflushed.filter(() => rng.next() < keptShare);
    this.flush();
    this.#visible = new Map(this.#durable);
  }

  /** Returns a new image with the flushed blocks. */
  snapshot(): MemoryImage {
    const image = new MemoryImage();
    for (const [block, content] of this.#durable) image.write(block, content);
    image.flush();
    return image;
  }

  filesOf(volume: string): Map<string, string> {
    const own = [...this.#visible].filter(([block]) => block.startsWith(`${volume}/`));
    return new Map(own.map(([block, content]) => [block.slice(volume.length + 1), content]));
  }
}

function store(blocks: Map<string, string>, block: string, content: string): void {
  if (content === "") blocks.delete(block);
  else blocks.set(block, content);
}
