/**
 * Key-value access to the store that holds a namespace's configs. A store that does not exist yet reads as
 * empty. With `stale`, a read works without quorum and may return outdated values.
 */
import type { StoresApi } from "../../api/stores.ts";
import type { WriteOptions } from "../../api/writes.ts";
import { configStoreName as name } from "../../model/storage/config.ts";
import { ok, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { Entropy } from "../../ports/entropy.ts";

type AsyncOutcome<T> = Promise<Outcome<T, Problem>>;

export class ConfigValues {
  readonly #stores: StoresApi;
  readonly #entropy: Entropy;

  constructor(stores: StoresApi, entropy: Entropy) {
    this.#stores = stores;
    this.#entropy = entropy;
  }

  async keys(namespace: string, prefix: string, stale: boolean): AsyncOutcome<readonly string[]> {
    const found = await this.#stores.values({ namespace, name }, { prefix, stale });
    if (found.ok) return ok(found.value.values.map(({ key }) => key));
    return found.error.code === "not-found" ? ok([]) : found;
  }

  async get(namespace: string, key: string, stale: boolean): AsyncOutcome<Uint8Array | undefined> {
    const found = await this.#stores.get({ namespace, name }, key, { stale });
    if (found.ok) return ok(found.value.bytes);
    return found.error.code === "not-found" ? ok(undefined) : found;
  }

  /**
   * Creates a value, or returns false if the key exists. The caller seals secrets itself, because the store
   * would decrypt a value marked `secret` for any reader.
   */
  async add(namespace: string, key: string, bytes: Uint8Array): AsyncOutcome<boolean> {
    const value = { key, bytes, secret: false };
    const put = await this.#stores.put({ namespace, name }, value, { ifAbsent: true }, this.#request());
    if (put.ok) return ok(true);
    return put.error.code === "changed" ? ok(false) : put;
  }

  remove(namespace: string, key: string): AsyncOutcome<unknown> {
    return this.#stores.remove({ namespace, name }, key, {}, this.#request());
  }

  #request(): WriteOptions {
    return { requestId: Buffer.from(this.#entropy.bytes(16)).toString("hex") };
  }
}
