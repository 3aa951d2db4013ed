/** The API for stores: values and locks. */
import type { Holding, LockLine } from "../model/storage/lock.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type {
  RecoveryConsent,
  ReadValue,
  SavedStore,
  StoreKey,
  StoreView,
  ValueConditions,
  ValuesView,
  ValueWritten,
} from "../model/storage/store.ts";
import type { WriteOptions, WaitingClient } from "./writes.ts";
import type { ReadOptions } from "./reads.ts";

export interface StoreReadOptions {
  /**
   * If the store has no quorum, allows reading the last state that one of its voters knows, which may be out
   * of date.
   */
  readonly stale?: boolean;
}

export interface Patience {
  /** Makes a stale read wait through an election, and through the start of this node's agent. */
  readonly isPatient?: boolean;
}

type ValueReadOptions = StoreReadOptions & ReadOptions & Patience;

type StoreResult<T> = Promise<Outcome<T, Problem>>;

export interface LockRequest {
  readonly lock: string;
  /** The caller's name, which is shown to waiters. */
  readonly by: string;
  /** If set, a holder that disconnects keeps the lock until it is released or its lease expires. */
  readonly keep: boolean;
  /** If true, the agent renews the lease only as long as the lock holder keeps calling `confirmLock`. */
  readonly confirm?: boolean;
  readonly signal: AbortSignal;
}

export interface StoresApi {
  /**
   * Requests a lock, and streams its state until the signal aborts. Creates the store if it does not exist.
   */
  lock(store: StoreKey, request: LockRequest): StoreResult<AsyncIterable<LockLine>>;
  /** Confirms that the lock holder is alive. `holder` is the id that the stream from `lock` reported. */
  confirmLock(store: StoreKey, lock: string, holder: string): StoreResult<Readonly<Record<never, never>>>;
  /** Releases a lock. Does nothing if the lock has passed to another holder. */
  unlock(store: StoreKey, holding: Holding): StoreResult<Readonly<Record<never, never>>>;
  /** Lists the stores of one namespace, or of all namespaces. */
  list(namespace: string | undefined): Promise<readonly StoreView[]>;
  /** Fails with `not-found` if the store does not exist. */
  values(store: StoreKey, options: ValueReadOptions & { readonly prefix?: string }): StoreResult<ValuesView>;
  get(store: StoreKey, key: string, options: ValueReadOptions): StoreResult<ReadValue>;
  /** Writes a value. Creates the store if it does not exist. */
  put(
    store: StoreKey,
    value: { readonly key: string; readonly bytes: Uint8Array; readonly secret: boolean },
    conditions: ValueConditions,
    options: WriteOptions,
  ): StoreResult<ValueWritten>;
  remove(
    store: StoreKey,
    key: string,
    conditions: ValueConditions,
    options: WriteOptions,
  ): StoreResult<ValueWritten>;
  /** Deletes the store with all its contents. */
  delete(store: StoreKey, options: WriteOptions): StoreResult<{ readonly changed: boolean }>;
  /** Returns a snapshot of the store for a backup. */
  saved(
    store: StoreKey,
    options: StoreReadOptions,
  ): StoreResult<{ readonly store: SavedStore; readonly isStale: boolean }>;
  /** Recovers the store after quorum loss, from the newest surviving log. */
  recover(store: StoreKey, consent: RecoveryConsent & WaitingClient): StoreResult<StoreView>;
}
