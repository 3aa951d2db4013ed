/**
 * The migration of directory rows in the local database from the legacy format. Muster 0.1.0 wrote all rows
 * in that format. A 0.2.0 agent writes legacy rows only between its start and finding its fleet.
 */
import { refText, type DirectoryRecord } from "../../../../core/directory/record.ts";
import { joinRows, rowsOf } from "../../../../core/directory/rows.ts";
import { newFormOf, type OldRecord } from "./records.ts";

export interface MigratedRows {
  /** All stored records, in the current form. */
  readonly records: readonly DirectoryRecord[];
  /** Records with a legacy row. The caller writes all their rows again. */
  readonly rewritten: readonly DirectoryRecord[];
  /** Keys of legacy rows that no current row overwrites. The caller deletes these rows in the same commit. */
  readonly obsoleteKeys: readonly string[];
}

/**
 * Joins stored rows of the legacy or current format into records. A format 1 database stores a whole index in
 * one row, and such an index is rewritten as one row per entry.
 */
export function migrateRows(stored: ReadonlyMap<string, OldRecord | DirectoryRecord>): MigratedRows {
  const parts: DirectoryRecord[] = [];
  const legacyRefs = new Set<string>();
  const obsoleteKeys: string[] = [];
  for (const [key, found] of stored) {
    const part = newFormOf(found);
    const hasCurrentKey = rowsOf(part).some((row) => row.key === key);
    parts.push(part);
    if (!hasCurrentKey) obsoleteKeys.push(key);
    if (!hasCurrentKey || part !== found) legacyRefs.add(refText(part));
  }
  const records = joinRows(parts);
  return { records, rewritten: records.filter((record) => legacyRefs.has(refText(record))), obsoleteKeys };
}
