/**
 * A cache of files that a runtime derives from an image, such as a VM's root disk. An entry is a directory
 * that lasts as long as the image's unpacked layers do.
 */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { readIfExists } from "../../linux/files.ts";
import { KeyedMutex } from "../../model/keyed-mutex.ts";
import { runProgram } from "../../linux/run-program.ts";

/** Lists an entry's layers. The file is written last, and so marks a complete entry. */
const layersFile = ".layers";
const syncTimeoutMs = 600_000;

export interface CacheEntry {
  /** 32 hexadecimal digits. */
  readonly key: string;
  readonly directory: string;
}

export class ImageCache {
  readonly #directory: string;
  readonly #locks = new KeyedMutex();

  constructor(directory: string) {
    this.#directory = directory;
  }

  /**
   * Returns the entry for the layers, and first calls `build` to fill its directory if the entry is missing.
   * `variant` names any other input of `build`.
   */
  ensure(
    layers: readonly string[],
    build: (entry: CacheEntry) => Promise<void>,
    variant = "",
  ): Promise<CacheEntry> {
    const key = createHash("sha256")
      .update(JSON.stringify([layers, variant]))
      .digest("hex")
      .slice(0, 32);
    const entry = { key, directory: join(this.#directory, key) };
    return this.#locks.run(key, async () => {
      if (isCurrent(entry)) return entry;
      await remove(entry);
      await mkdir(entry.directory, { recursive: true, mode: 0o700 });
      try {
        await build(entry);
        await sync(entry);
      } catch (error) {
        await remove(entry);
        throw error;
      }
      await writeFile(join(entry.directory, layersFile), layers.join("\n"));
      return entry;
    });
  }

  /**
   * Removes incomplete entries, and entries whose image is gone. Calls `release` before each removal. Skips an
   * entry that is being built. Rejects with the first failure, after it has tried every entry.
   */
  async prune(release?: (entry: CacheEntry) => Promise<void>): Promise<void> {
    if (!existsSync(this.#directory)) return;
    const failures: unknown[] = [];
    for (const key of await readdir(this.#directory)) {
      const entry = { key, directory: join(this.#directory, key) };
      if (this.#locks.isHeld(key) || isCurrent(entry)) continue;
      const discard = async (): Promise<void> => {
        await release?.(entry);
        await remove(entry);
      };
      await this.#locks.run(key, discard).catch((error: unknown) => failures.push(error));
    }
    if (failures.length > 0) throw failures[0];
  }
}

function isCurrent({ directory }: CacheEntry): boolean {
  const layers = readIfExists(join(directory, layersFile))?.split("\n");
  return layers?.every((layer) => existsSync(layer)) ?? false;
}

/** Flushes the entry's files, so that a power loss cannot leave a complete entry with truncated files. */
async function sync({ directory }: CacheEntry): Promise<void> {
  const { exitCode, stderr } = await runProgram(["sync", "-f", directory], { timeoutMs: syncTimeoutMs });
  if (exitCode !== 0) throw new Error(`cannot flush ${directory}: ${stderr.trim()}`);
}

function remove({ directory }: CacheEntry): Promise<void> {
  return rm(directory, { recursive: true, force: true });
}
