/** The response of the RPC `cohort.history`. */
import * as v from "valibot";
import { historyEventSchema } from "../cohort/log-entries.ts";
import { countSchema, groupIdSchema, idSchema } from "../schemas/scalars.ts";
import { historyOriginSchema } from "../schemas/history-chain.ts";

const groupsSchema = v.pipe(v.array(groupIdSchema), v.maxLength(1_024));
const nodesSchema = v.pipe(v.array(idSchema), v.maxLength(64));

/** `history` is absent if the node has no readable state of the deployment. */
export const historyResponseSchema = v.object({
  history: v.exactOptional(
    v.object({
      group: groupIdSchema,
      ancestors: groupsSchema,
      merged: groupsSchema,
      voters: nodesSchema,
      learners: nodesSchema,
      origin: v.exactOptional(historyOriginSchema),
      count: countSchema,
      retained: countSchema,
      events: v.pipe(v.array(historyEventSchema), v.maxLength(2_000)),
    }),
  ),
});
