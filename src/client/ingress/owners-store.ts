/**
 * The table of which namespace and deployment owns each host name. The table is one value in the ingress's
 * store, and every ingress controller updates the value with compare-and-set.
 */
import * as v from "valibot";
import type { Owners } from "../../model/ingress/owners.ts";
import { hasCode } from "../../model/problems/problem.ts";
import type { StoreKey } from "../../model/storage/store.ts";
import type { StoreClient } from "../store-client.ts";

const key = "owners";
const attemptsMax = 10;
const schema = v.array(
  v.tuple([
    v.pipe(v.string(), v.regex(/^(\*\.)?[a-z\d.-]{1,253}$/)),
    v.object({
      namespace: v.string(),
      places: v.record(v.pipe(v.string(), v.regex(/^(:\d+|\/[\w.~@/-]{0,256})$/)), v.string()),
      unnamedSinceMs: v.optional(v.number()),
      priority: v.optional(v.number()),
    }),
  ]),
);

/** Serializes the owners deterministically. */
export function ownersText(owners: Owners): string {
  const byName = (a: readonly [string, unknown], b: readonly [string, unknown]) => (a[0] < b[0] ? -1 : 1);
  const rows = [...owners].toSorted(byName).map(([host, { namespace, places, unnamedSinceMs, priority }]) => {
    const sorted = Object.fromEntries(Object.entries(places).toSorted(byName));
    return [host, { namespace, places: sorted, unnamedSinceMs, priority }];
  });
  return JSON.stringify(rows);
}

/** Parses the output of `ownersText`. Any other text yields no owners. */
export function ownersIn(text: string): Owners {
  try {
    return new Map(v.parse(schema, JSON.parse(text)));
  } catch {
    return new Map();
  }
}

export class OwnersStore {
  readonly #stores: Pick<StoreClient, "get" | "put">;
  readonly #store: StoreKey;
  #version: number | undefined;
  /** Undefined until the first read. */
  owners: Owners | undefined;

  constructor(stores: Pick<StoreClient, "get" | "put">, store: StoreKey) {
    this.#stores = stores;
    this.#store = store;
  }

  /**
   * Refreshes `owners`. If the store has no quorum, accepts a possibly stale value, unless that value is
   * older than the cached table.
   */
  async read(): Promise<void> {
    const value = await this.#stores.get(this.#store, key, { stale: true });
    const had = this.#version ?? -1;
    if (value !== undefined && (value.version === had || (value.isStale && value.version < had))) return;
    this.owners = ownersIn(Buffer.from(value?.bytes ?? []).toString());
    this.#version = value?.version;
  }

  /** Throws `changed` if another ingress controller has written since the last read. */
  async write(owners: Owners): Promise<void> {
    const condition = this.#version === undefined ? { ifAbsent: true } : { ifVersion: this.#version };
    this.#version = (await this.#stores.put(this.#store, key, ownersText(owners), condition)).version;
    this.owners = owners;
  }

  /** Reads, applies `change` and writes. Retries if an ingress controller wrote in between. */
  async update(change: (owners: Owners) => Owners): Promise<void> {
    for (let attempt = 1; ; attempt += 1) {
      await this.read();
      const before = this.owners ?? new Map();
      const after = change(before);
      try {
        return ownersText(after) === ownersText(before) ? undefined : await this.write(after);
      } catch (error) {
        const isOvertaken = hasCode(error, "changed");
        if (!isOvertaken || attempt === attemptsMax) throw error;
      }
    }
  }
}
