import type * as v from "valibot";
import type { StoreTable } from "../ports/store.ts";
import { decodeAs } from "../wire/encoding/codec.ts";

/** All records of one table, by key. */
export type Rows = ReadonlyMap<string, Uint8Array>;

export interface Migration {
  /** The first format that has no rows of the old shape. */
  readonly format: number;
  readonly table: StoreTable;
  /** Returns the table's new content. Rows that already have the new shape must keep their meaning. */
  readonly rewrite: (rows: Rows) => Rows;
}

/** Returns undefined for a row that does not match. A migration leaves that row to the agent, which reports damage. */
export function readable<Value>(
  schema: v.GenericSchema<unknown, Value>,
  bytes: Uint8Array,
): Value | undefined {
  try {
    return decodeAs(schema, bytes);
  } catch {
    return undefined;
  }
}
