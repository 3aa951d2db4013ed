/** What the directory has to know of a kind of record. A record is a list of entries, and the rules speak of one entry. */
import type * as v from "valibot";

export interface Kind<Entry> {
  /** Checks an entry that comes from a peer or from disk. */
  readonly schema: v.GenericSchema<unknown, Entry>;
  /** Tells the entries of a record apart, in at most 63 characters. A kind whose records have one entry names it "". */
  readonly name: (entry: Entry) => string;
  /** Makes one of two entries of the same name: commutative, associative, idempotent (D1). Returns `a` itself where `b` adds nothing. */
  readonly merge: (a: Entry, b: Entry) => Entry;
  /** The one spelling of an entry, in one line. Holders compare its hash, so all releases of a fleet have to spell alike. */
  readonly text: (entry: Entry) => string;
  /** What is wrong with an entry under this key, though it fits the schema. */
  readonly fault?: (entry: Entry, key: string) => string | undefined;
  /** A tombstone is dropped after its time (D5). Without this, entries stay for ever. */
  readonly isTombstone?: (entry: Entry) => boolean;
  /** Of a kind that is claimed before it is put (D8). */
  readonly founding?: (entry: Entry) => Founding;
}

export interface Founding {
  readonly epoch: number;
  /** Equal in all entries that come from one claim, and in no others of the record. */
  readonly lineage: string;
}

export function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
