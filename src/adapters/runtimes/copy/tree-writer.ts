/**
 * Extracts a tar archive into a container's filesystem, into which this process has chrooted. Existing
 * directories keep their owner and mode; other existing entries are replaced, as with cp and docker cp.
 *
 * If the destination is not an existing directory, the archive must have a single top-level entry, which gets
 * the destination's name. The number of top-level entries is known only at the end of the archive, so the
 * entry is written under a temporary name and renamed last.
 */
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  chownSync,
  closeSync,
  constants,
  copyFileSync,
  existsSync,
  fchmodSync,
  fchownSync,
  fsyncSync,
  futimesSync,
  lchownSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  unlinkSync,
  utimesSync,
  writeSync,
} from "node:fs";
import { posix } from "node:path";
import { isErrno } from "../../../linux/files.ts";
import { ArchiveError, displayName, type TarEntry, type TarSink } from "../../../linux/tar-reader.ts";
import { BadPathError } from "./copy-request.ts";
import { outsideId } from "./owner-ids.ts";

export class TreeWriter implements TarSink {
  /** The directory for the archive's top-level entries, as a byte string. */
  readonly #directory: string;
  /**
   * The final and temporary names of the top-level entry. Undefined if the destination is an existing
   * directory.
   */
  readonly #renamed: { readonly target: Buffer; readonly name: string; readonly aside: Buffer } | undefined;
  readonly #ownerBase: number;
  readonly #makePipe: (path: Buffer) => void;
  #firstName: string | undefined;
  #entry: TarEntry | undefined;
  #fd = -1;
  /**
   * The current file's final and temporary names. The file is renamed when complete, so a failed copy leaves
   * the old file intact.
   */
  #pending: { readonly target: Buffer; readonly aside: Buffer } | undefined;
  /**
   * Directories created so far. Their metadata is set last, because writing into a directory changes its
   * mtime, and its final mode may forbid writing.
   */
  readonly #createdDirectories: { readonly path: Buffer; readonly entry: TarEntry }[] = [];

  constructor(path: string, ownerBase: number, makePipe: (path: Buffer) => void) {
    this.#makePipe = makePipe;
    this.#ownerBase = ownerBase;
    const isDirectory = statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;
    const clean = posix.normalize(path).replace(/(.)\/+$/, "$1");
    if (!clean.startsWith("/")) throw new BadPathError(`${path} is not an absolute path`);
    if (isDirectory) {
      this.#directory = bytesOf(clean);
      return;
    }
    if (path.endsWith("/")) throw new BadPathError(`there is no directory ${path}`);
    const parent = posix.dirname(clean);
    if (statSync(parent, { throwIfNoEntry: false })?.isDirectory() !== true)
      throw new BadPathError(`there is no directory ${parent}`);
    this.#directory = bytesOf(parent);
    const name = temporaryName();
    this.#renamed = { target: Buffer.from(clean), name, aside: Buffer.from(posix.join(parent, name)) };
  }

  entry(archived: TarEntry): void {
    const path = this.#place(archived.path);
    const base = this.#ownerBase;
    const entry = { ...archived, uid: outsideId(archived.uid, base), gid: outsideId(archived.gid, base) };
    this.#entry = entry;
    switch (entry.kind) {
      case "directory":
        return this.#makeDirectory(path, entry);
      case "file":
        return this.#openFile(path);
      case "symlink":
        clear(path);
        symlinkSync(Buffer.from(entry.linkPath, "latin1"), path);
        return setOwnAndTime(path, entry);
      case "hard-link":
        clear(path);
        return linkSync(this.#place(entry.linkPath), path);
      case "fifo":
        clear(path);
        this.#makePipe(path);
        setOwnAndTime(path, entry);
        return chmodSync(path, entry.mode);
      case "character-device":
      case "block-device":
        throw new ArchiveError(
          entry.path,
          `${displayName(entry.path)} is a device node, which cannot be copied into a container`,
        );
    }
  }

  data(chunk: Uint8Array): void {
    for (let rest = chunk; this.#fd !== -1 && rest.length > 0;)
      rest = rest.subarray(writeSync(this.#fd, rest));
  }

  entryEnd(): void {
    const entry = this.#entry;
    if (this.#fd === -1 || entry === undefined) return;
    fchownSync(this.#fd, entry.uid, entry.gid);
    fchmodSync(this.#fd, entry.mode);
    const seconds = Number(entry.mtimeNs) / 1e9;
    futimesSync(this.#fd, seconds, seconds);
    closeSync(this.#fd);
    this.#fd = -1;
    if (this.#pending !== undefined) replace(this.#pending.target, this.#pending.aside);
    this.#dropPending();
  }

  /** Completes and syncs the copy. Call after the last entry. */
  finish(): void {
    this.#settleDirectories();
    if (this.#renamed !== undefined && this.#firstName !== undefined)
      replace(this.#renamed.target, this.#renamed.aside);
    const fd = openSync(Buffer.from(this.#directory, "latin1"), constants.O_RDONLY);
    fsyncSync(fd);
    closeSync(fd);
  }

  /**
   * Cleans up, also after a failure. Completed entries remain with their metadata, but a partial copy to a
   * new name is removed.
   */
  close(): void {
    if (this.#fd !== -1) closeSync(this.#fd);
    this.#fd = -1;
    this.#dropPending();
    this.#settleDirectories();
    if (this.#renamed !== undefined) rmSync(this.#renamed.aside, { recursive: true, force: true });
  }

  #openFile(target: Buffer): void {
    if (lstatSync(target, { throwIfNoEntry: false })?.isDirectory() === true)
      throw isDirectoryRefusal(target);
    const aside = Buffer.concat([
      target.subarray(0, target.lastIndexOf("/") + 1),
      Buffer.from(temporaryName()),
    ]);
    try {
      this.#fd = openSync(aside, "wx", 0o600);
      this.#pending = { target, aside };
    } catch (error) {
      // The directory is read-only, but the target may be a writable bind-mounted file. Overwrite the target
      // in place.
      if (!isErrno(error, "EROFS") || !existsSync(target)) throw error;
      this.#fd = openSync(
        target,
        constants.O_WRONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK | constants.O_TRUNC,
      );
    }
  }

  #dropPending(): void {
    if (this.#pending !== undefined) rmSync(this.#pending.aside, { force: true });
    this.#pending = undefined;
  }

  #settleDirectories(): void {
    for (const { path, entry } of this.#createdDirectories.splice(0).toReversed()) {
      lchownSync(path, entry.uid, entry.gid);
      chmodSync(path, entry.mode);
      setTime(path, entry);
    }
  }

  #makeDirectory(path: Buffer, entry: TarEntry): void {
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() === true) return;
    const place = this.#renamed?.aside.equals(path) === true ? this.#renamed.target : path;
    if (lstatSync(place, { throwIfNoEntry: false }) !== undefined)
      throw new ArchiveError(entry.path, `${place.toString()} exists and is not a directory`);
    mkdirSync(path, { mode: 0o700 });
    this.#createdDirectories.push({ path, entry });
  }

  /** Returns the destination path of an archive entry. */
  #place(name: string): Buffer {
    const parts = name.split("/").filter((part) => part !== "" && part !== ".");
    const shown = displayName(name);
    if (parts.includes("..") || name.includes("\0"))
      throw new ArchiveError(name, `${shown} points outside the destination`);
    const [first, ...rest] = parts;
    if (first === undefined) return Buffer.from(this.#directory, "latin1");
    this.#firstName ??= first;
    if (this.#renamed !== undefined && first !== this.#firstName)
      throw new ArchiveError(
        name,
        "cannot copy several entries to one name: the destination must be an existing directory",
      );
    return Buffer.from([this.#directory, this.#renamed?.name ?? first, ...rest].join("/"), "latin1");
  }
}

function bytesOf(text: string): string {
  return Buffer.from(text).toString("latin1");
}

/**
 * Renames `aside` to `target`. A bind-mounted file cannot be replaced, so its content is overwritten instead.
 */
function replace(target: Buffer, aside: Buffer): void {
  try {
    renameSync(aside, target);
  } catch (error) {
    const stat = lstatSync(aside);
    if (!stat.isFile() || !isErrno(error, "EBUSY")) throw error;
    copyFileSync(aside, target);
    chownSync(target, stat.uid, stat.gid);
    chmodSync(target, stat.mode);
    utimesSync(target, stat.atime, stat.mtime);
  }
}

function temporaryName(): string {
  return `.muster-copy-${randomBytes(8).toString("hex")}`;
}

function isDirectoryRefusal(path: Buffer): BadPathError {
  return new BadPathError(`${path.toString()} is a directory, but the source is not`);
}

/** Removes a file. Does nothing if it is missing or is a mount point. */
function clear(path: Buffer): void {
  try {
    unlinkSync(path);
  } catch (error) {
    if (isErrno(error, "EISDIR", "EPERM")) throw isDirectoryRefusal(path);
    if (!isErrno(error, "ENOENT", "EBUSY")) throw error;
  }
}

function setOwnAndTime(path: Buffer, entry: TarEntry): void {
  lchownSync(path, entry.uid, entry.gid);
  setTime(path, entry);
}

function setTime(path: Buffer, entry: TarEntry): void {
  const seconds = Number(entry.mtimeNs) / 1e9;
  lutimesSync(path, seconds, seconds);
}
