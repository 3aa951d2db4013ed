/**
 * The directory with the sockets of people. One agent has it, by a lock, and nobody but root writes in it or above it.
 *
 *   NAME.sock   mode 0600, owned by the person's account
 *   .agent/     mode 0700: the lock, and sockets that are not for people to open
 */
import { chmodSync, lchownSync, lstatSync, mkdirSync, readdirSync, renameSync, rmSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { tryLock, type FileLock } from "../../linux/file-lock.ts";
import { personSocket, privateName } from "../../api/socket-names.ts";

const lockName = "lock";
const socketMode = 0o600;
const writableByOthers = 0o022;
/** As /tmp has it: each user renames and removes only their own entries. */
const sticky = 0o1000;
/** sun_path holds 108 bytes, the last of them NUL (unix(7)). */
const pathBytesMax = 107;

export class PeopleDirectory {
  readonly #path: string;
  readonly #private: string;
  #lock: FileLock;
  #count = 0;

  /** Makes it, and clears what a killed agent has left. Throws when another agent has it, or when it is no safe place. */
  constructor(path: string) {
    this.#path = path;
    this.#private = join(path, privateName);
    this.#lock = this.#take();
  }

  /** A new path for a socket that only the agent can open. A directory that somebody has removed is made again. */
  privatePath(): string {
    if (!this.#lock.isHeld()) {
      const lost = this.#lock;
      this.#lock = this.#take();
      lost.release();
    }
    return join(this.#private, `${++this.#count}`);
  }

  /** Moves a socket from its private path to its place. It appears there with its owner and its mode. */
  publish(socket: string, name: string, uid: number): void {
    const path = this.#socketOf(name);
    if (Buffer.byteLength(path) > pathBytesMax)
      throw new Error(`${path} is longer than ${pathBytesMax} bytes`);
    chmodSync(socket, socketMode);
    lchownSync(socket, uid, -1);
    renameSync(socket, path);
  }

  /** Whether the socket is as it was published. Its owner can change its mode. */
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

  /** Never throws: the person's connections are cut after it, and a file that stays leads nowhere. */
  withdraw(name: string): void {
    try {
      if (this.#lock.isHeld()) rmSync(this.#socketOf(name));
    } catch {
      // Somebody has removed it, or put something else there.
    }
  }

  /** The next agent may have it. */
  close(): void {
    this.#lock.release();
  }

  #take(): FileLock {
    const path = this.#path;
    makeSafe(path, { isShared: false });
    const entries = readdirSync(path);
    // Its sockets are about to be removed, and must not be those of other programs.
    if (entries.length > 0 && !entries.includes(privateName))
      throw new Error(`${path} has other files in it`);
    mkdirSync(this.#private, { recursive: true, mode: 0o700 });
    makeSafe(this.#private, { isShared: false });
    chmodSync(this.#private, 0o700);
    const lock = tryLock(join(this.#private, lockName));
    if (lock === undefined) throw new Error(`another agent has ${path}`);
    this.#clear();
    return lock;
  }

  #socketOf(name: string): string {
    if (basename(name) !== name) throw new Error("the name is no name of a file");
    return personSocket(this.#path, name);
  }

  #clear(): void {
    for (const directory of [this.#path, this.#private])
      for (const entry of readdirSync(directory, { withFileTypes: true }))
        if (entry.isSocket()) rmSync(join(directory, entry.name));
  }
}

/** From the root down, so that nobody can put a link in the place of a part that was looked at. */
function makeSafe(path: string, { isShared }: { readonly isShared: boolean }): void {
  if (dirname(path) !== path) makeSafe(dirname(path), { isShared: true });
  if (lstatSync(path, { throwIfNoEntry: false }) === undefined)
    mkdirSync(path, { recursive: true, mode: 0o755 });
  const found = lstatSync(path);
  if (!found.isDirectory())
    throw new Error(`${path} is ${found.isSymbolicLink() ? "a link" : "no directory"}`);
  const isOwn = found.uid === 0 || found.uid === process.geteuid?.();
  const isOpen = (found.mode & writableByOthers) !== 0 && !(isShared && (found.mode & sticky) !== 0);
  if (!isOwn || isOpen) throw new Error(`others than root can write in ${path}`);
}
