/** Shortens the error messages in the promise table. Releases up to 0.4.0 stored messages of any length. */
import * as v from "valibot";
import { promiseTableRecordSchema } from "../wire/cohort/promise-table.ts";
import { encode } from "../wire/encoding/codec.ts";
import { fitted } from "../wire/encoding/fit.ts";
import { readable, type Rows } from "./migration.ts";

export function shortenErrors(rows: Rows): Rows {
  return new Map(
    rows.entries().map(([key, bytes]) => {
      const stored = readable(v.unknown(), bytes);
      const short = fitted(promiseTableRecordSchema, stored);
      return [key, short === stored ? bytes : encode(short)];
    }),
  );
}
