/** Stores: small versioned values of a namespace. Each store is a cohort without replicas (docs/internals/protocols/stores.md). */
import type { Holding } from "./lock.ts";
import type { Problem } from "./problem.ts";

export interface StoreKey {
  readonly namespace: string;
  readonly name: string;
}

export const valueBytesMax = 128 * 1024;
/** Of all values of a store together. */
export const storeBytesMax = 4 * 1024 * 1024;
export const storeKeysMax = 1_000;
/** Of one namespace. */
export const storesMax = 100;
export const writesPerSecond = 20;
export const writeBurstMax = 100;
export const valueKeyLengthMax = 255;

/** The one value that editors may set and remove in the store of a program with `api: namespace`: a request to pause. */
export const pauseKey = "muster.pause";

/** The value that `muster remove` writes last into an add-on's store. Only operators write it. */
export const removalMarkerKey = "muster.removed";

/** One segment of a URL's path without escapes, and no flag of a command. */
export const valueKeyPattern = new RegExp(`^[A-Za-z0-9_][A-Za-z0-9_.:@=+-]{0,${valueKeyLengthMax - 1}}$`);
export const valueKeyWords = `a key of at most ${valueKeyLengthMax} letters, digits and _ . : @ = + -, which begins with a letter, a digit or _`;

/** No deployment has a colon in its name, so a store's cohort meets none. */
export const storePrefix = "store:";

/** What the directory and the cohort call the store. */
export function cohortKeyOf({ namespace, name }: StoreKey): StoreKey {
  return { namespace, name: `${storePrefix}${name}` };
}

/** Of a charter, a spec or an entry of an index. */
export function isStore({ name }: { readonly name: string }): boolean {
  return name.startsWith(storePrefix);
}

export function storeKeyOf({ namespace, name }: StoreKey): StoreKey {
  return { namespace, name: name.slice(storePrefix.length) };
}

/** `shop/settings`. */
export function storeName({ namespace, name }: StoreKey): string {
  return `${namespace}/${name}`;
}

export const storeWords = "the store ";

/** For messages about any cohort: `shop/web`, or `the store shop/web`. */
export function cohortWords(cohort: StoreKey): string {
  return isStore(cohort) ? `${storeWords}${storeName(storeKeyOf(cohort))}` : storeName(cohort);
}

/** A write is refused as `changed` unless all of these hold. */
export interface ValueConditions {
  readonly ifVersion?: number;
  readonly ifAbsent?: boolean;
  readonly ifHeld?: Holding;
}

/** All but the content. */
export interface ValueView {
  readonly key: string;
  /** Greater than every version that the store has given before. */
  readonly version: number;
  /** The length of the content. */
  readonly bytes: number;
  readonly secret: boolean;
}

export interface StoreFreshness {
  /** `steward`: a majority has confirmed that nothing is newer. `member`: what one machine knew last. */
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
  /** It comes from a member without a majority, and may be outdated. */
  readonly isStale: boolean;
}

export interface ValueWritten {
  /** Of the value; after a removal, of the store. */
  readonly version: number;
  readonly changed: boolean;
}

export interface StoreView extends StoreKey {
  /** Names of machines. */
  readonly voters: readonly string[];
  /** These three are absent when no member answers. */
  readonly keys?: number;
  readonly bytes?: number;
  readonly freshness?: StoreFreshness;
}

/** What a recovery of a store with these voters does not find. */
export function recoveryLoss({ voters }: { readonly voters: readonly string[] }): string {
  return voters.length === 1
    ? "the writes that the voter took while the other machine was off or cut off"
    : "the last writes, which only the lost voters may have";
}

/** What a person says who has a store founded anew. */
export interface RecoveryConsent {
  /** The lost voters are off. */
  readonly lostAreOff?: boolean;
  /** Also when no machine that is up has a copy. */
  readonly evenEmpty?: boolean;
}

/** A store as a backup has it. Locks are left out: their holders do not outlive a fleet. */
export interface SavedStore extends StoreKey {
  readonly epoch: number;
  /** The last one that the store had given. */
  readonly version: number;
  /** `content` is in base64, and of a secret sealed. */
  readonly values: readonly (ValueView & { readonly content: string })[];
}

export function valueTooLarge(): Problem {
  return {
    code: "invalid-request",
    message: `the value is larger than ${valueBytesMax / 1024} KiB; nothing was changed`,
    next: "split it over several keys, or keep it in a volume",
  };
}
