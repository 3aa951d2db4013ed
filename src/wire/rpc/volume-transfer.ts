/**
 * The name of the stream over which one volume is copied to another node. The `VolumeCopier` adapter defines
 * the stream's content.
 */
import * as v from "valibot";
import { idSchema, nameSchema } from "../schemas/scalars.ts";

export const volumeTransferMethod = "node.volume-copy";

export const movingVolumeSchema = v.object({
  move: v.pipe(v.string(), v.minLength(1), v.maxLength(96)),
  owner: v.object({ deployment: idSchema, namespace: nameSchema, name: v.exactOptional(nameSchema) }),
  volume: nameSchema,
});
