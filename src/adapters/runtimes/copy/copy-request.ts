/** The request and failure formats of the copy process. */
import * as v from "valibot";

export const copyRequestSchema = v.object({
  direction: v.picklist(["in", "out"]),
  /** Host path of the container's root directory. */
  root: v.string(),
  /** Absolute path in the container. */
  path: v.string(),
  /** Name of the archive's top-level directory if `path` is `/`. */
  name: v.string(),
  /** Host uid of the container's root user; nonzero in a user namespace. */
  ownerBase: v.number(),
});

export type CopyRequest = v.InferOutput<typeof copyRequestSchema>;

/** The one line that the child writes to its standard error. */
export const copyFailureSchema = v.object({
  /** True if the caller gave a path that is missing or of the wrong type. */
  isBadPath: v.boolean(),
  detail: v.string(),
});

export type CopyFailure = v.InferOutput<typeof copyFailureSchema>;

/** Thrown in the child when the caller gave an invalid path. */
export class BadPathError extends Error {
  override readonly name = "BadPathError";
}
