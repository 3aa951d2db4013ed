/** Schemas of key-value store data in log entries, snapshots and RPCs. */
import { holdingSchema } from "./locks.ts";
import * as v from "valibot";
import { valueKeyLengthMax } from "../../model/storage/store.ts";
import { bytesSchema, countSchema } from "../schemas/scalars.ts";

export const valueKeySchema = v.pipe(v.string(), v.maxLength(valueKeyLengthMax));
const value = { key: valueKeySchema, content: bytesSchema, bytes: countSchema, secret: v.boolean() };
const conditions = {
  ifVersion: v.exactOptional(countSchema),
  ifAbsent: v.exactOptional(v.boolean()),
  ifHeld: v.exactOptional(holdingSchema),
};

export const storeChangeSchema = v.variant("kind", [
  v.object({ kind: v.literal("put"), ...value, ...conditions }),
  v.object({ kind: v.literal("remove"), key: valueKeySchema, ...conditions }),
]);

export const storeStateSchema = v.object({
  version: countSchema,
  values: v.array(v.object({ ...value, version: countSchema })),
});
