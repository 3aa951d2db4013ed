/** A fake disk image with a write cache. Each file is one block, whose name is `VOLUME/FILE`. */
import type { Rng } from "../../core/rng.ts";
import { VolumeError } from "../../ports/volume-store.ts";
import { directoryOf } from "../../model/storage/testing/memory-directory.ts";

/** The block that only an image with a file system has. Each mount and unmount writes it. */
export const superblock = "superblock";

/** A block that is empty in an intact file system. A repair empties it. */
export const fileSystemErrors = "errors";

export function diskError(copy: string, detail: string): VolumeError {
  return new VolumeError(`copy ${copy}: ${detail}`, { code: "failed", volume: copy, detail });
}

export class MemoryImage {
  /** The stamp, which a snapshot keeps. */
  revision = 0;
  /** A deleted image works until its mount or server ends. */
  file: "present" | "deleted" | "truncated" = "present";
  /** During a resync, the earlier content of each overwritten block. */
  resyncLog: Map<string, string> | undefined;
  /** The part of `resyncLog` that patches have overwritten. */
  patchLog = new Map<string, string>();
  /** The `patchLog` of each finished resync, by the time of its end, oldest first. */
  keptLogs = new Map<number, ReadonlyMap<string, string>>();
  readonly #durable = new Map<string, string>();
  #unflushed: (readonly [block: string, content: string])[] = [];
  #visible = new Map<string, string>();

  /** The blocks that are not all zeros, including unflushed writes. */
  get blocks(): ReadonlyMap<string, string> {
    return this.#visible;
  }

  /** The earliest content, other than zeros, that a running or a finished resync has saved of each block. */
  get undoLog(): ReadonlyMap<string, string> {
    const saved = [...this.keptLogs.values(), this.resyncLog ?? []].flatMap((log) => [...log]);
    return new Map(saved.filter(([, content]) => content !== "").toReversed());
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
    if (this.resyncLog?.has(block) === false) this.resyncLog.set(block, this.read(block));
    this.#unflushed.push([block, content]);
    store(this.#visible, block, content);
  }

  patch(block: string, content: string): void {
    this.write(block, content);
    const earlier = this.resyncLog?.get(block);
    if (earlier !== undefined) this.patchLog.set(block, earlier);
  }

  /** Ends the log of a resync, and keeps its patches. */
  endResync(wallMs: number): void {
    const atMs = Math.max(wallMs, ...this.keptLogs.keys().map((earlier) => earlier + 1));
    if (this.patchLog.size > 0) this.keptLogs.set(atMs, this.patchLog);
    this.patchLog = new Map();
    this.resyncLog = undefined;
  }

  flush(): void {
    for (const [block, content] of this.#unflushed) store(this.#durable, block, content);
    this.#unflushed = [];
  }

  /** Changes a block as a bad disk does, without an entry in the undo log. */
  corrupt(block: string, content: string): void {
    store(this.#visible, block, content);
    store(this.#durable, block, content);
    this.#unflushed = this.#unflushed.filter(([other]) => other !== block);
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
    image.revision = this.revision;
    image.file = this.file;
    image.resyncLog = this.resyncLog && new Map(this.resyncLog);
    image.patchLog = new Map(this.patchLog);
    image.keptLogs = new Map(this.keptLogs);
    return image;
  }

  /** Restores the blocks in the undo log, and ends the log. */
  rollBack(): void {
    const { resyncLog = [] } = this;
    this.resyncLog = undefined;
    this.patchLog.clear();
    for (const [block, content] of resyncLog) this.write(block, content);
    this.flush();
  }

  /** Overwrites the file in place, as `cp` does. Without `source`, truncates the file. */
  overwrite(source?: MemoryImage): void {
    this.#visible = new Map(source?.blocks);
    this.#unflushed = [...this.#visible];
    this.#durable.clear();
    this.flush();
    this.revision = source?.revision ?? 0;
    if (source === undefined) this.file = "truncated";
  }

  filesOf(volume: string): Map<string, string> {
    const own = [...this.#visible].filter(([block]) => block.startsWith(`${volume}/`));
    return directoryOf(own.map(([block, content]) => [block.slice(volume.length + 1), content]));
  }
}

function store(blocks: Map<string, string>, block: string, content: string): void {
  if (content === "") blocks.delete(block);
  else blocks.set(block, content);
}
