/** A lock between processes that the kernel gives up with its holder, however that ends: flock(2). */
import { closeSync, constants, openSync } from "node:fs";
import { constants as system } from "node:os";
import { openLibc, SystemCallError } from "./libc.ts";

const exclusive = 2;
const withoutWaiting = 4;

/** Makes the file when it is missing. Returns what gives the lock up; undefined when somebody else has it. */
export function tryLock(path: string): (() => void) | undefined {
  const descriptor = openSync(path, constants.O_CREAT | constants.O_RDWR | constants.O_NOFOLLOW, 0o600);
  const libc = openLibc({ flock: { args: ["i32", "i32"], returns: "i32" } });
  const errno = libc.symbols.flock(descriptor, exclusive | withoutWaiting) === 0 ? 0 : libc.errno();
  libc.close();
  if (errno === 0) return () => closeSync(descriptor);
  closeSync(descriptor);
  if (errno === system.errno.EAGAIN) return undefined;
  throw new SystemCallError(`flock ${path}`, errno);
}
