/** Schemas of the RPCs to the members of a store's cohort. */
import * as v from "valibot";
import { problemSchema } from "../schemas/domain.ts";
import { countSchema, groupIdSchema, idSchema, requestIdSchema } from "../schemas/scalars.ts";
import { storeChangeSchema, storeStateSchema, valueKeySchema } from "./values.ts";

export const redirectResponses = [
  v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
  v.object({ kind: v.literal("unknown-group") }),
] as const;

export const writeRedirectResponses = [
  v.object({
    kind: v.literal("not-steward"),
    steward: v.exactOptional(idSchema),
    /** Without this, the change may be in a log, for example of a leader that has just lost its quorum. */
    isUnproposed: v.exactOptional(v.literal(true)),
  }),
  v.object({ kind: v.literal("unknown-group") }),
] as const;

export const storeMethods = {
  writeStore: {
    name: "store.write",
    request: v.object({ group: groupIdSchema, requestId: requestIdSchema, change: storeChangeSchema }),
    response: v.variant("kind", [
      v.object({ kind: v.literal("written"), version: countSchema, changed: v.boolean() }),
      v.object({ kind: v.literal("problem"), problem: problemSchema }),
      /** The write is in the Raft log, but has not been replicated to a second machine yet. */
      v.object({ kind: v.literal("uncopied") }),
      ...writeRedirectResponses,
    ]),
  },
  readStore: {
    name: "store.read",
    request: v.object({
      group: groupIdSchema,
      /** Allows any cohort member to respond from its local state, which may be stale. */
      isStale: v.boolean(),
      key: v.exactOptional(valueKeySchema),
      prefix: v.exactOptional(valueKeySchema),
      /** If false, the values are returned with empty contents. */
      withContents: v.boolean(),
      /** The leader omits the values if the store's `version` counter still equals this value. */
      unlessVersion: v.exactOptional(countSchema),
    }),
    response: v.variant("kind", [
      v.object({ kind: v.literal("read"), state: storeStateSchema, isDeleted: v.boolean() }),
      ...redirectResponses,
    ]),
  },
} as const;
