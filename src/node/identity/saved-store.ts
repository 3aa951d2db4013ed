/** Schema of a store in a backup or a pending restore. */
import * as v from "valibot";
import { valueKeyPattern, type SavedStore } from "../../model/storage/store.ts";
import { countSchema, nameSchema } from "../../wire/schemas/scalars.ts";
import type { Checked } from "../../wire/schemas/template.ts";

export const savedStoreSchema: Checked<SavedStore> = v.strictObject({
  namespace: nameSchema,
  name: nameSchema,
  epoch: countSchema,
  version: countSchema,
  values: v.array(
    v.strictObject({
      key: v.pipe(v.string(), v.regex(valueKeyPattern)),
      version: countSchema,
      bytes: countSchema,
      secret: v.boolean(),
      content: v.string(),
    }),
  ),
});
