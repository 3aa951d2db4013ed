import { constants } from "node:os";
import { isErrno } from "../../../linux/files.ts";
import { hasErrno } from "../../../linux/libc.ts";
import { errorMessage } from "../../../model/error-message.ts";

class PathError extends Error {
  override readonly name = "PathError";
}

const pathLengthMax = 300;

/**
 * Adds the file's path within the volume to an error, unless the error already has a path. The path is quoted
 * because its names come from a container and are untrusted.
 */
export function failureAt(components: readonly string[], error: unknown): Error {
  if (error instanceof PathError) return error;
  const path = Buffer.from(`/${components.join("/")}`, "latin1")
    .toString()
    .slice(-pathLengthMax);
  return new PathError(`${JSON.stringify(path)}: ${reasonOf(error)}`);
}

export function reasonOf(error: unknown): string {
  const { ENOSPC, EDQUOT, EOPNOTSUPP } = constants.errno;
  if (hasErrno(error, ENOSPC, EDQUOT) || isErrno(error, "ENOSPC", "EDQUOT")) return "the disk is full";
  const message = errorMessage(error);
  return hasErrno(error, EOPNOTSUPP) ? `the file system does not support this (${message})` : message;
}
