/**
 * Tolerant reading of the non-essential tables in the local database: caches and copies of other nodes' data.
 */
import type * as v from "valibot";
import type { Logger } from "../../ports/logger.ts";
import type { Store, StoreTable, StoreWrite } from "../../ports/store.ts";
import { decodeAs } from "../../wire/encoding/codec.ts";

/**
 * Returns the readable records of a table by key. An unreadable record, corrupt or written by a newer Muster
 * release, must not prevent startup. Such a record is logged and moved to the table `set-aside`, where a
 * later release can find it.
 */
export async function readableRecords<Schema extends v.GenericSchema>(
  { store, logger }: { readonly store: Store; readonly logger: Logger },
  table: Extract<StoreTable, "directory" | "members" | "last-words" | "run-outputs" | "audit">,
  schema: Schema,
): Promise<ReadonlyMap<string, v.InferOutput<Schema>>> {
  const values = new Map<string, v.InferOutput<Schema>>();
  const writes: StoreWrite[] = [];
  for (const { key, value } of await store.scan(table)) {
    try {
      values.set(key, decodeAs(schema, value));
    } catch (error) {
      logger.error(
        "a record in this node's local database cannot be read; quarantining it and continuing without it",
        {
          table,
          key,
          bytes: value.length,
          error: String(error),
        },
      );
      writes.push(
        { kind: "put", table: "set-aside", key: `${table}/${key}`, value },
        { kind: "delete", table, key },
      );
    }
  }
  try {
    if (writes.length > 0) await store.commit(writes);
  } catch (error) {
    // Continue without the unreadable records. The next start retries moving them.
    logger.warn(
      "cannot quarantine unreadable records in this node's local database; skipping them until the next start",
      { table, error: String(error) },
    );
  }
  return values;
}
