/** System calls for volume copies that `FileSyscalls` lacks. Names are byte strings. */
import { fdatasyncSync, fstatSync, ftruncateSync, openSync, statfsSync } from "node:fs";
import { constants } from "node:os";
import { openLibc, SystemCallError } from "../../../linux/libc.ts";
import { openFlags } from "../../../linux/file-syscalls.ts";

/** Constants from the kernel's headers. */
const statxNumber = process.arch === "arm64" ? 291 : 332;
const basicStats = 0x7ff;
const atSymlinkNoFollow = 0x100;
const atEmptyPath = 0x1000;
const noAccessTime = 0o1000000;
const [seekData, seekHole] = [3, 4];
const punchHoleKeepSize = 0x03;
const waitBeforeAndWrite = 0x03;
const attributeBytesMax = 65_536;
const cloneRange = 0x4020940d;
const tmpfs = 0x01021994;
/**
 * The statfs(2) types of ext4, XFS and Btrfs, on which sync_file_range(2) works. The call does not work on
 * stacked filesystems such as overlayfs, whose page cache belongs to an underlying file.
 */
const plainSystems = new Set([0xef53, 0x58465342, 0x9123683e]);

/** FICLONERANGE blocks the file's writers and cannot be interrupted, so each call gets a small range. */
const reflinkBytesMax = 32 * 1024 * 1024;

/**
 * Attributes that are not copied. The receiving node labels files by its own SELinux policy, and XFS lists each
 * ACL a second time under an SGI name.
 */
const skippedAttributes = new Set(["security.selinux", "trusted.SGI_ACL_FILE", "trusted.SGI_ACL_DEFAULT"]);

export interface Status {
  /** One of `nodeTypes`. */
  readonly type: number;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly links: number;
  readonly size: number;
  readonly allocatedBytes: number;
  /** Device and inode number. */
  readonly inode: string;
  readonly modifiedNs: bigint;
  readonly accessedNs: bigint;
  readonly changedNs: bigint;
  /** Device numbers, for a device node. */
  readonly major: number;
  readonly minor: number;
}

type Attributes = [name: string, value: string][];

function text(bytes: string): Buffer {
  return Buffer.from(`${bytes}\0`, "latin1");
}

export class FileCalls {
  readonly #libc = openLibc({
    syscall: { args: ["i64", "i64", "ptr", "i64", "i64", "ptr"], returns: "i64" },
    openat: { args: ["i32", "ptr", "i32"], returns: "i32" },
    fchdir: { args: ["i32"], returns: "i32" },
    lseek: { args: ["i32", "i64", "i32"], returns: "i64" },
    fallocate: { args: ["i32", "i32", "i64", "i64"], returns: "i32" },
    sync_file_range: { args: ["i32", "i64", "i64", "u32"], returns: "i32" },
    ioctl: { args: ["i32", "u64", "ptr"], returns: "i32" },
    syncfs: { args: ["i32"], returns: "i32" },
    listxattr: { args: ["ptr", "ptr", "u64"], returns: "i64" },
    getxattr: { args: ["ptr", "ptr", "ptr", "u64"], returns: "i64" },
    llistxattr: { args: ["ptr", "ptr", "u64"], returns: "i64" },
    lgetxattr: { args: ["ptr", "ptr", "ptr", "u64"], returns: "i64" },
    lremovexattr: { args: ["ptr", "ptr"], returns: "i32" },
  });
  readonly #statx = Buffer.alloc(256);
  readonly #attribute = Buffer.alloc(attributeBytesMax);
  readonly #ownFiles = openSync("/proc/self/fd", "r");
  readonly #system: number;
  #hasReflinks = true;

  /** Must be called before the chroot into `root`. */
  constructor(root: string) {
    this.#system = statfsSync(root).type >>> 0;
  }

  /**
   * Returns the statx of `name` without following symlinks, or of `fd` if `name` is empty. Returns undefined
   * if it does not exist.
   */
  status(fd: number, name = ""): Status | undefined {
    const bytes = this.#statx;
    const flags = atSymlinkNoFollow | atEmptyPath;
    const result = Number(this.#libc.symbols.syscall(statxNumber, fd, text(name), flags, basicStats, bytes));
    if (this.#unless("statx", result, constants.errno.ENOENT) === undefined) return undefined;
    const time = (at: number): bigint =>
      bytes.readBigInt64LE(at) * 1_000_000_000n + BigInt(bytes.readUInt32LE(at + 8));
    return {
      links: bytes.readUInt32LE(16),
      uid: bytes.readUInt32LE(20),
      gid: bytes.readUInt32LE(24),
      type: bytes.readUInt16LE(28) & 0o170000,
      mode: bytes.readUInt16LE(28) & 0o7777,
      inode: `${bytes.readUInt32LE(136)}:${bytes.readUInt32LE(140)}:${bytes.readBigUInt64LE(32)}`,
      size: Number(bytes.readBigUInt64LE(40)),
      allocatedBytes: Number(bytes.readBigUInt64LE(48)) * 512,
      accessedNs: time(64),
      changedNs: time(96),
      modifiedNs: time(112),
      major: bytes.readUInt32LE(128),
      minor: bytes.readUInt32LE(132),
    };
  }

  /**
   * Reopens an O_PATH descriptor for reading. Opening by name is unsafe, because a container could have
   * swapped in a device.
   */
  reopen(handle: number): number {
    const flags = noAccessTime | openFlags.closeOnExec;
    return this.#check("openat", this.#libc.symbols.openat(this.#ownFiles, text(String(handle)), flags));
  }

  /** Returns the next data extent from offset `at`, or undefined if only a hole follows. */
  dataFrom(fd: number, at: number): { readonly start: number; readonly end: number } | undefined {
    const seek = (from: number, whence: number): number | undefined =>
      this.#unless("lseek", Number(this.#libc.symbols.lseek(fd, from, whence)), constants.errno.ENXIO);
    const start = seek(at, seekData);
    const end = start === undefined ? undefined : seek(start, seekHole);
    return start === undefined || end === undefined ? undefined : { start, end: Math.max(end, start + 1) };
  }

  /**
   * Replaces the content of `to` with the extents of `from`. Returns false, with `to` empty or unchanged, if
   * the kernel refuses: for example on ext4, or if `from` shrinks meanwhile.
   */
  reflink(from: number, to: number): boolean {
    if (!this.#hasReflinks) return false;
    const { size } = fstatSync(from);
    if (fstatSync(to).size > 0) ftruncateSync(to, 0);
    for (let data = this.dataFrom(from, 0); data !== undefined && data.start < size;) {
      const at = data.start - (data.start % reflinkBytesMax);
      // A length of 0 extends to the end of the file, which need not be aligned.
      const length = at + reflinkBytesMax < size ? reflinkBytesMax : 0;
      const range = BigUint64Array.from([from, at, length, at], BigInt);
      if (this.#libc.symbols.ioctl(to, cloneRange, range) < 0) {
        this.#hasReflinks = this.#libc.errno() !== constants.errno.EOPNOTSUPP;
        if (fstatSync(to).size > 0) ftruncateSync(to, 0);
        return false;
      }
      data = this.dataFrom(from, at + reflinkBytesMax);
    }
    if (fstatSync(to).size !== size) ftruncateSync(to, size);
    return true;
  }

  /** Returns false if the filesystem cannot punch holes. */
  punchHole(fd: number, at: number, length: number): boolean {
    const result = this.#libc.symbols.fallocate(fd, punchHoleKeepSize, at, length);
    return this.#unless("fallocate", result, constants.errno.EOPNOTSUPP) !== undefined;
  }

  /**
   * Flushes a file's dirty pages, so that any later write changes the file's timestamps. A write through
   * mmap(2) to a page that is already dirty would leave the timestamps unchanged. Returns false on tmpfs,
   * where pages cannot be flushed.
   */
  flushDirtyPages(fd: number): boolean {
    if (this.#system === tmpfs) return false;
    if (plainSystems.has(this.#system)) this.startWriteback(fd);
    else fdatasyncSync(fd);
    return true;
  }

  /** Waits for writeback in progress, then starts writeback of the remaining dirty pages. */
  startWriteback(fd: number): void {
    this.#check("sync_file_range", this.#libc.symbols.sync_file_range(fd, 0, 0, waitBeforeAndWrite));
  }

  syncFileSystem(fd: number): void {
    this.#check("syncfs", this.#libc.symbols.syncfs(fd));
  }

  /** Returns the extended attributes of `name`, without following symlinks. Changes the working directory. */
  attributesOf(directory: number, name: string): Attributes {
    this.#check("fchdir", this.#libc.symbols.fchdir(directory));
    return this.#attributes(name, "llistxattr", "lgetxattr");
  }

  /**
   * Returns the extended attributes of an O_PATH descriptor, even if the file was renamed. flistxattr(2)
   * rejects such descriptors, so this uses the link in /proc, which resolves to the inode itself even for a
   * symlink. Changes the working directory.
   */
  attributesHeldBy(handle: number): Attributes {
    this.#check("fchdir", this.#libc.symbols.fchdir(this.#ownFiles));
    try {
      return this.#attributes(String(handle), "listxattr", "getxattr");
    } finally {
      // Leave /proc, which is outside the chroot.
      process.chdir("/");
    }
  }

  #attributes(name: string, list: "listxattr" | "llistxattr", get: "getxattr" | "lgetxattr"): Attributes {
    const { ENOENT, EOPNOTSUPP, ENODATA } = constants.errno;
    const { symbols } = this.#libc;
    const bytes = this.#attribute;
    const length = this.#unless(
      list,
      Number(symbols[list](text(name), bytes, bytes.length)),
      ENOENT,
      EOPNOTSUPP,
    );
    const found: Attributes = [];
    for (const key of bytes.toString("latin1", 0, length ?? 0).split("\0")) {
      if (key === "" || skippedAttributes.has(key)) continue;
      const result = Number(symbols[get](text(name), text(key), bytes, bytes.length));
      const size = this.#unless(get, result, ENOENT, ENODATA);
      if (size !== undefined) found.push([key, bytes.toString("latin1", 0, size)]);
    }
    return found;
  }

  removeAttribute(directory: number, name: string, key: string): void {
    this.#check("fchdir", this.#libc.symbols.fchdir(directory));
    this.#check("lremovexattr", this.#libc.symbols.lremovexattr(text(name), text(key)));
  }

  /** Returns `result`, or undefined for an expected errno. Throws for other errors. */
  #unless(call: string, result: number, ...expected: readonly number[]): number | undefined {
    if (result >= 0) return result;
    const errno = this.#libc.errno();
    if (expected.includes(errno)) return undefined;
    throw new SystemCallError(call, errno);
  }

  #check(call: string, result: number): number {
    return this.#unless(call, result) ?? result;
  }
}
