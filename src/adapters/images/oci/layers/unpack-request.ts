/** What the agent and the process that unpacks a layer (unpack.ts) tell each other, as JSON. */
import * as v from "valibot";

export const unpackReportSchema = v.variant("outcome", [
  v.object({
    outcome: v.literal("done"),
    bytes: v.number(),
    entries: v.number(),
    /** Good for this stack of layers only. */
    dependsOnLower: v.boolean(),
    /** Nothing of the layers below is seen: overlayfs knows no such mark on the root of a layer. */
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
  /** Exists and is empty. */
  directory: v.string(),
  diffId: v.string(),
  bytesMax: v.number(),
  entriesMax: v.number(),
  /** Absent when an agent of 0.1.0 starts a program file that was replaced. */
  emptiesDevices: v.optional(v.boolean()),
  /** Directories of the layers below, lowest first; absent while they are not known. */
  lowerLayers: v.optional(v.array(v.string())),
});

export type UnpackRequest = v.InferOutput<typeof unpackRequestSchema>;
