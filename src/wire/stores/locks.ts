/** Schemas of locks in a store's log and snapshot, and of the lock RPCs. */
import * as v from "valibot";
import { lockNamePattern } from "../../model/storage/lock.ts";
import { countSchema, groupIdSchema, idSchema } from "../schemas/scalars.ts";

const lock = v.pipe(v.string(), v.regex(lockNamePattern));
const text = v.pipe(v.string(), v.maxLength(1_000));
const claim = { lock, id: text, by: text };
export const holdingSchema = v.object({ lock, fence: countSchema });

export const locksChange = {
  kind: v.literal("locks"),
  freed: v.array(holdingSchema),
  taken: v.array(v.object(claim)),
  fencesByEpoch: v.exactOptional(v.literal(true)),
};

export const locksSchema = v.object({
  held: v.array(v.object({ ...claim, fence: countSchema })),
  fence: countSchema,
  epoch: countSchema,
});

const redirectResponses = [
  v.object({ kind: v.literal("not-steward"), steward: v.exactOptional(idSchema) }),
  v.object({ kind: v.literal("unknown-group") }),
] as const;

export const lockMethods = {
  claimLock: {
    name: "lock.claim",
    /**
     * With `isWaiting`, this is a long poll: the leader responds when the caller gets the lock, or else after
     * one lock heartbeat interval.
     */
    request: v.object({ group: groupIdSchema, claim: v.object(claim), isWaiting: v.boolean() }),
    response: v.variant("kind", [
      v.object({ kind: v.literal("held"), fence: countSchema }),
      v.object({ kind: v.literal("waiting"), by: v.exactOptional(text) }),
      v.object({ kind: v.literal("full"), of: v.picklist(["locks", "waiters"]) }),
      v.object({ kind: v.literal("over") }),
      ...redirectResponses,
    ]),
  },
  /**
   * A client holds a lock through a node. This call asks that node whether it still knows the client's holder
   * ID. Only nodes that support the call issue holder IDs.
   */
  confirmLock: {
    name: "lock.confirm",
    /** `store` is `NAMESPACE/NAME`. */
    request: v.object({ store: text, lock, id: text }),
    response: v.object({ isKnown: v.boolean() }),
  },
  leaveLock: {
    name: "lock.leave",
    request: v.object({
      group: groupIdSchema,
      leaving: v.union([holdingSchema, v.object({ lock, id: text })]),
    }),
    response: v.variant("kind", [v.object({ kind: v.literal("left") }), ...redirectResponses]),
  },
} as const;
