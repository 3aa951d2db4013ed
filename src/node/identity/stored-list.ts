/** A list in one record of the node's local database. Each write is durable. */
import * as v from "valibot";
import type { Store } from "../../ports/store.ts";

export class StoredList<T extends { readonly id: string }> {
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
  async add(entry: T): Promise<T> {
    const isSame = ({ id }: T): boolean => id === entry.id;
    return (await this.change((all) => (all.some(isSame) ? all : [...all, entry]))).find(isSame) ?? entry;
  }

  async remove(ids: ReadonlySet<string>): Promise<void> {
    await this.change((all) =>
      all.some(({ id }) => ids.has(id)) ? all.filter(({ id }) => !ids.has(id)) : all,
    );
  }

  /** Replaces the list, and returns the new one. Writes nothing if `changed` returns its argument. */
  change(changed: (all: readonly T[]) => readonly T[]): Promise<readonly T[]> {
    const result = this.#last.then(async () => {
      const before = await this.all();
      const after = changed(before);
      const value = new TextEncoder().encode(JSON.stringify(after));
      if (after !== before) await this.#store.commit([{ kind: "put", table: "node", key: this.#key, value }]);
      return after;
    });
    this.#last = result.catch(() => undefined);
    return result;
  }
}
