/** The schema for a directory record of any kind in table.ts. */
import * as v from "valibot";
import { idSchema } from "../../../wire/schemas/scalars.ts";
import { entriesMax, recordOf, type DirectoryRecord } from "../record.ts";
import { kinds, recordKinds, type RecordKind } from "./table.ts";

export const recordSchema: v.GenericSchema<unknown, DirectoryRecord> = v.union(recordKinds.map(schemaOf));

function schemaOf<K extends RecordKind>(kind: K): v.GenericSchema<unknown, DirectoryRecord<K>> {
  const entries = v.pipe(v.array(kinds[kind].schema), v.maxLength(entriesMax));
  return v.pipe(
    v.object({ kind: v.literal<RecordKind>(kind), key: idSchema, entries }),
    v.transform((record) => recordOf({ kind, key: record.key }, record.entries)),
  );
}
