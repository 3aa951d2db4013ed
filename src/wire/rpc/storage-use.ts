/** The RPC with which a storage quota's check asks each node about a namespace. */
import * as v from "valibot";
import { reservationsSchemaOf } from "../schemas/quota.ts";
import { countSchema, nameSchema } from "../schemas/scalars.ts";

export const storageUse = {
  name: "node.storage-use",
  request: v.object({ namespace: nameSchema }),
  response: v.object({
    copies: v.array(
      v.object({ owner: nameSchema, replica: v.exactOptional(countSchema), bytes: countSchema }),
    ),
    snapshotBytes: countSchema,
    /** The request that the node is checking or writing. */
    pending: v.exactOptional(
      v.object({
        demand: v.exactOptional(
          v.object({ name: nameSchema, replicas: countSchema, volumes: reservationsSchemaOf(countSchema) }),
        ),
        snapshotBytes: v.exactOptional(countSchema),
      }),
    ),
  }),
} as const;
