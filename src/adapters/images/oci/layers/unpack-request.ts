/** JSON messages between the agent and the unpack process (unpack.ts). */
import * as v from "valibot";

export const unpackReportSchema = v.variant("outcome", [
  v.object({
    outcome: v.literal("done"),
    bytes: v.number(),
    entries: v.number(),
    /** True if the unpacked layer is valid only on top of the request's `lowerLayers`. */
    dependsOnLower: v.boolean(),
    /**
     * The layer hides all lower layers. Reported here because overlayfs ignores the opaque attribute on a
     * layer's root.
     */
    hidesLower: v.boolean(),
  }),
  v.object({
    outcome: v.literal("bad-archive"),
    entry: v.string(),
    detail: v.string(),
  }),
  v.object({ outcome: v.literal("digest-mismatch"), actual: v.string() }),
  v.object({ outcome: v.literal("lower-layers-needed") }),
  v.object({ outcome: v.literal("disk-full") }),
  v.object({ outcome: v.literal("failed"), detail: v.string() }),
]);

export type UnpackReport = v.InferOutput<typeof unpackReportSchema>;

export const unpackRequestSchema = v.object({
  blobPath: v.string(),
  /** The target directory, which must exist and be empty. */
  directory: v.string(),
  diffId: v.string(),
  bytesMax: v.number(),
  entriesMax: v.number(),
  /** Replaces unsafe device nodes with empty files. */
  emptiesDevices: v.boolean(),
  /** Directories of the lower layers, lowest first; absent if they are not known yet. */
  lowerLayers: v.optional(v.array(v.string())),
});

export type UnpackRequest = v.InferOutput<typeof unpackRequestSchema>;
