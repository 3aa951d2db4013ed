/**
 * A list of expiring entries, kept in one record of the node's local database. Each write is durable and
 * drops the expired entries.
 */
import * as v from "valibot";
import type { Store } from "../../ports/store.ts";

interface Expiring {
  readonly id: string;
  readonly expiresAtMs: number;
}

export class ExpiringList<T extends Expiring> {
  readonly #store: Pick<Store, "get" | "commit">;
  readonly #key: string;
  readonly #schema: v.GenericSchema<unknown, readonly T[]>;
  /** Serializes writes, because each one replaces the entire record. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(
    store: Pick<Store, "get" | "commit">,
    { key, entry }: { readonly key: string; readonly entry: v.GenericSchema<unknown, T> },
  ) {
    this.#store = store;
    this.#key = key;
    this.#schema = v.array(entry);
  }

  async all(): Promise<readonly T[]> {
    const stored = await this.#store.get("node", this.#key);
    if (stored === undefined) return [];
    const parsed: unknown = JSON.parse(new TextDecoder().decode(stored));
    return v.parse(this.#schema, parsed);
  }

  /** Adds the entry unless one with its id exists. Returns the stored entry. */
  add(entry: T, nowMs: number): Promise<T> {
    const added = this.#last.then(() => this.#add(entry, nowMs));
    this.#last = added.catch(() => undefined);
    return added;
  }

  async #add(entry: T, nowMs: number): Promise<T> {
    const all = await this.all();
    const earlier = all.find(({ id }) => id === entry.id);
    if (earlier !== undefined) return earlier;
    const kept = [...all.filter(({ expiresAtMs }) => expiresAtMs >= nowMs), entry];
    const value = new TextEncoder().encode(JSON.stringify(kept));
    await this.#store.commit([{ kind: "put", table: "node", key: this.#key, value }]);
    return entry;
  }
}
