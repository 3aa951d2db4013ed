/**
 * An inter-process lock based on flock(2). The kernel releases the lock when the owning process exits for any
 * reason.
 */
import { closeSync, constants, fstatSync, openSync } from "node:fs";
import { constants as system } from "node:os";
import { openLibc, SystemCallError } from "./libc.ts";

const exclusive = 2;
const withoutWaiting = 4;

export interface FileLock {
  /**
   * Returns false once the lock file has been deleted, because another process could then create and lock a
   * new file.
   */
  isHeld(): boolean;
  release(): void;
}

/**
 * Tries to lock `path`, creating the file if necessary. Returns undefined if another process holds the lock.
 */
export function tryLock(path: string): FileLock | undefined {
  const descriptor = openSync(path, constants.O_CREAT | constants.O_RDWR | constants.O_NOFOLLOW, 0o600);
  const libc = openLibc({ flock: { args: ["i32", "i32"], returns: "i32" } });
  const errno = libc.symbols.flock(descriptor, exclusive | withoutWaiting) === 0 ? 0 : libc.errno();
  libc.close();
  if (errno === 0)
    return { isHeld: () => fstatSync(descriptor).nlink > 0, release: () => closeSync(descriptor) };
  closeSync(descriptor);
  if (errno === system.errno.EAGAIN) return undefined;
  throw new SystemCallError(`flock ${path}`, errno);
}
