/**
 * FFI bindings to the host's C library (glibc or musl), for operations that neither Bun nor /proc provides.
 *
 * Pass a buffer itself to a call, never `ptr(buffer)`: an address does not keep the buffer allocated, and a
 * small buffer without an ArrayBuffer can move.
 */
import { constants } from "node:os";
import { dlopen, ptr, read, type FFIFunction, type Library } from "bun:ffi";

/**
 * The C library's name under glibc. The name also works under musl, which resolves every name that begins
 * with `libc.` to itself (ldso/dynlink.c). Trying other names would be unsafe: Bun searches the working
 * directory for a library that the system cannot find, and this code runs as root.
 */
const libraryName = "libc.so.6";

type Signatures = Record<string, FFIFunction>;

export interface Libc<Fns extends Signatures> {
  readonly symbols: Library<Fns>["symbols"];
  /** Returns errno. The value is valid only immediately after the failed call. */
  errno(): number;
  close(): void;
}

export function openLibc<const Fns extends Signatures>(signatures: Fns): Libc<Fns> {
  const library = dlopen(libraryName, signatures);
  const own = dlopen(libraryName, { __errno_location: { args: [], returns: "ptr" } });
  return {
    symbols: library.symbols,
    errno: () => {
      const location = own.symbols.__errno_location();
      return location === null ? 0 : read.i32(location, 0);
    },
    close: () => {
      library.close();
      own.close();
    },
  };
}

/** The error of a failed system call. */
export class SystemCallError extends Error {
  override readonly name = "SystemCallError";
  readonly errno: number;
  /** `what` names the operation and its target. */
  constructor(what: string, errno: number) {
    super(`${what}: ${errnoName(errno)}`);
    this.errno = errno;
  }
}

export function hasErrno(error: unknown, ...errnos: readonly number[]): boolean {
  return error instanceof SystemCallError && errnos.includes(error.errno);
}

/** Returns the symbolic name of an error number, such as `EEXIST`. */
export function errnoName(errno: number): string {
  const known = Object.entries(constants.errno).find(([, value]) => value === errno);
  return known?.[0] ?? `errno ${errno}`;
}

/** Returns a NUL-terminated C string. */
export function cString(text: string): Buffer {
  return Buffer.from(`${text}\0`);
}

/**
 * Returns a null-terminated array of C strings. The strings are stored after the pointers in the same buffer,
 * so they stay allocated as long as the array does.
 */
export function cStringArray(texts: readonly string[]): Buffer {
  const strings = texts.map(cString);
  let offset = 8 * (strings.length + 1);
  const buffer = Buffer.from(new ArrayBuffer(strings.reduce((sum, { length }) => sum + length, offset)));
  for (const [index, text] of strings.entries()) {
    buffer.writeBigUInt64LE(BigInt(ptr(buffer) + offset), 8 * index);
    offset += text.copy(buffer, offset);
  }
  return buffer;
}

/** Returns a copy of `struct` followed by a copy of `data`, to which the pointer at `pointerAt` points. */
export function withPointer(struct: Buffer, pointerAt: number, data: Buffer): Buffer {
  const buffer = Buffer.from(new ArrayBuffer(struct.length + data.length));
  data.copy(buffer, struct.copy(buffer));
  buffer.writeBigUInt64LE(BigInt(ptr(buffer) + struct.length), pointerAt);
  return buffer;
}
