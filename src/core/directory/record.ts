/**
 * Directory records and their merge function. Two copies merge entry by entry, using the rules of the
 * record's kind. Merging is commutative, associative and idempotent, so copies converge regardless of order
 * and repetition (invariant D1 in docs/internals/protocols/directory.md).
 */
import { idPattern } from "../../model/ids.ts";
import { oneOffTable } from "./evictions.ts";
import type { Creation } from "./kinds/kind.ts";
import { kinds, type Entries, type RecordKind } from "./kinds/table.ts";

/** Identifies a record. */
export interface RecordRef<K extends RecordKind = RecordKind> {
  readonly kind: K;
  /** 32 lower-case hex digits. The nodes with the nearest IDs store the record. */
  readonly key: string;
}

/** A record of one of the kinds `K`. Its entries are sorted by name. */
export type DirectoryRecord<K extends RecordKind = RecordKind> = {
  [One in K]: { readonly kind: One; readonly key: string; readonly entries: readonly Entries[One][] };
}[K];

/** Maximum number of entries in one record, including tombstones. Larger records are rejected. */
export const entriesMax = 10_000;

export function recordOf<K extends RecordKind>(
  { kind, key }: RecordRef<K>,
  entries: readonly Entries[K][],
): DirectoryRecord<K> {
  return { kind, key, entries };
}

/** Returns the entries of `record` if it has this kind, or else an empty list. */
export function entriesIn<K extends RecordKind>(
  kind: K,
  record: DirectoryRecord | undefined,
): readonly Entries[K][] {
  const isOfKind = (one: RecordRef): one is DirectoryRecord<K> => one.kind === kind;
  const ref: RecordRef | undefined = record;
  return ref !== undefined && isOfKind(ref) ? ref.entries : [];
}

/** Returns the string that identifies a record in stores and maps. */
export function refText(ref: RecordRef): string {
  return `${ref.kind}:${ref.key}`;
}

/** Validates a record from an external source. Returns the error, or undefined if the record is valid. */
export function validateRecord<K extends RecordKind>(record: DirectoryRecord<K>): string | undefined {
  const { kind, key, entries } = record;
  if (!idPattern.test(key)) return "the key is not 32 hex digits";
  if (entries.length === 0) return "a directory record must have at least one entry";
  if (entries.length > entriesMax) return `a directory record may have at most ${entriesMax} entries`;
  const names = namesOf(record);
  if (names.some((name, at) => at > 0 && (names[at - 1] ?? "") >= name))
    return "entry names must be sorted and unique";
  return entries.map((entry) => kinds[kind].fault?.(entry, key)).find((fault) => fault !== undefined);
}

/** Merges two records, which must have the same ref. */
export function mergeRecords<K extends RecordKind>(
  a: DirectoryRecord<K>,
  b: DirectoryRecord<K>,
): DirectoryRecord<K> {
  const { name, merge } = kinds[a.kind];
  const merged: Entries[K][] = [];
  let from = 0;
  for (const entry of b.entries) {
    const at = searchEntry(a, name(entry), from);
    for (const before of a.entries.slice(from, at)) merged.push(before);
    const known = a.entries[at];
    const isKnown = known !== undefined && name(known) === name(entry);
    merged.push(isKnown ? merge(known, entry) : entry);
    from = isKnown ? at + 1 : at;
  }
  return recordOf(a, merged.concat(a.entries.slice(from)));
}

/**
 * Returns the index or insertion point of `name`. Uses binary search, because most lookups are for one entry
 * among many.
 */
function searchEntry<K extends RecordKind>(
  { kind, entries }: DirectoryRecord<K>,
  name: string,
  from = 0,
): number {
  let [low, high] = [from, entries.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const entry = entries[middle];
    if (entry !== undefined && kinds[kind].name(entry) < name) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function entryOf<K extends RecordKind>(
  record: DirectoryRecord<K>,
  name: string,
): Entries[K] | undefined {
  const entry = record.entries[searchEntry(record, name)];
  return entry !== undefined && kinds[record.kind].name(entry) === name ? entry : undefined;
}

function namesOf<K extends RecordKind>({ kind, entries }: DirectoryRecord<K>): readonly string[] {
  return entries.map(kinds[kind].name);
}

/** Returns the entries of `record` whose names also occur in `other`. */
export function overlap<K extends RecordKind>(
  record: DirectoryRecord<K>,
  other: DirectoryRecord<K>,
): DirectoryRecord<K> {
  const entries = namesOf(other).map((name) => entryOf(record, name));
  return recordOf(
    record,
    entries.filter((entry) => entry !== undefined),
  );
}

/**
 * Returns the entries of `record` that are not in `before`. Compares by identity, so `record` must be derived
 * from `before`.
 */
export function difference<K extends RecordKind>(
  record: DirectoryRecord<K>,
  before: DirectoryRecord<K>,
): DirectoryRecord<K> {
  const known = new Set(before.entries);
  return recordOf(
    record,
    record.entries.filter((entry) => !known.has(entry)),
  );
}

/** Returns whether merging `more` into `record` would change the hash of `record`. */
export function isChangedBy<K extends RecordKind>(
  record: DirectoryRecord<K>,
  more: DirectoryRecord<K>,
): boolean {
  const { kind } = record;
  return more.entries.some((entry) => {
    const known = entryOf(record, kinds[kind].name(entry));
    if (known === undefined) return true;
    const merged = kinds[kind].merge(known, entry);
    return merged !== known && textOf(kind, merged) !== textOf(kind, known);
  });
}

/**
 * Returns the epoch and lineage of the create operation that a record comes from, or undefined if its kind
 * does not use claims (claims.ts).
 */
export function creationOf<K extends RecordKind>({
  kind,
  entries,
}: DirectoryRecord<K>): Creation | undefined {
  const [entry] = entries;
  return entry && kinds[kind].creation?.(entry);
}

export function hasTombstones<K extends RecordKind>({ kind, entries }: DirectoryRecord<K>): boolean {
  return entries.some((entry) => isTombstone(kind, entry));
}

/** Returns the record without the named tombstones, or undefined if no entries remain. */
export function withoutTombstones<K extends RecordKind>(
  record: DirectoryRecord<K>,
  names: ReadonlySet<string>,
): DirectoryRecord<K> | undefined {
  const { kind } = record;
  const entries = record.entries.filter(
    (entry) => !isTombstone(kind, entry) || !names.has(kinds[kind].name(entry)),
  );
  return entries.length === 0 ? undefined : recordOf(record, entries);
}

export interface Tombstone<K extends RecordKind = RecordKind> {
  readonly name: string;
  readonly entry: Entries[K];
  /** The table whose bound the tombstone counts towards (evictions.ts). */
  readonly table: string;
  /** The epoch of the deleted object, or 0 for a kind without claims. */
  readonly epoch: number;
}

export function tombstonesOf<K extends RecordKind>({
  kind,
  entries,
}: DirectoryRecord<K>): readonly Tombstone<K>[] {
  const { name, isOneOff, creation } = kinds[kind];
  return entries
    .filter((entry) => isTombstone(kind, entry))
    .map((entry) => ({
      name: name(entry),
      entry,
      table: isOneOff?.(entry) === true ? oneOffTable : kind,
      epoch: creation?.(entry).epoch ?? 0,
    }));
}

/** Returns the live entries of `loser` that have lost to the tombstone of another object in the record `merged`. */
export function hiddenIn<K extends RecordKind>(
  merged: DirectoryRecord<K>,
  loser: DirectoryRecord<K>,
): DirectoryRecord<K> {
  const { kind } = merged;
  const entries = loser.entries.filter((entry) => {
    const winner = isTombstone(kind, entry) ? undefined : entryOf(merged, kinds[kind].name(entry));
    return (
      winner !== undefined && isTombstone(kind, winner) && kinds[kind].deletes?.(winner, entry) === false
    );
  });
  return recordOf(merged, entries);
}

/** Returns the record's entry that has the same canonical text as `entry`. */
export function equalEntryIn<K extends RecordKind>(
  record: DirectoryRecord<K>,
  entry: Entries[K],
): Entries[K] | undefined {
  const { kind } = record;
  const own = entryOf(record, kinds[kind].name(entry));
  return own === entry || (own !== undefined && textOf(kind, own) === textOf(kind, entry)) ? own : undefined;
}

function isTombstone<K extends RecordKind>(kind: K, entry: Entries[K]): boolean {
  return kinds[kind].isTombstone?.(entry) === true;
}

/** The FNV-1a prime. `recordHash` runs FNV-1a twice, with different offsets. */
const fnvPrime = 0x01000193;

/**
 * Returns a hash of the record's content, for detecting differences between copies. The hash is not
 * cryptographic.
 */
export function recordHash<K extends RecordKind>({ kind, entries }: DirectoryRecord<K>): string {
  let a = 0x811c9dc5 | 0;
  let b = 0x050c5d1f | 0;
  // The hash covers the entries' texts with newlines between them. Joining them would allocate up to a megabyte.
  let start = 0;
  for (const entry of entries) {
    const text = textOf(kind, entry);
    for (let i = start; i < text.length; i++) {
      const code = i < 0 ? 0x0a : text.charCodeAt(i);
      a = Math.imul(a ^ code, fnvPrime);
      b = Math.imul(b ^ code, fnvPrime);
    }
    start = -1;
  }
  return [a, b].map((hash) => (hash >>> 0).toString(16).padStart(8, "0")).join("");
}

/** Cache of entry texts. Entries are immutable, and every hash needs the text of all of them. */
const texts = new WeakMap<object, string>();

function textOf<K extends RecordKind>(kind: K, entry: Entries[K]): string {
  const text = texts.get(entry) ?? kinds[kind].text(entry);
  // The tombstone of a cohort record is large, and is rarely hashed again.
  if (kind !== "charter" || !isTombstone(kind, entry)) texts.set(entry, text);
  return text;
}
