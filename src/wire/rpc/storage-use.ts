/** The RPC with which a storage quota's check asks each node about a namespace or a pattern. */
import * as v from "valibot";
import { reservationsSchemaOf } from "../schemas/quota.ts";
import { countSchema, nameSchema, measureSchema } from "../schemas/scalars.ts";

/** Absent if the request names one namespace. */
const namespace = v.exactOptional(nameSchema);

export const storageUse = {
  name: "node.storage-use",
  request: v.object({ namespace: nameSchema }),
  response: v.object({
    copies: v.array(
      v.object({ namespace, owner: nameSchema, replica: v.exactOptional(countSchema), bytes: measureSchema }),
    ),
    snapshotBytes: measureSchema,
    /** The request that the node is checking or writing. */
    pending: v.exactOptional(
      v.object({
        namespace,
        demand: v.exactOptional(
          v.object({ name: nameSchema, replicas: countSchema, volumes: reservationsSchemaOf(countSchema) }),
        ),
        snapshotBytes: v.exactOptional(measureSchema),
      }),
    ),
  }),
} as const;
