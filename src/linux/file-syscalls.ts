/**
 * System calls for unpacking and copying directory trees that node:fs lacks: operations relative to a
 * directory descriptor, device nodes, extended attributes, and openat2, which lets the kernel confine a path
 * to a directory.
 *
 * Names are byte strings (one character per byte). Only child processes that have called chroot use this
 * module.
 */
import { readdirSync } from "node:fs";
import { constants } from "node:os";
import type { Pointer } from "bun:ffi";
import { openLibc, SystemCallError } from "./libc.ts";

/**
 * Constants from the kernel headers. They are the same on x86-64 and arm64, except where the code checks the
 * architecture.
 */
const openat2Number = 437;
/** glibc exports mknodat only since 2.33. */
const mknodatNumber = process.arch === "arm64" ? 33 : 259;
const resolveNoMagicLinks = 0x02n;
const resolveNoSymlinks = 0x04n;
const resolveInRoot = 0x10n;
const atSymlinkNoFollow = 0x100;
const atRemoveDirectory = 0x200;
const parentDeathSignal = 1;
/** PATH_MAX and XATTR_SIZE_MAX. The latter also limits the list of attribute names. */
const pathBytesMax = 4096;
const attributeBytesMax = 65_536;
const noFollow = process.arch === "arm64" ? 0o100000 : 0o400000;
const directoryOnly = process.arch === "arm64" ? 0o40000 : 0o200000;

export const openFlags = {
  writeOnly: 0o1,
  create: 0o100,
  exclusive: 0o200,
  closeOnExec: 0o2000000,
  pathOnly: 0o10000000,
  noFollow,
  directoryOnly,
} as const;

export const nodeTypes = {
  file: 0o100000,
  directory: 0o040000,
  symlink: 0o120000,
  socket: 0o140000,
  fifo: 0o010000,
  characterDevice: 0o020000,
  blockDevice: 0o060000,
} as const;

function openCalls() {
  return openLibc({
    syscall: { args: ["i64", "i64", "ptr", "ptr", "u64"], returns: "i64" },
    openat: { args: ["i32", "ptr", "i32", "u32"], returns: "i32" },
    close: { args: ["i32"], returns: "i32" },
    write: { args: ["i32", "ptr", "u64"], returns: "i64" },
    mkdirat: { args: ["i32", "ptr", "u32"], returns: "i32" },
    unlinkat: { args: ["i32", "ptr", "i32"], returns: "i32" },
    symlinkat: { args: ["ptr", "i32", "ptr"], returns: "i32" },
    linkat: { args: ["i32", "ptr", "i32", "ptr", "i32"], returns: "i32" },
    fchownat: { args: ["i32", "ptr", "u32", "u32", "i32"], returns: "i32" },
    fchmodat: { args: ["i32", "ptr", "u32", "i32"], returns: "i32" },
    utimensat: { args: ["i32", "ptr", "ptr", "i32"], returns: "i32" },
    fchdir: { args: ["i32"], returns: "i32" },
    readlinkat: { args: ["i32", "ptr", "ptr", "u64"], returns: "i64" },
    flistxattr: { args: ["i32", "ptr", "u64"], returns: "i64" },
    fgetxattr: { args: ["i32", "ptr", "ptr", "u64"], returns: "i64" },
    lsetxattr: { args: ["ptr", "ptr", "ptr", "u64", "i32"], returns: "i32" },
    chroot: { args: ["ptr"], returns: "i32" },
    prctl: { args: ["i32", "u64", "u64", "u64", "u64"], returns: "i32" },
  });
}

function text(bytes: string): Buffer {
  return Buffer.from(`${bytes}\0`, "latin1");
}

function timespec(timeNs: bigint): readonly [seconds: bigint, nanoseconds: bigint] {
  const billion = 1_000_000_000n;
  const nanoseconds = ((timeNs % billion) + billion) % billion;
  return [(timeNs - nanoseconds) / billion, nanoseconds];
}

export class FileSyscalls {
  readonly #libc = openCalls();

  /** Opens `path` as if `directory` were the root, so that neither `..` nor a symlink can escape it. */
  openInRoot(directory: number, path: string, flags: number): number {
    return this.#open2(directory, path, flags, resolveInRoot | resolveNoMagicLinks);
  }

  /**
   * Like `openInRoot`, but fails with ELOOP on a symlink in the path. With `pathOnly`, a symlink in the last
   * component is opened without being followed.
   */
  openPlain(directory: number, path: string, flags: number): number {
    return this.#open2(directory, path, flags | openFlags.noFollow, resolveInRoot | resolveNoSymlinks);
  }

  #open2(directory: number, path: string, flags: number, resolve: bigint): number {
    const how = new BigUint64Array([BigInt(flags | openFlags.closeOnExec), 0n, resolve]);
    const fd = this.#libc.symbols.syscall(openat2Number, directory, text(path), how, how.byteLength);
    return this.#check("openat2", Number(fd));
  }

  /** Opens a single path component in `directory`. */
  openAt(directory: number, name: string, flags: number, mode: number): number {
    const all = flags | openFlags.closeOnExec | openFlags.noFollow;
    const fd = this.#libc.symbols.openat(directory, text(name), all, mode);
    return this.#check("openat", fd);
  }

  close(fd: number): void {
    this.#libc.symbols.close(fd);
  }

  writeAll(fd: number, bytes: Uint8Array): void {
    let rest = bytes;
    while (rest.length > 0) {
      const written = Number(this.#libc.symbols.write(fd, rest, rest.length));
      this.#check("write", written);
      rest = rest.subarray(written);
    }
  }

  makeDirectory(directory: number, name: string): void {
    const status = this.#libc.symbols.mkdirat(directory, text(name), 0o755);
    this.#check("mkdirat", status);
  }

  /** Removes anything but a directory. */
  unlink(directory: number, name: string): void {
    this.#check("unlinkat", this.#libc.symbols.unlinkat(directory, text(name), 0));
  }

  /** Removes an empty directory. */
  removeDirectory(directory: number, name: string): void {
    this.#check("unlinkat", this.#libc.symbols.unlinkat(directory, text(name), atRemoveDirectory));
  }

  /** Lists the entries of an open directory. Changes the working directory as a side effect. */
  namesIn(directory: number): readonly string[] {
    this.#check("fchdir", this.#libc.symbols.fchdir(directory));
    return readdirSync(".", { encoding: "buffer" }).map((name) => name.toString("latin1"));
  }

  symlink(target: string, directory: number, name: string): void {
    const status = this.#libc.symbols.symlinkat(text(target), directory, text(name));
    this.#check("symlinkat", status);
  }

  /** Returns the target of a symlink that was opened without being followed. */
  readLink(fd: number): string {
    const target = Buffer.alloc(pathBytesMax);
    const length = this.#check(
      "readlinkat",
      Number(this.#libc.symbols.readlinkat(fd, text(""), target, target.length)),
    );
    return target.toString("latin1", 0, length);
  }

  /** Returns the extended attributes of an open file or directory. */
  attributesOf(fd: number): readonly { readonly name: string; readonly value: Uint8Array }[] {
    const names = Buffer.alloc(attributeBytesMax);
    const length = this.#check("flistxattr", Number(this.#libc.symbols.flistxattr(fd, names, names.length)));
    return names
      .toString("latin1", 0, length)
      .split("\0")
      .filter((name) => name !== "")
      .map((name) => {
        const value = Buffer.alloc(attributeBytesMax);
        const size = Number(this.#libc.symbols.fgetxattr(fd, text(name), value, value.length));
        return { name, value: value.subarray(0, this.#check("fgetxattr", size)) };
      });
  }

  /** Creates a hard link to `fromName`. Does not follow symlinks. */
  link(from: number, fromName: string, to: { readonly directory: number; readonly name: string }): void {
    const status = this.#libc.symbols.linkat(from, text(fromName), to.directory, text(to.name), 0);
    this.#check("linkat", status);
  }

  makeNode(
    directory: number,
    name: string,
    node: { readonly type: number; readonly major: number; readonly minor: number },
  ): void {
    const major = BigInt(node.major);
    const minor = BigInt(node.minor);
    const device =
      (minor & 0xffn) | ((major & 0xfffn) << 8n) | ((minor & ~0xffn) << 12n) | ((major & ~0xfffn) << 32n);
    // The kernel would truncate a larger number to that of another device.
    if (device > 0xffff_ffffn) throw new SystemCallError("mknodat", constants.errno.EINVAL);
    const mode = (node.type | 0o600) as Pointer;
    const status = this.#libc.symbols.syscall(mknodatNumber, directory, text(name), mode, device);
    this.#check("mknodat", Number(status));
  }

  /** Changes the owner of an entry. Does not follow symlinks. */
  changeOwner(directory: number, name: string, owner: { readonly uid: number; readonly gid: number }): void {
    const status = this.#libc.symbols.fchownat(
      directory,
      text(name),
      owner.uid,
      owner.gid,
      atSymlinkNoFollow,
    );
    this.#check("fchownat", status);
  }

  /** Follows symlinks, so call this only for entries that are known not to be symlinks. */
  changeMode(directory: number, name: string, mode: number): void {
    const status = this.#libc.symbols.fchmodat(directory, text(name), mode, 0);
    this.#check("fchmodat", status);
  }

  setTimes(directory: number, name: string, timeNs: bigint, accessNs = timeNs): void {
    const times = new BigInt64Array([...timespec(accessNs), ...timespec(timeNs)]);
    const status = this.#libc.symbols.utimensat(directory, text(name), times, atSymlinkNoFollow);
    this.#check("utimensat", status);
  }

  /**
   * Sets an extended attribute without following symlinks. Changes the working directory, because the
   * supported kernels have no lsetxattrat.
   */
  setAttribute(
    directory: number,
    name: string,
    attribute: { readonly name: string; readonly value: Uint8Array },
  ): void {
    this.#check("fchdir", this.#libc.symbols.fchdir(directory));
    // An empty buffer has no address to pass to the C function.
    const value = attribute.value.length === 0 ? Buffer.alloc(1) : attribute.value;
    const status = this.#libc.symbols.lsetxattr(
      text(name),
      text(attribute.name),
      value,
      attribute.value.length,
      0,
    );
    this.#check("lsetxattr", status);
  }

  changeRoot(path: string): void {
    this.#check("chroot", this.#libc.symbols.chroot(text(path)));
  }

  /** Makes the kernel send `signal` to this process when its parent exits. */
  dieWithParent(signal: number): void {
    const status = this.#libc.symbols.prctl(parentDeathSignal, signal, 0, 0, 0);
    this.#check("prctl", status);
  }

  #check(call: string, status: number): number {
    if (status >= 0) return status;
    throw new SystemCallError(call, this.#libc.errno());
  }
}
