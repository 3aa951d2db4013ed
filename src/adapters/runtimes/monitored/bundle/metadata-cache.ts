/** Cache of each container's `meta.json`, which never changes after creation. */
import { existsSync } from "node:fs";
import { readMeta, type BundleMeta, type BundlePaths } from "./layout.ts";

export class BundleMetas {
  readonly #known = new Map<string, BundleMeta>();

  /** Returns the metadata, or undefined if it is missing or corrupt. */
  read(paths: BundlePaths): BundleMeta | undefined {
    const known = this.#known.get(paths.directory);
    if (known !== undefined || !existsSync(paths.meta)) return known;
    const meta = readMeta(paths);
    if (meta !== undefined) this.#known.set(paths.directory, meta);
    return meta;
  }

  /** Adds the metadata of a newly created container. */
  add(paths: BundlePaths, meta: BundleMeta): void {
    this.#known.set(paths.directory, meta);
  }

  /** Returns all cached entries. */
  all(): readonly BundleMeta[] {
    return [...this.#known.values()];
  }

  forget(paths: BundlePaths): void {
    this.#known.delete(paths.directory);
  }
}
