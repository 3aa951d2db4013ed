/** The directory's state in the local database: one row for each entry, and how far tombstones are evicted. */
import * as v from "valibot";
import { recordSchema } from "../../../core/directory/kinds/record-schema.ts";
import type { Copy, DirectoryEffect, DirectoryInput } from "../../../core/directory/protocol.ts";
import { joinRows, rowsOf, storedCopyOf, storedRowsOf } from "../../../core/directory/rows.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { Store, StoreWrite } from "../../../ports/store.ts";
import { evictionStateSchema } from "../../../wire/cohort/directory.ts";
import { decodeAs, encode } from "../../../wire/encoding/codec.ts";
import { countSchema } from "../../../wire/schemas/scalars.ts";
import { readableRecords } from "../../turn/stored-records.ts";

const evictionsKey = "evicted-tombstones";
const rowSchema = v.intersect([recordSchema, v.object({ serial: v.exactOptional(countSchema) })]);

export type WriteEffect = Extract<
  DirectoryEffect,
  { readonly kind: "persist" | "unpersist" | "persist-evictions" }
>;

/** Returns the state machine's first input. */
export async function loadDirectory(ports: {
  readonly store: Store;
  readonly logger: Logger;
}): Promise<DirectoryInput> {
  const rows = await readableRecords(ports, "directory", rowSchema);
  const copies = joinRows([...rows.values()]).map((record) => storedCopyOf(record, rows));
  const bytes = await ports.store.get("node", evictionsKey);
  let evictions: v.InferOutput<typeof evictionStateSchema> | undefined;
  try {
    evictions = bytes && decodeAs(evictionStateSchema, bytes);
  } catch (error) {
    ports.logger.warn("cannot read which tombstones were evicted; the other nodes will send that again", {
      error: String(error),
    });
  }
  return { kind: "start", copies, evictions };
}

export function writesOf(effect: WriteEffect): readonly StoreWrite[] {
  if (effect.kind === "persist") return putsOf(effect);
  if (effect.kind === "unpersist")
    return rowsOf(effect.record).map(({ key }) => ({ kind: "delete", table: "directory", key }));
  return [{ kind: "put", table: "node", key: evictionsKey, value: encode(effect.evictions) }];
}

function putsOf(copy: Copy): readonly StoreWrite[] {
  return Array.from(storedRowsOf(copy), ([key, row]) => ({
    kind: "put",
    table: "directory",
    key,
    value: encode(row),
  }));
}
