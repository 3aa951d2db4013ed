/** Stores: small versioned values of a namespace. Each store is a cohort without replicas (docs/internals/protocols/stores.md). */
import type { Holding } from "./lock.ts";
import type { Problem } from "../problems/problem.ts";
import { formatDocument } from "./document.ts";

export interface StoreKey {
  readonly namespace: string;
  readonly name: string;
}

export const valueBytesMax = 128 * 1024;
/** Limit on the total size of a store's values. */
export const storeBytesMax = 4 * 1024 * 1024;
export const storeKeysMax = 1_000;
/** Maximum number of stores per namespace. */
export const storesMax = 100;
export const writesPerSecond = 20;
export const writeBurstMax = 100;
export const valueKeyLengthMax = 255;

/**
 * The key that asks a program with `api: namespace` to pause. Editors may set and remove this key in that
 * program's store.
 */
export const pauseKey = "muster.pause";

/** The only key whose value viewers may read, unless the value is secret. */
export const publicStatusKey = "muster.status";

/** The restore of a fleet omits this key, so that a program can tell the restored fleet from the original. */
export const lineageKey = "muster.lineage";

/** The key that `muster remove` writes last to an add-on's store. Only operators may write this key. */
export const removalMarkerKey = "muster.removed";

/** The only program store in which editors may write values: those with `sharedKeyPrefix`. */
export const leaseStoreName = "pod-api";
export const sharedKeyPrefix = "shared.";

/** Returns the key that names a shared key's deployment. Only those who may change the deployment may write the shared key. */
export function reservationOf(sharedKey: string): string {
  return sharedKey.replace(sharedKeyPrefix, "owner.");
}

/** A key must be a URL path segment without escapes, and must not look like a command-line flag. */
export const valueKeyPattern = new RegExp(`^[A-Za-z0-9_][A-Za-z0-9_.:@=+-]{0,${valueKeyLengthMax - 1}}$`);
export const valueKeyRule = `a key of at most ${valueKeyLengthMax} letters, digits and _ . : @ = + -, which begins with a letter, a digit or _`;

/** Deployment names cannot contain a colon, so a store's cohort never collides with a deployment's. */
export const storePrefix = "store:";

/** Returns the key under which the store's cohort and its record are known. */
export function cohortKeyOf({ namespace, name }: StoreKey): StoreKey {
  return { namespace, name: `${storePrefix}${name}` };
}

/** Returns whether a cohort record, spec or index entry belongs to a store. */
export function isStore({ name }: { readonly name: string }): boolean {
  return name.startsWith(storePrefix);
}

export function storeKeyOf({ namespace, name }: StoreKey): StoreKey {
  return { namespace, name: name.slice(storePrefix.length) };
}

/** Formats a store's name, such as `shop/settings`. */
export function storeName({ namespace, name }: StoreKey): string {
  return `${namespace}/${name}`;
}

export const storeLabelPrefix = "the store ";

/** Names any cohort in a message: `shop/web`, or `the store shop/web`. */
export function formatCohortName(cohort: StoreKey & { readonly documentName?: string }): string {
  if (cohort.documentName !== undefined) return formatDocument({ ...cohort, name: cohort.documentName });
  return isStore(cohort) ? `${storeLabelPrefix}${storeName(storeKeyOf(cohort))}` : storeName(cohort);
}

/** The conditions of a write. The write is refused as `changed` unless all given conditions hold. */
export interface ValueConditions {
  readonly ifVersion?: number;
  readonly ifAbsent?: boolean;
  readonly ifHeld?: Holding;
}

/** A value's metadata, without its content. */
export interface ValueView {
  readonly key: string;
  /** Greater than every version that the store has assigned before. */
  readonly version: number;
  /** The length of the content. */
  readonly bytes: number;
  readonly secret: boolean;
}

export interface StoreFreshness {
  /**
   * `steward`: the leader confirmed with a majority that nothing is newer. `member`: the last known state of
   * one member of the store's cohort.
   */
  readonly source: "steward" | "member";
  /** The name of the machine. */
  readonly node: string;
}

export interface ValuesView {
  readonly values: readonly ValueView[];
  readonly freshness: StoreFreshness;
}

export interface ReadValue {
  readonly bytes: Uint8Array;
  readonly version: number;
  readonly secret: boolean;
  /**
   * Whether the value was read from a cohort member while the store had no quorum, and so may be outdated.
   */
  readonly isStale: boolean;
}

export interface ValueWritten {
  /** The value's new version. After a removal, the store's latest version. */
  readonly version: number;
  readonly changed: boolean;
}

export interface StoreView extends StoreKey {
  /** Names of the voting nodes. */
  readonly voters: readonly string[];
  /** How many more live voters the store should have. Absent if it has enough. */
  readonly missingVoters?: number;
  /** `keys`, `bytes` and `freshness` are absent if no member of the store's cohort responds. */
  readonly keys?: number;
  readonly bytes?: number;
  readonly freshness?: StoreFreshness;
}

/** The remains of a backup add-on that was deleted without `muster remove` (ended-backups.ts). */
export interface EndedBackups {
  readonly addOn: StoreKey;
  /** The names of the data that the add-on covered last. */
  readonly data: readonly string[];
  readonly hasRepository: boolean;
  /** The arguments of `muster add`. Absent for a viewer, and if the add-on has not stored them. */
  readonly arguments?: readonly string[];
}

/** A polled list of stores, which add-ons apply like a line of the watch. */
export interface StoresLine {
  readonly stores: readonly StoreView[];
  readonly endedBackups?: readonly EndedBackups[];
}

/** Describes the writes that a recovery of a store with these voters loses. */
export function recoveryLoss({ voters }: { readonly voters: readonly string[] }): string {
  return voters.length === 1
    ? "the writes that the voter accepted while the other machine was off or unreachable"
    : "the last writes, which only the lost voters may have";
}

/** The confirmations that a user gives for a store's recovery. */
export interface RecoveryConsent {
  /** The user confirms that the lost voters are powered off. */
  readonly lostAreOff?: boolean;
  /** Recovers even if no live node has a copy of the store. */
  readonly evenEmpty?: boolean;
}

/** A store in a backup. Locks are omitted, because no lock holder survives the restore of a fleet. */
export interface SavedStore extends StoreKey {
  readonly epoch: number;
  /** The last version that the store assigned. */
  readonly version: number;
  /** `content` is base64, and is sealed for a secret. */
  readonly values: readonly (ValueView & { readonly content: string })[];
}

export function valueTooLarge(): Problem {
  return {
    code: "invalid-request",
    message: `the value is larger than ${valueBytesMax / 1024} KiB; nothing was changed`,
    next: "split it over several keys, or keep it in a volume",
  };
}
