import type { PromiseId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import type { Tombstone } from "./records.ts";
import type { SupervisorOptions } from "../options.ts";

/** IDs of released promises, oldest first. An award for any of these promises is a late duplicate. */
export class Tombstones {
  readonly #options: SupervisorOptions;
  readonly #since = new Map<PromiseId, Instant>();

  constructor(options: SupervisorOptions) {
    this.#options = options;
  }

  has(promise: PromiseId): boolean {
    return this.#since.has(promise);
  }

  /** Loads stored tombstones, which may be in any order. Their age restarts, because the wall clock may be wrong. */
  load(records: readonly Tombstone[], now: Instant): void {
    const oldestFirst = records.toSorted((a, b) => a.atMs - b.atMs || (a.promise < b.promise ? -1 : 1));
    for (const { promise } of oldestFirst) this.#since.set(promise, now);
  }

  /** Adds a tombstone and returns the record to persist. */
  add(promise: PromiseId, wallMs: number, now: Instant): Tombstone {
    this.#since.delete(promise);
    this.#since.set(promise, now);
    return { kind: "tombstone", promise, atMs: wallMs };
  }

  /**
   * Drops tombstones that exceed the age or count limit. Returns their ids, which the caller must delete from
   * disk.
   */
  prune(now: Instant): readonly PromiseId[] {
    const removed: PromiseId[] = [];
    for (const [promise, since] of this.#since) {
      const isOld = since + this.#options.forgetAfterMs <= now;
      if (!isOld && this.#since.size <= this.#options.tombstonesMax) break;
      this.#since.delete(promise);
      removed.push(promise);
    }
    return removed;
  }
}
