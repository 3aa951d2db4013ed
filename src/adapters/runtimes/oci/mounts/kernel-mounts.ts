/**
 * Direct calls to mount(2) and the new mount API, in the agent's mount namespace. Spawning `mount` would add
 * 2 ms to each container start.
 */
import { closeSync, openSync } from "node:fs";
import { constants } from "node:os";
import { cString, openLibc, SystemCallError } from "../../../../linux/libc.ts";
import { assert } from "../../../../model/assert.ts";

const detach = 2;
const readOnlyFlag = 0x1;
const remountFlag = 0x20;
const bindFlag = 0x1000;
const recursiveFlag = 0x4000;
const unbindableFlag = 0x2_0000;
const privateFlag = 0x4_0000;
const slaveFlag = 0x8_0000;
const newIpcNamespace = 0x0800_0000;
const ownIpcNamespace = "/proc/thread-self/ns/ipc";
const noSetUserId = 0x2;
const noDevices = 0x4;
const noPrograms = 0x8;
const sealedFlags = noSetUserId | noDevices | noPrograms;

/** System calls that older C libraries do not wrap. Their numbers are the same on all architectures. */
const openTreeCall = 428;
const moveMountCall = 429;
const mountSetattrCall = 442;
const currentDirectory = -100;
/** OPEN_TREE_CLONE and OPEN_TREE_CLOEXEC. */
const cloneTree = 0x1 | 0x8_0000;
const moveEmptyPath = 0x4;
const emptyPath = 0x1000;
/** AT_RECURSIVE. */
const atRecursive = 0x8000;
const readOnlyAttribute = 1n;
const idMapAttribute = 0x10_0000n;

export class KernelMounts {
  readonly #libc = openLibc({
    mount: { args: ["ptr", "ptr", "ptr", "u64", "ptr"], returns: "i32" },
    umount2: { args: ["ptr", "i32"], returns: "i32" },
    unshare: { args: ["i32"], returns: "i32" },
    setns: { args: ["i32", "i32"], returns: "i32" },
    syscall: { args: ["i64", "i64", "ptr", "i64", "ptr", "i64"], returns: "i64" },
  });

  /** Mounts a filesystem. Returns 0 or the errno. */
  mountFileSystem(type: string, target: string, data: string, flags = 0): number {
    const typeName = cString(type);
    const path = cString(target);
    const options = cString(data);
    const result = this.#libc.symbols.mount(typeName, path, typeName, flags, options);
    return result === 0 ? 0 : this.#libc.errno();
  }

  tmpfs(target: string, options: string, isExecutable = false): void {
    const flags = isExecutable ? sealedFlags & ~noPrograms : sealedFlags;
    const errno = this.mountFileSystem("tmpfs", target, options, flags);
    if (errno !== 0) throw new SystemCallError(`cannot mount tmpfs on ${target}`, errno);
  }

  /** Mounts a tmpfs, with `noswap` if the kernel supports it (Linux 6.4). */
  memory(target: string, options: string): void {
    if (this.mountFileSystem("tmpfs", target, `${options},noswap`, sealedFlags) !== 0)
      this.tmpfs(target, options);
  }

  bind(source: string, target: string): void {
    this.#change(`cannot bind-mount ${source} on ${target}`, source, target, bindFlag);
  }

  /** Bind-mounts `source` recursively, with its submounts. */
  bindTree(source: string, target: string): void {
    this.#change(`cannot bind-mount ${source} on ${target}`, source, target, bindFlag | recursiveFlag);
  }

  /**
   * Makes the directory an unbindable mount, so that recursive binds of a parent do not copy the mounts in
   * it.
   */
  makeUnbindable(directory: string): void {
    this.bind(directory, directory);
    this.#change(`cannot make ${directory} unbindable`, "none", directory, unbindableFlag);
  }

  /** Sets recursive private propagation, or slave propagation if `isReceiving`. */
  isolatePropagation(target: string, isReceiving = false): void {
    const flag = isReceiving ? slaveFlag : privateFlag;
    this.#change(`cannot set the mount propagation of ${target}`, "none", target, flag | recursiveFlag);
  }

  /** Makes a mount read-only, recursively if the kernel supports it (Linux 5.12). */
  makeReadOnly(target: string): void {
    const path = cString(target);
    const attributes = new BigUint64Array([readOnlyAttribute, 0n, 0n, 0n]);
    const size = attributes.byteLength;
    if (this.#call(mountSetattrCall, currentDirectory, path, atRecursive, attributes, size) === 0) return;
    const errno = this.#libc.errno();
    if (errno !== constants.errno.ENOSYS) throw new SystemCallError(`cannot make ${target} read-only`, errno);
    this.#change(`cannot make ${target} read-only`, "none", target, remountFlag | bindFlag | readOnlyFlag);
  }

  /** Remounts a bind-mounted file or directory with nosuid and nodev, and optionally read-only. */
  sealFile(target: string, isReadOnly: boolean): void {
    const flags = noSetUserId | noDevices | (isReadOnly ? readOnlyFlag : 0);
    this.#change(
      `cannot remount ${target} with nosuid and nodev`,
      "none",
      target,
      remountFlag | bindFlag | flags,
    );
  }

  /**
   * Bind-mounts `source` with the ID mapping of the user namespace `namespaceFd` (mount_setattr(2),
   * "ID-mapped mounts"). Needs Linux 5.12 and filesystem support.
   */
  bindIdMapped(source: string, target: string, namespaceFd: number): void {
    const from = cString(source);
    const path = cString(target);
    const nothing = cString("");
    const fd = this.#call(openTreeCall, currentDirectory, from, cloneTree, null, 0);
    if (fd < 0)
      throw new SystemCallError(`cannot clone the mount of ${source} (open_tree)`, this.#libc.errno());
    try {
      // struct mount_attr: attr_set, attr_clr, propagation, userns_fd.
      const attributes = new BigUint64Array([idMapAttribute, 0n, 0n, BigInt(namespaceFd)]);
      if (this.#call(mountSetattrCall, fd, nothing, emptyPath, attributes, attributes.byteLength) !== 0)
        throw new SystemCallError(`cannot create an ID-mapped mount of ${source}`, this.#libc.errno());
      if (this.#call(moveMountCall, fd, nothing, currentDirectory, path, moveEmptyPath) !== 0)
        throw new SystemCallError(`cannot bind-mount ${source} on ${target}`, this.#libc.errno());
    } finally {
      closeSync(fd);
    }
  }

  /**
   * Returns whether the kernel has mount_setattr(2), by checking that an invalid call does not fail with
   * ENOSYS.
   */
  canSetAttributes(): boolean {
    const result = this.#call(mountSetattrCall, currentDirectory, cString(""), 0, null, 0);
    return result === 0 || this.#libc.errno() !== constants.errno.ENOSYS;
  }

  /**
   * Creates an IPC namespace and keeps it alive with a bind mount on the file `target`. Only the calling
   * thread enters the namespace, and only during this call.
   */
  ipcNamespace(target: string): void {
    const home = openSync(ownIpcNamespace, "r");
    try {
      if (this.#libc.symbols.unshare(newIpcNamespace) !== 0)
        throw new SystemCallError(`cannot create an IPC namespace for ${target}`, this.#libc.errno());
      try {
        this.bind(ownIpcNamespace, target);
      } finally {
        assert(
          this.#libc.symbols.setns(home, newIpcNamespace) === 0,
          "the thread returns to its original IPC namespace",
        );
      }
    } finally {
      closeSync(home);
    }
  }

  /** Unmounts everything stacked at `target`. Does nothing if it is not a mount point. */
  unmount(target: string): void {
    const path = cString(target);
    for (;;) {
      if (this.#libc.symbols.umount2(path, detach) === 0) continue;
      const errno = this.#libc.errno();
      if (errno === constants.errno.EINVAL || errno === constants.errno.ENOENT) return;
      throw new SystemCallError(`cannot unmount ${target}`, errno);
    }
  }

  close(): void {
    this.#libc.close();
  }

  /** Calls mount(2) without a filesystem type: for binds, remounts and propagation changes. */
  #change(what: string, source: string, target: string, flags: number): void {
    const from = cString(source);
    const path = cString(target);
    if (this.#libc.symbols.mount(from, path, null, flags, null) !== 0)
      throw new SystemCallError(what, this.#libc.errno());
  }

  /** Makes a system call with the arguments (dirfd, path, integer, pointer, integer). */
  #call(
    call: number,
    directory: number,
    path: Buffer,
    third: number,
    pointed: Buffer | BigUint64Array | null,
    last: number,
  ): number {
    return Number(this.#libc.symbols.syscall(call, directory, path, third, pointed, last));
  }
}
