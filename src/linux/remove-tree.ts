/**
 * Removes a directory recursively. Each entry is removed relative to an open directory descriptor, so
 * symlinks are never followed.
 */
import { constants } from "node:os";
import { hasErrno } from "./libc.ts";
import { type FileSyscalls, openFlags } from "./file-syscalls.ts";

export function removeTree(libc: FileSyscalls, parent: number, name: string): void {
  const directory = libc.openAt(parent, name, openFlags.directoryOnly, 0);
  try {
    for (const child of libc.namesIn(directory)) {
      try {
        libc.unlink(directory, child);
      } catch (error) {
        if (!hasErrno(error, constants.errno.EISDIR)) throw error;
        removeTree(libc, directory, child);
      }
    }
  } finally {
    libc.close(directory);
  }
  libc.removeDirectory(parent, name);
}
