/**
 * Safely opens paths in a directory that containers may be changing. Each component is opened relative to its
 * parent's descriptor without following symlinks, so a concurrent rename can cause a failure but never an
 * escape.
 */
import {
  chmodSync,
  chownSync,
  closeSync,
  constants,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  type Stats,
} from "node:fs";
import { isErrno } from "../../../../linux/files.ts";

/** `O_PATH` in open(2), which needs no read permission. */
const pathOnly = 0o10000000;
export const withoutFollowing = pathOnly | constants.O_NOFOLLOW;
const newFile = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | constants.O_NOFOLLOW;

/** Thrown when a path component is a symlink or has the wrong type. The message names the component. */
export class UnsafePathError extends Error {
  override readonly name = "UnsafePathError";
  readonly isLink: boolean;

  constructor(message: string, isLink = false) {
    super(message);
    this.isLink = isLink;
  }
}

export interface PathRequest {
  /** A normalized path relative to the directory. */
  readonly path: string;
  /** Undefined accepts either type, and creates a directory if the path is missing. */
  readonly isDirectory: boolean | undefined;
  /** If true, new directories get their parent's owner and mode. Otherwise only root can write to them. */
  readonly inherits?: true;
}

/**
 * Opens `wanted.path` inside `directory`, and calls `use` with a /proc/self/fd path that stays valid even if
 * the entry is renamed. As in Docker, a missing path is created, as directories or an empty file.
 */
export function withPathInside<T>(directory: string, wanted: PathRequest, use: (place: string) => T): T {
  using place = openPathInside(directory, wanted);
  return use(place.path);
}

export interface OpenPath extends Disposable {
  /** A /proc/self/fd path, valid until this object is disposed. */
  readonly path: string;
}

export function openPathInside(directory: string, wanted: PathRequest): OpenPath {
  const names = wanted.path.split("/");
  let fd = openSync(directory, pathOnly | constants.O_DIRECTORY);
  try {
    for (const [index, name] of names.entries()) {
      const isDirectory = index < names.length - 1 || wanted.isDirectory;
      const parent = fstatSync(fd);
      const next = openStep(`${heldPath(fd)}/${name}`, isDirectory ?? true);
      closeSync(fd);
      fd = next.fd;
      if (next.isMade && wanted.inherits === true) inherit(fd, parent);
      const problem = problemOf(fstatSync(fd), isDirectory);
      if (problem === undefined) continue;
      const shown = names.slice(0, index + 1).join("/");
      throw new UnsafePathError(`${shown} is ${problem.text}`, problem.isLink);
    }
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  return { path: heldPath(fd), [Symbol.dispose]: () => closeSync(fd) };
}

export function heldPath(fd: number): string {
  return `/proc/self/fd/${fd}`;
}

function openStep(path: string, isDirectory: boolean): { readonly fd: number; readonly isMade: boolean } {
  try {
    return { fd: openSync(path, withoutFollowing), isMade: false };
  } catch (error) {
    if (!isErrno(error, "ENOENT")) throw error;
  }
  try {
    if (isDirectory) mkdirSync(path, { mode: 0o755 });
    else closeSync(openSync(path, newFile, 0o644));
  } catch (error) {
    // Another container that uses this volume created the entry first.
    if (!isErrno(error, "EEXIST")) throw error;
    return { fd: openSync(path, withoutFollowing), isMade: false };
  }
  return { fd: openSync(path, withoutFollowing), isMade: true };
}

/**
 * Gives a new directory its parent's owner and mode. A non-empty directory is left unchanged, because a
 * container may have swapped it in for the new one.
 */
function inherit(fd: number, { uid, gid, mode }: Stats): void {
  const path = heldPath(fd);
  if (!fstatSync(fd).isDirectory() || readdirSync(path).length > 0) return;
  try {
    chownSync(path, uid, gid);
  } catch (error) {
    // An NFS server with root_squash refuses the owner, but accepts the mode.
    if (!isErrno(error, "EPERM")) throw error;
  }
  chmodSync(path, mode & ~constants.S_IFMT);
}

function problemOf(
  stat: Stats,
  isDirectory: boolean | undefined,
): { readonly text: string; readonly isLink: boolean } | undefined {
  if (stat.isSymbolicLink())
    return { text: "a link, and mount points cannot be symbolic links", isLink: true };
  if (isDirectory === undefined || stat.isDirectory() === isDirectory) return undefined;
  return { text: isDirectory ? "not a directory" : "a directory", isLink: false };
}
