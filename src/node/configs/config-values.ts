/**
 * Key-value access to the store that holds a namespace's configs. A store that does not exist yet reads as
 * empty.
 */
import type { AppliedRequest } from "../cohorts/routing/applied-requests.ts";
import type { Stores } from "../stores/stores.ts";
import type { ValueView } from "../../model/storage/store.ts";
import { configStoreName as name } from "../../model/storage/config.ts";
import { ok, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { Entropy } from "../../ports/entropy.ts";
import type { ReadOptions } from "../../api/reads.ts";
import type { WriteOptions } from "../../api/writes.ts";

type AsyncOutcome<T> = Promise<Outcome<T, Problem>>;

/** Lets the reads of one request use a member's copy if the store has no leader, and records whether one did. */
export class StaleFallback {
  isUsed = false;
  readonly #options: ReadOptions;

  constructor(options: ReadOptions = {}) {
    this.#options = options;
  }

  /** Only the reads before the first fallback wait for a leader. */
  get readOptions() {
    const onStale = (): void => {
      this.isUsed = true;
      this.#options.onStale?.();
    };
    return { stale: true, isPatient: !this.isUsed, onStale };
  }
}

/** False for a read that fails without a leader. */
export type Stale = StaleFallback | false;

export class ConfigValues {
  readonly #stores: Stores;
  readonly #entropy: Entropy;

  constructor(stores: Stores, entropy: Entropy) {
    this.#stores = stores;
    this.#entropy = entropy;
  }

  async keys(namespace: string, prefix: string, stale: Stale): AsyncOutcome<readonly string[]> {
    const found = await this.#stores.values({ namespace, name }, { prefix, ...(stale && stale.readOptions) });
    if (found.ok) return ok(found.value.values.map(({ key }) => key));
    return found.error.code === "not-found" ? ok([]) : found;
  }

  async get(namespace: string, key: string, stale: Stale): AsyncOutcome<Uint8Array | undefined> {
    const found = await this.#stores.get({ namespace, name }, key, { ...(stale && stale.readOptions) });
    if (found.ok) return ok(found.value.bytes);
    return found.error.code === "not-found" ? ok(undefined) : found;
  }

  /**
   * Creates a value, or returns false if the key exists. The caller seals secrets itself, because the store
   * would decrypt a value marked `secret` for any reader.
   */
  async add(namespace: string, key: string, bytes: Uint8Array, options: WriteOptions): AsyncOutcome<boolean> {
    const value = { key, bytes, secret: false };
    const put = await this.#stores.put({ namespace, name }, value, { ifAbsent: true }, options);
    if (put.ok) return ok(true);
    return put.error.code === "changed" ? ok(false) : put;
  }

  /** Returns the current keys that start with `prefix`, with the store's version of each value. */
  async list(namespace: string, prefix: string): AsyncOutcome<readonly ValueView[]> {
    const found = await this.#stores.values({ namespace, name }, { prefix });
    if (found.ok) return ok(found.value.values);
    return found.error.code === "not-found" ? ok([]) : found;
  }

  /** Removes a listed value, or returns false if it has been removed or replaced since. */
  async remove(
    namespace: string,
    { key, version }: ValueView,
    requestId = this.#entropy.bytes(16).toHex(),
    isGivenUp?: WriteOptions["isGivenUp"],
  ): AsyncOutcome<boolean> {
    const removed = await this.#stores.remove(
      { namespace, name },
      key,
      { ifVersion: version },
      { requestId, isGivenUp },
    );
    if (removed.ok) return ok(true);
    return removed.error.code === "changed" ? ok(false) : removed;
  }

  /** Adds the ID to the store's table of requests, by removing a key that no config has. */
  writeNothing(namespace: string, requestId: string): AsyncOutcome<unknown> {
    return this.#stores.remove({ namespace, name }, "none@0", {}, { requestId });
  }

  async applied(namespace: string, prefix: string): AsyncOutcome<readonly AppliedRequest[]> {
    const found = await this.#stores.route.applied({ namespace, name }, prefix);
    return !found.ok && found.error.code === "not-found" ? ok([]) : found;
  }
}

/** Returns the error for an object that a member's copy lacks. */
export function unconfirmedAbsence(subject: string, namespace: string): Problem {
  return {
    code: "no-quorum",
    message: `cannot determine whether ${subject} exists: this node reaches no leader of the store ${namespace}/${name}`,
    next: "retry from another node, or when most of the store's voters respond",
  };
}
