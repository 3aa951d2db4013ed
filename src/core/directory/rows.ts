/**
 * The on-disk form of records. Each entry has its own row, so the cost of a write does not depend on the
 * record's size.
 */
import { compareText } from "./kinds/kind.ts";
import { kinds, type Entries, type RecordKind } from "./kinds/table.ts";
import { recordOf, refText, type DirectoryRecord, type RecordRef } from "./record.ts";

export interface Row<K extends RecordKind = RecordKind> {
  readonly key: string;
  readonly record: DirectoryRecord<K>;
}

export function rowsOf<K extends RecordKind>(record: DirectoryRecord<K>): readonly Row<K>[] {
  return record.entries.map((entry) => {
    const name = kinds[record.kind].name(entry);
    return {
      key: name === "" ? refText(record) : `${refText(record)}:${name}`,
      record: recordOf(record, [entry]),
    };
  });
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
