/**
 * The file system directory of per-user API sockets. A lock ensures that only one agent uses the directory,
 * and only root may write to the directory or its parents.
 *
 * - `NAME.sock`: mode 0600, owned by the user's account
 * - `.agent/`: mode 0700, holds the lock and the agent's internal sockets
 */
import { chmodSync, lchownSync, lstatSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { tryLock, type FileLock } from "../../linux/file-lock.ts";
import { userSocket, privateName } from "../../api/socket-names.ts";

const lockName = "lock";
const socketMode = 0o600;
const writableByOthers = 0o022;
/** The sticky bit, as on /tmp: users can rename and remove only their own entries. */
const sticky = 0o1000;
/** sun_path holds 108 bytes, the last of them NUL (unix(7)). */
const pathBytesMax = 107;

export class UserSocketDirectory {
  readonly #path: string;
  readonly #private: string;
  #lock: FileLock;
  #count = 0;

  /**
   * Creates and locks the directory, and removes sockets left by a killed agent. Throws if another agent
   * holds the lock or the path is unsafe.
   */
  constructor(path: string) {
    this.#path = path;
    this.#private = join(path, privateName);
    this.#lock = this.#acquire();
  }

  /** Returns a new socket path that only the agent can open. Recreates the directory if it was deleted. */
  privatePath(): string {
    if (!this.#lock.isHeld()) {
      const lost = this.#lock;
      this.#lock = this.#acquire();
      lost.release();
    }
    return join(this.#private, `${++this.#count}`);
  }

  /**
   * Renames a socket from its private path to its public path, so that the socket appears with its owner and
   * mode already set.
   */
  publish(socket: string, name: string, uid: number): void {
    const path = this.#socketOf(name);
    if (Buffer.byteLength(path) > pathBytesMax)
      throw new Error(`the socket path ${path} is longer than ${pathBytesMax} bytes`);
    chmodSync(socket, socketMode);
    lchownSync(socket, uid, -1);
    renameSync(socket, path);
  }

  /**
   * Returns whether the socket file is still as it was published. The check is needed because the user owns
   * the file and can change its mode.
   */
  isIntact(name: string, uid: number): boolean {
    try {
      const found = lstatSync(this.#socketOf(name));
      return (
        this.#lock.isHeld() && found.isSocket() && found.uid === uid && (found.mode & 0o777) === socketMode
      );
    } catch {
      return false;
    }
  }

  /**
   * Removes the socket file. Never throws, because the user's connections must still be closed afterwards and
   * a leftover file is harmless.
   */
  unpublish(name: string): void {
    try {
      if (this.#lock.isHeld()) rmSync(this.#socketOf(name));
    } catch {
      // The file was already removed or replaced.
    }
  }

  /** Releases the lock for the next agent. */
  close(): void {
    this.#lock.release();
  }

  #acquire(): FileLock {
    const path = this.#path;
    ensureSafeDirectory(path, { isShared: false });
    const entries = readdirSync(path);
    // Refuse a directory that Muster did not create, because all sockets in it are about to be removed.
    if (entries.length > 0 && !entries.includes(privateName))
      throw new Error(`${path} contains files that Muster did not create`);
    mkdirSync(this.#private, { recursive: true, mode: 0o700 });
    ensureSafeDirectory(this.#private, { isShared: false });
    chmodSync(this.#private, 0o700);
    const lock = tryLock(join(this.#private, lockName));
    if (lock === undefined) throw new Error(`another agent is using ${path}`);
    this.#clear();
    return lock;
  }

  #socketOf(name: string): string {
    if (basename(name) !== name)
      throw new Error(`the user name ${name} cannot be used as a socket file name`);
    return userSocket(this.#path, name);
  }

  #clear(): void {
    for (const directory of [this.#path, this.#private])
      for (const entry of readdirSync(directory, { withFileTypes: true }))
        if (entry.isSocket()) rmSync(join(directory, entry.name));
  }
}

/**
 * Creates and checks each path component from the root down, so that an already checked component cannot be
 * swapped for a symlink.
 */
function ensureSafeDirectory(path: string, { isShared }: { readonly isShared: boolean }): void {
  if (dirname(path) !== path) ensureSafeDirectory(dirname(path), { isShared: true });
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined)
    mkdirSync(path, { recursive: true, mode: 0o755 });
  const found = lstatSync(path);
  if (!found.isDirectory())
    throw new Error(`${path} is ${found.isSymbolicLink() ? "a link" : "not a directory"}`);
  const isOwn = found.uid === 0 || found.uid === process.geteuid?.();
  const isOpen = (found.mode & writableByOthers) !== 0 && !(isShared && (found.mode & sticky) !== 0);
  if (!isOwn) throw new Error(`${path} is owned by UID ${found.uid}, not by root or the agent's user`);
  if (isOpen) throw new Error(`${path} is writable by users other than root`);
}
