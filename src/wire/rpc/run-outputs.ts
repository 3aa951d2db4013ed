/**
 * Schemas for the saved output of each attempt ("try") of a job run: the stored records, and the RPC that
 * lists them.
 */
import * as v from "valibot";
import { countSchema, idSchema, millisSchema, promiseIdSchema } from "../schemas/scalars.ts";

/**
 * Identifies a job run. The run number alone is ambiguous: both sides of a network partition can assign the
 * same number, and so can a later job with the same name.
 */
export const runKeySchema = v.object({ deployment: idSchema, number: countSchema, dueMs: millisSchema });
export type RunKey = v.InferOutput<typeof runKeySchema>;

const heldTrySchema = v.object({
  promise: promiseIdSchema,
  replica: countSchema,
  completion: countSchema,
  try: countSchema,
  /** Whether the earliest output lines were dropped to make space for later ones. */
  isCut: v.boolean(),
  /** Whether the promise has left the promise table, so that no more output will follow. */
  isOver: v.boolean(),
});
export type HeldTry = v.InferOutput<typeof heldTrySchema>;

export const heldTriesSchema = v.object({ tries: v.array(heldTrySchema) });

/**
 * Metadata of one container's output. The output lines are in a separate database record, which is read only
 * on request.
 */
export const keptOutputSchema = v.object({
  ...runKeySchema.entries,
  ...v.omit(heldTrySchema, ["isOver"]).entries,
  namespace: v.string(),
  name: v.string(),
  container: v.string(),
  isMain: v.boolean(),
  bytes: countSchema,
  /** Wall clock of the node. */
  atMs: millisSchema,
});
export type KeptOutput = v.InferOutput<typeof keptOutputSchema>;
