/** The RPCs with which nodes find, copy and remove the images that were loaded for the fleet. */
import * as v from "valibot";
import { pinSchema } from "../schemas/domain.ts";
import { idSchema, textSchema, measureSchema } from "../schemas/scalars.ts";

const image = { reference: textSchema, digest: pinSchema.entries.digest };
const texts = v.pipe(v.array(v.string()), v.readonly());
const loadedSchema = v.object({
  image: v.object({
    ...image,
    layers: texts,
    config: v.object({
      entrypoint: texts,
      command: texts,
      env: texts,
      workingDirectory: v.string(),
      user: v.string(),
      stopSignal: v.exactOptional(v.string()),
      volumes: v.exactOptional(texts),
    }),
    sizeBytes: measureSchema,
  }),
  distribution: v.object({ isLocal: v.boolean(), nodes: texts, warnings: texts }),
});

export const loadedImageMethods = {
  /** `exposedPorts` is absent if the node lacks the image. */
  findLoadedImage: {
    name: "loaded-image.find",
    request: v.object(image),
    response: v.object({
      exposedPorts: v.exactOptional(v.array(textSchema)),
      volumes: v.exactOptional(v.array(textSchema)),
    }),
  },
  /** Asks a node to fetch the image from the caller, which repeats the call until `isDone` is set. */
  copyLoadedImage: {
    name: "loaded-image.copy",
    request: v.object({ slot: idSchema, digest: image.digest }),
    response: v.object({ isDone: v.boolean(), failure: v.exactOptional(v.string()) }),
  },
  /** Asks a node to load an image from the caller's archive. The caller repeats the call while the response is empty. */
  forwardLoadedImage: {
    name: "loaded-image.forward",
    request: v.object({
      ...image,
      startedMs: measureSchema,
      isBuild: v.exactOptional(v.boolean()),
      namespace: v.exactOptional(textSchema),
    }),
    response: v.object({ loaded: v.exactOptional(loadedSchema), failure: v.exactOptional(v.string()) }),
  },
  /** Asks a node to delete its unused copies of the loads of tags that are marked as removed. */
  deleteLoadedImage: {
    name: "loaded-image.delete",
    request: v.object({ reference: textSchema, otherTags: v.exactOptional(texts) }),
    response: v.object({ bytes: measureSchema }),
  },
} as const;
