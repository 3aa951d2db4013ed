import type { PromiseId } from "../../../model/ids.ts";
import type { Tombstone } from "../protocol.ts";
import type { SupervisorOptions } from "../options.ts";

/** IDs of released promises, oldest first. An award for any of these promises is a late duplicate. */
export class Tombstones {
  readonly #options: SupervisorOptions;
  readonly #atMs = new Map<PromiseId, number>();

  constructor(options: SupervisorOptions) {
    this.#options = options;
  }

  has(promise: PromiseId): boolean {
    return this.#atMs.has(promise);
  }

  /** Loads stored tombstones, which may be in any order. */
  load(records: readonly Tombstone[]): void {
    const oldestFirst = records.toSorted((a, b) => a.atMs - b.atMs || (a.promise < b.promise ? -1 : 1));
    for (const { promise, atMs } of oldestFirst) this.#atMs.set(promise, atMs);
  }

  /** Adds a tombstone and returns the record to persist. */
  add(promise: PromiseId, wallMs: number): Tombstone {
    this.#atMs.delete(promise);
    this.#atMs.set(promise, wallMs);
    return { kind: "tombstone", promise, atMs: wallMs };
  }

  /**
   * Drops tombstones that exceed the age or count limit. Returns their ids, which the caller must delete from
   * disk.
   */
  prune(wallMs: number): readonly PromiseId[] {
    const removed: PromiseId[] = [];
    for (const [promise, atMs] of this.#atMs) {
      const isOld = atMs + this.#options.forgetAfterMs <= wallMs;
      if (!isOld && this.#atMs.size <= this.#options.tombstonesMax) break;
      this.#atMs.delete(promise);
      removed.push(promise);
    }
    return removed;
  }
}
