/** Converts the system call errors that a malformed layer archive causes into ArchiveError. */
import { constants } from "node:os";
import { hasErrno } from "../../../../linux/libc.ts";
import { ArchiveError } from "../../../../linux/tar-reader.ts";

/**
 * Returns an ArchiveError for `entry` if the archive caused the error. Other errors, such as a full disk, are
 * returned unchanged.
 */
export function toArchiveError(error: unknown, entry: string): unknown {
  const { ENOTDIR, ENOENT, EEXIST, ELOOP, ENAMETOOLONG, EINVAL } = constants.errno;
  if (hasErrno(error, ENOTDIR, ENOENT, EEXIST))
    return new ArchiveError(entry, "its parent is not a directory");
  if (hasErrno(error, ELOOP)) return new ArchiveError(entry, "its path has a loop of symbolic links");
  if (hasErrno(error, ENAMETOOLONG, EINVAL))
    return new ArchiveError(entry, "a name or value is too long or invalid on Linux");
  return error;
}
