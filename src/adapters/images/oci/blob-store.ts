/**
 * Content-addressed store of raw blobs in `blobs/sha256/<hex>`. A blob is written to a temporary file,
 * verified, synced and renamed, so a file's content always matches its name.
 */
import { renameSync } from "node:fs";
import { mkdir, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { renameDurably } from "../../../linux/durable-file.ts";
import type { Descriptor } from "./manifest.ts";

export class BlobStore {
  readonly #directory: string;
  readonly #staging: string;
  readonly #partials = new Map<string, { readonly path: string; readonly scopes: readonly string[] }>();
  readonly #trash: string[] = [];

  /**
   * `staging` is a directory for temporary files, on the same filesystem as `directory`. The caller empties
   * it after a crash.
   */
  constructor(directory: string, staging: string) {
    this.#directory = join(directory, "sha256");
    this.#staging = staging;
  }

  async open(): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
  }

  path(digest: string): string {
    return join(this.#directory, digest.replace("sha256:", ""));
  }

  /** Returns the temporary path of a blob that is being added for one of `scopes`. The content is not verified yet. */
  partialPath(digest: string, scopes?: readonly string[]): string | undefined {
    const partial = this.#partials.get(digest);
    return (scopes?.some((one) => partial?.scopes.includes(one)) ?? true) ? partial?.path : undefined;
  }

  async has(descriptor: Descriptor): Promise<boolean> {
    try {
      const { size } = await stat(this.path(descriptor.digest));
      return size === descriptor.size;
    } catch {
      return false;
    }
  }

  read(digest: string): Promise<Uint8Array> {
    return readFile(this.path(digest));
  }

  async digests(): Promise<readonly string[]> {
    const names = await readdir(this.#directory);
    return names.filter((name) => /^[0-9a-f]{64}$/.test(name)).map((name) => `sha256:${name}`);
  }

  /** Removes the blob from the store immediately; `emptyTrash` frees its space later. */
  discard(digest: string): void {
    const away = join(this.#staging, Bun.randomUUIDv7());
    renameSync(this.path(digest), away);
    this.#trash.push(away);
  }

  async emptyTrash(): Promise<void> {
    for (let path = this.#trash.pop(); path !== undefined; path = this.#trash.pop())
      await rm(path, { force: true });
  }

  /** Calls `make` to write a verified and synced blob to an empty file, then renames it into the store. */
  async add(
    digest: string,
    make: (path: string) => Promise<void>,
    scopes: readonly string[] = [],
  ): Promise<void> {
    const part = join(this.#staging, `${Bun.randomUUIDv7()}.part`);
    this.#partials.set(digest, { path: part, scopes });
    try {
      await writeFile(part, "", { flag: "wx", mode: 0o600 });
      await make(part);
      await renameDurably(part, this.path(digest));
    } catch (error) {
      await rm(part, { force: true });
      throw error;
    } finally {
      this.#partials.delete(digest);
    }
  }
}
