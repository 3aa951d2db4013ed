/**
 * Safely resolves the local paths of `muster cp`. These paths may contain symlinks that an earlier copy
 * brought from an untrusted container.
 *
 * A symlink whose target is inside the link's own directory is followed, because a copy into that directory
 * could write to the target anyway. A symlink that points outside could let a container overwrite or read
 * other files of this computer, so it is rejected.
 */
import { isUtf8 } from "node:buffer";
import {
  closeSync,
  constants,
  existsSync,
  openSync,
  lstatSync,
  mkdtempSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { CommandFailure } from "../../client/failures.ts";
import { sanitize } from "../../model/sanitize.ts";

/**
 * Resolves the symlinks in all but the last path component. The last component and any trailing slash are
 * kept.
 */
export function resolveParentLinks(typed: string): string {
  const parts = typed.split("/").filter((part) => part !== "" && part !== ".");
  const last = parts.at(-1) === ".." ? undefined : parts.pop();
  let here = typed.startsWith("/") ? "/" : process.cwd();
  for (const part of parts) here = part === ".." ? dirname(here) : followSafeLink(typed, here, part);
  if (last === undefined) return here;
  return join(here, last, typed.endsWith("/") ? "/" : "");
}

/** Like `resolveParentLinks`, but a last component in `/` gets a trailing slash if it is a link, as /tmp is on macOS. */
export function resolveTarget(typed: string): string {
  const path = resolveParentLinks(typed);
  const isSystemLink =
    dirname(path) === "/" && lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
  return isSystemLink && statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
    ? `${path}/`
    : path;
}

function followSafeLink(typed: string, directory: string, name: string): string {
  const path = join(directory, name);
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return path;
  const end = linkTarget(path);
  // Only root creates links in `/`. The typed directory may differ from the real one in case.
  if (end === undefined || directory === "/" || end.startsWith(`${realpathSync(directory)}/`))
    return end ?? path;
  throw new CommandFailure({
    code: "conflict",
    message: `${typed}: ${path} is a link to ${end}, outside the link's directory; an earlier muster cp may have created the link`,
    next: `if you trust the link, specify the path under ${end} directly`,
  });
}

/** Returns the symlink's target, or undefined if the target does not exist. */
function linkTarget(link: string): string | undefined {
  try {
    return realpathSync(link);
  } catch {
    return undefined;
  }
}

/** A path, and the identity of the directory that the path led to. */
export interface Directory {
  readonly path: Buffer;
  readonly dev: bigint;
  readonly ino: bigint;
}

/** Follows a symlink only if the path ends with a slash. */
export function pinDirectory(path: string): Directory {
  const { dev, ino } = lstatSync(path, { bigint: true });
  return { path: Buffer.from(path), dev, ino };
}

/**
 * Runs the synchronous `work` in `directory`. Relative paths stay bound to the working directory, even if a container
 * that has the directory mounted replaces it with a symlink meanwhile. Bun has neither openat(2) nor fchdir(2).
 */
export function inDirectory<T>(directory: Directory, work: () => T): T {
  const before = process.cwd();
  try {
    enter(directory);
    return work();
  } finally {
    try {
      process.chdir(before);
    } catch {
      // After `sudo -u`, the user may be unable to enter the directory in which the command started.
    }
  }
}

/** Changes the working directory within `inDirectory`. Throws CommandFailure if the path now leads elsewhere. */
export function enter({ path, dev, ino }: Directory): void {
  if (isUtf8(path)) process.chdir(path.toString());
  else enterThroughLink(path);
  const found = lstatSync(".", { bigint: true });
  if (found.dev !== dev || found.ino !== ino)
    throw new CommandFailure({
      code: "conflict",
      message: `${sanitize(path.toString())} was replaced during the copy`,
      next: "stop the program that changes the directory, and copy again",
    });
}

/** `process.chdir` accepts only text. */
function enterThroughLink(path: Buffer): void {
  const directory = mkdtempSync(join(tmpdir(), "muster-cp-"));
  try {
    symlinkSync(path, join(directory, "link"));
    process.chdir(join(directory, "link"));
  } finally {
    rmSync(directory, { recursive: true });
  }
}

export interface Staging extends Disposable {
  readonly name: string;
  /** Also valid in child processes. */
  readonly path: string;
}

/**
 * Creates a temporary directory in the working directory. Its path stays bound to it through /proc, even if another
 * user replaces it or a parent with a symlink. Without /proc, throws CommandFailure if another user could do that.
 */
export function createStaging(prefix: string): Staging {
  const descriptors = `/proc/${process.pid}/fd`;
  const canBind = existsSync(descriptors);
  if (!canBind) requirePrivate(process.cwd());
  const name = mkdtempSync(prefix);
  const fd = openSync(name, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
  const path = canBind ? `${descriptors}/${fd}` : join(process.cwd(), name);
  return { name, path, [Symbol.dispose]: () => closeSync(fd) };
}

function requirePrivate(directory: string): void {
  const { uid, mode } = lstatSync(directory);
  // In a sticky directory such as /tmp, other users cannot rename our entries.
  const isShared = (mode & 0o022) !== 0 && (mode & 0o1000) === 0;
  if (isShared || (uid !== 0 && uid !== process.geteuid?.()))
    throw new CommandFailure({
      code: "conflict",
      message: `another user may write to ${sanitize(directory)}, and could redirect the copy with a symlink`,
      next: "copy into a directory that only you can write to, or use - as the target to get a tar archive",
    });
  if (directory !== "/") requirePrivate(dirname(directory));
}
