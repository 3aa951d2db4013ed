/**
 * Rewrites the directory rows of 0.1.0 and 0.2.0, which have the old form of records. Format 1 also stores a whole
 * index in one row, which becomes one row for each entry.
 */
import { refText, type DirectoryRecord } from "../core/directory/record.ts";
import { joinRows, rowsOf } from "../core/directory/rows.ts";
import { encode } from "../wire/encoding/codec.ts";
import { eitherRecordSchema, newFormOf } from "./directory-records.ts";
import { readable, type Rows } from "./migration.ts";

export function rewriteDirectoryRows(rows: Rows): Rows {
  const result = new Map(rows);
  const parts: DirectoryRecord[] = [];
  const oldRefs = new Set<string>();
  for (const [key, bytes] of rows) {
    const found = readable(eitherRecordSchema, bytes);
    if (found === undefined) continue;
    const part = newFormOf(found);
    parts.push(part);
    if (part === found && rowsOf(part).some((row) => row.key === key)) continue;
    result.delete(key);
    oldRefs.add(refText(part));
  }
  // An entry can have a row in both forms, so the two are merged.
  for (const joined of joinRows(parts.filter((part) => oldRefs.has(refText(part)))))
    for (const { key, record } of rowsOf(joined)) result.set(key, encode(record));
  return result;
}
