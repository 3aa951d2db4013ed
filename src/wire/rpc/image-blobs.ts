/** Schemas for the transfer of image blobs between nodes. */
import * as v from "valibot";
import { countSchema, idSchema, textSchema } from "../schemas/scalars.ts";

const digestSchema = v.pipe(v.string(), v.regex(/^sha256:[0-9a-f]{64}$/));

/** A stream of the raw bytes of a range. The stream ends early where the sender's copy ends. */
export const blobMethod = "image.blob";
export const blobRangeSchema = v.object({
  digest: digestSchema,
  offset: countSchema,
  length: countSchema,
  scopes: v.exactOptional(v.pipe(v.array(textSchema), v.readonly())),
});

export const layerSchema = v.object({ digest: digestSchema, size: countSchema });
const registrySchema = v.pipe(v.string(), v.maxLength(512));
const copySchema = v.object({ bytes: countSchema, registry: v.exactOptional(registrySchema) });
const nodesSchema = v.array(idSchema);

/** core/tracker/machine.ts describes the fields. */
export const layerMethods = {
  /** Asks a tracker for the source of the next piece. */
  layerSource: {
    name: "layer.source",
    request: v.object({
      layer: layerSchema,
      offset: countSchema,
      registry: registrySchema,
      failed: nodesSchema,
      excluded: nodesSchema,
    }),
    response: v.object({
      source: v.exactOptional(
        v.variant("kind", [
          v.object({ kind: v.literal("registry") }),
          v.object({ kind: v.picklist(["peer", "wait"]), node: idSchema }),
        ]),
      ),
      nodes: nodesSchema,
    }),
  },
  /** Reports the sender's copy to a tracker. */
  layerAnnounce: {
    name: "layer.announce",
    request: v.object({ layer: layerSchema, copy: copySchema }),
    response: v.object({}),
  },
  /** Asks a member for its copy. */
  layerStatus: { name: "layer.status", request: layerSchema, response: copySchema },
} as const;
