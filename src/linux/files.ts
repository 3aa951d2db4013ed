/** Functions for reading files that may not exist, on disk and in /proc. */
import { readFileSync } from "node:fs";

/**
 * Returns the text of a file, or undefined if the file does not exist or, in /proc, its process has exited.
 */
export function readIfExists(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if (isErrno(error, "ENOENT", "ESRCH", "ENOTDIR")) return undefined;
    throw error;
  }
}

/** Returns whether `error` has one of the given codes, such as `ENOENT`. */
export function isErrno(error: unknown, ...codes: readonly string[]): boolean {
  return (
    error instanceof Error && "code" in error && typeof error.code === "string" && codes.includes(error.code)
  );
}
