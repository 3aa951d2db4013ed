/**
 * The on-disk form of records. Each entry has its own row, so the cost of a write does not depend on the
 * record's size.
 */
import { omitUndefined } from "../../model/omit-undefined.ts";
import { compareText } from "./kinds/kind.ts";
import { kinds, type Entries, type RecordKind } from "./kinds/table.ts";
import type { Copy } from "./protocol.ts";
import { recordOf, refText, tombstonesOf, type DirectoryRecord, type RecordRef } from "./record.ts";

export interface Row<K extends RecordKind = RecordKind> {
  readonly key: string;
  readonly record: DirectoryRecord<K>;
}

/** A row's value. A tombstone has its serial number, unless the row is older than serial numbers. */
export type StoredRow = DirectoryRecord & { readonly serial?: number };

export function storedRowsOf({ record, gone }: Copy): ReadonlyMap<string, StoredRow> {
  const serials = new Map(gone.map(({ name, serial }) => [keyOf(record, name), serial]));
  return new Map(
    rowsOf(record).map(({ key, record: row }) => [
      key,
      { ...row, ...omitUndefined({ serial: serials.get(key) }) },
    ]),
  );
}

/** Adds the serial numbers from the stored rows to a record. */
export function storedCopyOf(
  record: DirectoryRecord,
  rows: ReadonlyMap<string, { readonly serial?: number }>,
): Copy {
  const gone = tombstonesOf(record).flatMap(({ name }) => {
    const serial = rows.get(keyOf(record, name))?.serial;
    return serial === undefined ? [] : { name, forMs: 0, serial };
  });
  return { record, gone };
}

function keyOf(ref: RecordRef, name: string): string {
  return name === "" ? refText(ref) : `${refText(ref)}:${name}`;
}

export function rowsOf<K extends RecordKind>(record: DirectoryRecord<K>): readonly Row<K>[] {
  return record.entries.map((entry) => ({
    key: keyOf(record, kinds[record.kind].name(entry)),
    record: recordOf(record, [entry]),
  }));
}

/** Reassembles records from their rows. Entries with the same name are merged. */
export function joinRows(parts: readonly DirectoryRecord[]): readonly DirectoryRecord[] {
  return Array.from(Map.groupBy(parts, refText).values()).flatMap(([first, ...others]) =>
    first === undefined ? [] : [joined(first, [first, ...others])],
  );
}

function joined<K extends RecordKind>(
  ref: RecordRef<K>,
  parts: readonly DirectoryRecord<K>[],
): DirectoryRecord<K> {
  const { name, merge } = kinds[ref.kind];
  const byName = new Map<string, Entries[K]>();
  for (const { entries } of parts)
    for (const entry of entries) byName.set(name(entry), merge(byName.get(name(entry)) ?? entry, entry));
  return recordOf(
    ref,
    [...byName.values()].sort((a, b) => compareText(name(a), name(b))),
  );
}
