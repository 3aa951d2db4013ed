/**
 * FFI bindings to the host's C library (glibc or musl), for operations that neither Bun nor /proc provides.
 *
 * Pass a buffer itself to a call, never `ptr(buffer)`: an address does not keep the buffer allocated, and a
 * small buffer without an ArrayBuffer can move.
 */
import { constants } from "node:os";
import { dlopen, FFIType, ptr, toArrayBuffer, type FFIFunction, type Library } from "bun:ffi";

/**
 * The C library's name under glibc. The name also works under musl, which resolves every name that begins
 * with `libc.` to itself (ldso/dynlink.c). Trying other names would be unsafe: Bun searches the working
 * directory for a library that the system cannot find, and this code runs as root.
 */
const libraryName = "libc.so.6";

let threadErrno: Int32Array | undefined;
let savedErrno = 0;

type Signatures = Record<string, FFIFunction>;

export interface Libc<Fns extends Signatures> {
  readonly symbols: Library<Fns>["symbols"];
  /** Returns errno as the latest call left it. The value is valid only if that call failed. */
  errno(): number;
  close(): void;
}

/**
 * Each call saves errno before anything is allocated. An allocation can start the garbage collector, whose own
 * system calls overwrite errno: after a chroot, for example, it fails to open /proc/self/statm.
 */
export function openLibc<const Fns extends Signatures>(signatures: Fns): Libc<Fns> {
  // Unlike `i64`, `i64_fast` allocates no BigInt for -1.
  const entries = Object.entries(signatures).map(([name, signature]): [string, FFIFunction] => [
    name,
    signature.returns === "i64" ? { ...signature, returns: FFIType.i64_fast } : signature,
  ]);
  const library = dlopen(libraryName, Object.fromEntries(entries));
  const errno = (threadErrno ??= mapErrno());
  const symbols = Object.entries(library.symbols).map(([name, symbol]) => {
    const isBigInt = signatures[name]?.returns === "i64";
    const call = (...args: unknown[]): unknown => {
      const result: unknown = Reflect.apply(symbol, undefined, args);
      savedErrno = errno[0] ?? 0;
      return isBigInt && typeof result === "number" ? BigInt(result) : result;
    };
    return [name, call] as const;
  });
  return {
    symbols: Object.fromEntries(symbols) as unknown as Library<Fns>["symbols"],
    errno: () => savedErrno,
    close: () => library.close(),
  };
}

function mapErrno(): Int32Array {
  const library = dlopen(libraryName, { __errno_location: { args: [], returns: "ptr" } });
  const location = library.symbols.__errno_location();
  library.close();
  if (location === null) throw new Error("the C library has no errno");
  return new Int32Array(toArrayBuffer(location, 0, 4));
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
