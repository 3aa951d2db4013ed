/**
 * The client for stores (`client.stores`), which hold small versioned values. Refusals are thrown as
 * ProblemError. A failed condition has the code `changed`.
 */
import type { Route } from "../api/routes.ts";
import type { Holding, LockLine } from "../model/storage/lock.ts";
import { ProblemError } from "../model/problems/problem.ts";
import {
  type RecoveryConsent,
  valueKeyPattern,
  valueKeyRule,
  type ReadValue,
  type StoreKey,
  type StoreView,
  type ValueConditions,
  type ValuesView,
  type ValueWritten,
} from "../model/storage/store.ts";
import type { ResponseOf, Item, RequestOf } from "./http/calls.ts";
import type { CallOptions } from "./http/send.ts";
import { writeHeaders } from "./http/write-headers.ts";
import { staleHeader } from "../api/reads.ts";

/** The request functions of MusterClient, which include failover. */
export interface StoreRequests {
  json<const R extends Route>(route: R, sent: RequestOf<R>, options?: CallOptions): Promise<ResponseOf<R>>;
  lines<const R extends Route>(route: R, sent: RequestOf<R>, signal: AbortSignal): AsyncIterable<Item<R>>;
  buffered<const R extends Route>(
    route: R,
    sent: RequestOf<R>,
  ): Promise<{ readonly headers: Headers; readonly bytes: Uint8Array }>;
}

interface Reading {
  /** Without a quorum, accepts the last known state of one member of the store's cohort. */
  readonly stale?: boolean;
}

export class StoreClient {
  readonly #requests: StoreRequests;

  constructor(requests: StoreRequests) {
    this.#requests = requests;
  }

  async list(namespace?: string): Promise<readonly StoreView[]> {
    return (
      await this.#requests.json("GET /v1/stores", { query: namespace === undefined ? {} : { namespace } })
    ).stores;
  }

  /** Throws `not-found` if the store does not exist. */
  values(store: StoreKey, query: Reading & { readonly prefix?: string } = {}): Promise<ValuesView> {
    return this.#requests.json("GET /v1/stores/:namespace/:name/values", { key: store, query });
  }

  /** Returns undefined if the value or the store does not exist. */
  async get(store: StoreKey, key: string, query: Reading = {}): Promise<ReadValue | undefined> {
    try {
      const sent = { key: valueAt(store, key), query };
      const { headers, bytes } = await this.#requests.buffered(
        "GET /v1/stores/:namespace/:name/values/:key",
        sent,
      );
      const version = Number(headers.get("etag")?.slice(1, -1));
      return { bytes, version, secret: headers.has("muster-secret"), isStale: headers.has(staleHeader) };
    } catch (error) {
      const problem = error instanceof ProblemError ? error.problem : undefined;
      if (problem?.code === "not-found" && problem.isUnknownRoute !== true) return undefined;
      throw error;
    }
  }

  /** A string is stored as UTF-8. The first write creates the store. */
  async put(
    store: StoreKey,
    key: string,
    bytes: Uint8Array | string,
    { secret, ...conditions }: ValueConditions & { readonly secret?: boolean } = {},
  ): Promise<ValueWritten> {
    const content = typeof bytes === "string" ? new TextEncoder().encode(bytes) : bytes;
    const sent = { key: valueAt(store, key), query: secret === true ? { secret } : {}, content };
    return this.#requests.json("PUT /v1/stores/:namespace/:name/values/:key", sent, writing(conditions));
  }

  async remove(store: StoreKey, key: string, conditions: ValueConditions = {}): Promise<ValueWritten> {
    const sent = { key: valueAt(store, key) };
    return this.#requests.json("DELETE /v1/stores/:namespace/:name/values/:key", sent, writing(conditions));
  }

  /** Streams the lock's state until `signal` aborts. Use `withLock` to hold a lock safely. */
  lock(
    store: StoreKey,
    lock: string,
    signal: AbortSignal,
    query: { readonly keep?: boolean; readonly confirm?: boolean } = {},
  ): AsyncIterable<LockLine> {
    const sent = { key: { ...store, lock }, query };
    return this.#requests.lines("GET /v1/stores/:namespace/:name/locks/:lock", sent, signal);
  }

  confirmLock(store: StoreKey, lock: string, holder: string, signal: AbortSignal): Promise<object> {
    const sent = { key: { ...store, lock }, query: { holder } };
    return this.#requests.json("POST /v1/stores/:namespace/:name/locks/:lock", sent, { signal });
  }

  unlock(store: StoreKey, { lock, fence }: Holding, signal: AbortSignal): Promise<object> {
    const sent = { key: { ...store, lock }, query: { fence } };
    return this.#requests.json("DELETE /v1/stores/:namespace/:name/locks/:lock", sent, { signal });
  }

  /** Deletes the store with all its contents. Throws `not-found` if the store does not exist. */
  delete(store: StoreKey): Promise<{ readonly changed: boolean }> {
    return this.#requests.json("DELETE /v1/stores/:namespace/:name", { key: store }, writing({}));
  }

  /** Returns a consistent snapshot of all values, with secret values encrypted. */
  saved(store: StoreKey, query: Reading = {}) {
    return this.#requests.json("GET /v1/stores/:namespace/:name/backup", { key: store, query });
  }

  recover(store: StoreKey, body: RecoveryConsent): Promise<StoreView> {
    return this.#requests.json("POST /v1/stores/:namespace/:name/recovery", { key: store, body });
  }
}

/**
 * Validates the key on the client too, because `..` or an empty key would turn the URL into a different
 * request.
 */
function valueAt({ namespace, name }: StoreKey, key: string) {
  if (valueKeyPattern.test(key)) return { namespace, name, key };
  throw new ProblemError({
    code: "invalid-request",
    message: `${JSON.stringify(key)} is not ${valueKeyRule}`,
  });
}

function writing({ ifVersion, ifAbsent, ifHeld }: ValueConditions): CallOptions {
  return {
    headers: {
      ...writeHeaders(),
      ...(ifVersion === undefined ? {} : { "if-match": `"${ifVersion}"` }),
      ...(ifHeld === undefined ? {} : { "if-held": `${ifHeld.lock}=${ifHeld.fence}` }),
      ...(ifAbsent === true ? { "if-none-match": "*" } : {}),
    },
  };
}
