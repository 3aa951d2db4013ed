/** The contents of a store and the changes to it, as plain data for the log and for snapshots. */
import type { ValueConditions } from "../../../model/storage/store.ts";

export interface StoredValue {
  readonly key: string;
  readonly version: number;
  /** The value, encrypted if it is a secret. */
  readonly content: Uint8Array;
  /** Length of the plaintext in bytes. */
  readonly bytes: number;
  readonly secret: boolean;
}

export interface StoreState {
  /** The last version number that was issued to a value. */
  readonly version: number;
  /** Values sorted by key. */
  readonly values: readonly StoredValue[];
}

export const emptyStore: StoreState = { version: 0, values: [] };

export type StoreChange = ValueConditions &
  (
    | ({ readonly kind: "put" } & Omit<StoredValue, "version">)
    | { readonly kind: "remove"; readonly key: string }
  );

const versionsPerEpoch = 1_000_000_000;

/**
 * Returns the version number for the next write. A store that was recovered, restored or created again after
 * a deletion cannot know the last number that was issued. Each of these events starts a new epoch, whose
 * version numbers are higher than those of all earlier epochs. An old `If-Match` therefore never matches a
 * new value.
 */
export function nextVersion({ version }: StoreState, epoch: number): number {
  return Math.max(version, (epoch - 1) * versionsPerEpoch) + 1;
}

export function valueIn({ values }: StoreState, key: string): StoredValue | undefined {
  return values.find((value) => value.key === key);
}

export function bytesIn({ values }: Pick<StoreState, "values">): number {
  return values.reduce((sum, { bytes }) => sum + bytes, 0);
}
