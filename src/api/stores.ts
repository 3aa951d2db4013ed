/** The API for stores: values and locks. */
import type { Holding, LockLine } from "../model/lock.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type {
  RecoveryConsent,
  ReadValue,
  SavedStore,
  StoreKey,
  StoreView,
  ValueConditions,
  ValuesView,
  ValueWritten,
} from "../model/store.ts";
import type { WriteOptions } from "./writes.ts";

export interface StoreReading {
  /** Without a majority, what a member knew last will do. */
  readonly stale?: boolean;
}

type StoreAnswer<T> = Promise<Outcome<T, Problem>>;

export interface LockRequest {
  readonly lock: string;
  /** The caller's name, for those who wait. */
  readonly by: string;
  /** A holder that leaves keeps the lock until it is released or its lease is over. */
  readonly keep: boolean;
  /** The lease is renewed only while the holder calls `confirmLock`. */
  readonly confirm?: boolean;
  readonly signal: AbortSignal;
}

export interface StoresApi {
  /** Lines until the signal aborts. The first lock founds the store. */
  lock(store: StoreKey, request: LockRequest): StoreAnswer<AsyncIterable<LockLine>>;
  /** `holder` is that of a line. */
  confirmLock(store: StoreKey, lock: string, holder: string): StoreAnswer<Readonly<Record<never, never>>>;
  /** Harmless when the lock has another holder by now. */
  unlock(store: StoreKey, holding: Holding): StoreAnswer<Readonly<Record<never, never>>>;
  /** Those of a namespace, or of all namespaces. */
  list(namespace: string | undefined): Promise<readonly StoreView[]>;
  /** `not-found` for a store that is not there. */
  values(store: StoreKey, options: StoreReading & { readonly prefix?: string }): StoreAnswer<ValuesView>;
  get(store: StoreKey, key: string, options: StoreReading): StoreAnswer<ReadValue>;
  /** The first write founds the store. */
  put(
    store: StoreKey,
    value: { readonly key: string; readonly bytes: Uint8Array; readonly secret: boolean },
    conditions: ValueConditions,
    options: WriteOptions,
  ): StoreAnswer<ValueWritten>;
  remove(
    store: StoreKey,
    key: string,
    conditions: ValueConditions,
    options: WriteOptions,
  ): StoreAnswer<ValueWritten>;
  /** With all that it has. */
  delete(store: StoreKey, options: WriteOptions): StoreAnswer<{ readonly changed: boolean }>;
  /** For a backup. */
  saved(
    store: StoreKey,
    options: StoreReading,
  ): StoreAnswer<{ readonly store: SavedStore; readonly isStale: boolean }>;
  /** Founds it anew from the newest log that is left. */
  recover(store: StoreKey, consent: RecoveryConsent): StoreAnswer<StoreView>;
}
