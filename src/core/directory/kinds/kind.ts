/**
 * The definition of a record kind. A record is a list of entries, and each rule here applies to a single
 * entry.
 */
import type * as v from "valibot";

export interface Kind<Entry> {
  /** Checks an entry that comes from a peer or from disk. */
  readonly schema: v.GenericSchema<unknown, Entry>;
  /**
   * Returns the entry's unique name within its record, at most 63 characters. A kind with single-entry
   * records returns "".
   */
  readonly name: (entry: Entry) => string;
  /**
   * Merges two entries of the same name. Must be commutative, associative and idempotent, and return `a`
   * itself if `b` adds nothing.
   */
  readonly merge: (a: Entry, b: Entry) => Entry;
  /**
   * Returns the canonical one-line text of an entry. Nodes compare hashes of the text, so all Muster releases
   * in a fleet must produce the same text.
   */
  readonly text: (entry: Entry) => string;
  /** Returns a validation error for an entry that fits the schema but is invalid under this key. */
  readonly fault?: (entry: Entry, key: string) => string | undefined;
  /** Identifies tombstones, which are evicted when there are too many. If omitted, entries are kept forever. */
  readonly isTombstone?: (entry: Entry) => boolean;
  /** Identifies the entries of one-off runs, whose tombstones have a lower bound. */
  readonly isOneOff?: (entry: Entry) => boolean;
  /**
   * Returns whether a tombstone that outranks a live entry was meant for it. If not, the driver checks whether the
   * entry's object still exists. Omitted if the merge order alone keeps a tombstone from hiding a later object.
   */
  readonly deletes?: (tombstone: Entry, entry: Entry) => boolean;
  /**
   * Identifies the create operation that an entry comes from. Only for kinds whose first record must be
   * claimed before it is written (see ../claims.ts).
   */
  readonly creation?: (entry: Entry) => Creation;
}

export interface Creation {
  readonly epoch: number;
  /**
   * Identifies the claim: within one record, two entries have the same value exactly if they come from the
   * same claim.
   */
  readonly lineage: string;
}

export function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
