/** Response schemas of the store endpoints, for the OpenAPI document. */
import type { LockLine } from "../../model/storage/lock.ts";
import * as v from "valibot";
import type { StoreView, ValuesView, ValueWritten } from "../../model/storage/store.ts";
import { countSchema as count } from "../../wire/schemas/scalars.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import { configResponses } from "./configs.ts";
import { savedStoreSchema } from "../../node/identity/saved-store.ts";

const freshness = v.strictObject({ source: v.picklist(["steward", "member"]), node: v.string() });
const store: Checked<StoreView> = v.strictObject({
  namespace: v.string(),
  name: v.string(),
  voters: v.array(v.string()),
  missingVoters: v.exactOptional(count),
  keys: v.exactOptional(count),
  bytes: v.exactOptional(count),
  freshness: v.exactOptional(freshness),
});
const stores: Checked<{ readonly stores: readonly StoreView[] }> = v.strictObject({ stores: v.array(store) });
const values: Checked<ValuesView> = v.strictObject({
  values: v.array(v.strictObject({ key: v.string(), version: count, bytes: count, secret: v.boolean() })),
  freshness,
});
const valueWritten: Checked<ValueWritten> = v.strictObject({ version: count, changed: v.boolean() });
const storeDeleted = v.strictObject({ changed: v.boolean() });

const lockLine: Checked<LockLine> = v.union([
  v.strictObject({
    held: v.literal(true),
    fence: count,
    forMs: count,
    afterMs: count,
    holder: v.exactOptional(v.string()),
  }),
  v.strictObject({ held: v.literal(false), by: v.exactOptional(v.string()), afterMs: count }),
]);
const unlocked = v.strictObject({});
const lockConfirmed = v.strictObject({});

const savedStore = v.strictObject({ store: savedStoreSchema, isStale: v.boolean() });

export const storeResponses = {
  savedStore,
  lockLine,
  lockConfirmed,
  unlocked,
  store,
  stores,
  values,
  valueWritten,
  storeDeleted,
  ...configResponses,
};
