/**
 * An in-memory cache of the certificate values in the ingress's store. Refreshes and writes are serialized,
 * so a slow refresh never overwrites a later write.
 */
import { sleep } from "../../../client/sleep.ts";
import type { StoreClient } from "../../../client/store-client.ts";
import type { Holding } from "../../../model/storage/lock.ts";
import { ignoreNotFound, hasCode } from "../../../model/problems/problem.ts";
import type { StoreKey } from "../../../model/storage/store.ts";
import { keyOf, kindOf, readStored, type Kind, type Stored } from "./stored.ts";

export type Values = Pick<StoreClient, "values" | "get" | "put" | "remove">;

export class Mirror {
  readonly #stores: Values;
  readonly #store: StoreKey;
  readonly #known = new Map<string, { readonly version: number; readonly value: Stored[Kind] | undefined }>();
  #last: Promise<unknown> = Promise.resolve();
  /** A counter that increases whenever a refresh changes the cache. */
  changes = 0;
  /** Whether the last refresh was answered by a voter without quorum, and so may be outdated. */
  isStale = false;
  /** Number of keys and bytes in the whole store, as of the last refresh. */
  used = { keys: 0, bytes: 0 };

  constructor(stores: Values, store: StoreKey) {
    this.#stores = stores;
    this.#store = store;
  }

  get<K extends Kind>(kind: K, host?: string): Stored[K] | undefined {
    return this.#known.get(keyOf(kind, host))?.value as Stored[K] | undefined;
  }

  all<K extends Kind>(kind: K): readonly Stored[K][] {
    const prefix = `${keyOf(kind)}:`;
    return [...this.#known].flatMap(([key, { value }]) =>
      value !== undefined && key.startsWith(prefix) ? [value as Stored[K]] : [],
    );
  }

  /**
   * Reloads the values of the given kinds. With `stale`, accepts a response from a voter that has no quorum.
   * Such a response may be outdated, so the cache takes only newer values from it, and removes no value.
   */
  refresh(wanted: readonly Kind[], reading: { readonly stale?: boolean } = {}): Promise<void> {
    return this.#serialized(async () => {
      const listing = await this.#stores.values(this.#store, reading).catch(ignoreNotFound);
      this.isStale = listing?.freshness.source === "member";
      const values = listing?.values ?? [];
      this.used = { keys: values.length, bytes: values.reduce((sum, { bytes }) => sum + bytes, 0) };
      const listed = values.filter(({ key }) => wanted.some((one) => one === kindOf(key)));
      for (const { key, version } of listed) {
        const had = this.#known.get(key)?.version ?? -1;
        if (version === had || (this.isStale && version < had)) continue;
        const read = await this.#stores.get(this.#store, key, reading);
        if (read === undefined || (read.isStale && read.version <= had)) continue;
        this.#known.set(key, { version: read.version, value: readStored(key, read.bytes) });
        this.changes += 1;
      }
      // Remove nothing from the cache if the response may be outdated, or if a `stale` read did not find the
      // store. The proxy then keeps serving its certificates, even if the store was deleted.
      if (this.isStale || (listing === undefined && reading.stale === true)) return;
      const keys = new Set(listed.map(({ key }) => key));
      for (const key of this.#known.keys()) if (!keys.has(key) && this.#known.delete(key)) this.changes += 1;
    });
  }

  put<K extends Kind>(kind: K, value: Stored[K], ifHeld: Holding): Promise<void> {
    const key = keyOf(kind, "host" in value ? String(value.host) : undefined);
    const secret = kind !== "pace" && kind !== "notes";
    return this.#serialized(async () => {
      const { version } = await this.#stores.put(this.#store, key, JSON.stringify(value), { secret, ifHeld });
      this.#known.set(key, { version, value });
    });
  }

  /**
   * Updates the stored value of an ACME certificate with a compare-and-set. If another writer, such as
   * `muster ingress certificate --renew`, has changed the value since the last refresh, skips the update and
   * reloads the value.
   */
  updateOrdered(
    host: string,
    change: (ordered: Stored["ordered"]) => Stored["ordered"],
    ifHeld: Holding,
  ): Promise<void> {
    const key = keyOf("ordered", host);
    return this.#serialized(async () => {
      const [ifVersion, before] = [this.#known.get(key)?.version, this.get("ordered", host)];
      if (ifVersion === undefined || before === undefined) return;
      const value = change(before);
      try {
        const conditions = { secret: true, ifHeld, ifVersion };
        const { version } = await this.#stores.put(this.#store, key, JSON.stringify(value), conditions);
        this.#known.set(key, { version, value });
      } catch (error) {
        if (!hasCode(error, "changed")) throw error;
        const read = await this.#stores.get(this.#store, key);
        if (read === undefined) this.#known.delete(key);
        else this.#known.set(key, { version: read.version, value: readStored(key, read.bytes) });
      }
    });
  }

  remove(kind: Kind, host: string, ifHeld: Holding): Promise<void> {
    return this.#serialized(async () => {
      await this.#stores.remove(this.#store, keyOf(kind, host), { ifHeld });
      this.#known.delete(keyOf(kind, host));
    });
  }

  #serialized(work: () => Promise<void>): Promise<void> {
    const done = this.#last.then(() => retryIfRateLimited(work));
    this.#last = done.catch(() => {});
    return done;
  }
}

/**
 * Retries `work` while the store rate-limits requests. Many queued hosts can exceed the store's write rate,
 * and an ACME order that is not saved cannot be resumed.
 */
async function retryIfRateLimited(work: () => Promise<void>): Promise<void> {
  for (let tries = 1; ; tries += 1) {
    try {
      return await work();
    } catch (error) {
      if (tries === 10 || !hasCode(error, "too-many-requests")) throw error;
      await sleep(200);
    }
  }
}
