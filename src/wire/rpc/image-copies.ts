/** The RPCs for standby copies of images, and for copying a registry's image from another node. */
import * as v from "valibot";
import { pinSchema, pinsSchema, placementRequestSchema } from "../schemas/domain.ts";
import { groupIdSchema, idSchema, nameSchema, textSchema } from "../schemas/scalars.ts";
import { templateSchema } from "../schemas/template.ts";

export const imageCopyMethods = {
  /** `isPrivate` is absent if the node lacks the image, does not share it, or the namespace may not run it. */
  findPulledImage: {
    name: "image.find",
    request: v.object({ name: textSchema, digest: pinSchema.entries.digest, namespace: nameSchema }),
    response: v.object({ isPrivate: v.exactOptional(v.boolean()), manifest: v.exactOptional(textSchema) }),
  },
  /** The response is empty if neither the node nor its registry has an image that the namespaces may run. */
  describeImage: {
    name: "image.describe",
    request: v.object({ reference: textSchema, namespaces: v.exactOptional(v.array(textSchema)) }),
    response: v.object({
      isUnknown: v.exactOptional(v.boolean()),
      summary: v.exactOptional(
        v.object({ exposedPorts: v.array(textSchema), volumes: v.exactOptional(v.array(textSchema)) }),
      ),
    }),
  },
  keepImages: {
    name: "image.keep",
    request: v.object({
      group: groupIdSchema,
      needs: placementRequestSchema,
      template: templateSchema,
      pins: pinsSchema,
      holders: v.pipe(v.array(idSchema), v.maxLength(16)),
      isRequired: v.exactOptional(v.literal(true)),
    }),
    response: v.variant("kind", [
      v.object({ kind: v.literal("ready") }),
      v.object({ kind: v.literal("copying") }),
      v.object({ kind: v.literal("off") }),
      v.object({ kind: v.literal("refusal"), detail: v.string() }),
    ]),
  },
  releaseImages: {
    name: "image.release",
    request: v.object({ deployment: idSchema }),
    response: v.object({}),
  },
  /** Makes the leader repeat `image.keep`, because a copy has finished, failed or been removed. */
  imagesChanged: {
    name: "image.changed",
    request: v.object({ group: groupIdSchema }),
    response: v.object({}),
  },
};
