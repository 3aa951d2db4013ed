/**
 * Safely resolves the local paths of `muster cp`. These paths may contain symlinks that an earlier copy
 * brought from an untrusted container.
 *
 * A symlink whose target is inside the link's own directory is followed, because a copy into that directory
 * could write to the target anyway. A symlink that points outside could let a container overwrite or read
 * other files of this computer, so it is rejected.
 */
import { closeSync, constants, lstatSync, openSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { CommandFailure } from "../../client/failures.ts";

/**
 * Resolves the symlinks in all but the last path component. The last component and any trailing slash are
 * kept.
 */
export function resolveParentLinks(typed: string): string {
  const parts = typed.split("/").filter((part) => part !== "" && part !== ".");
  const last = parts.at(-1) === ".." ? undefined : parts.pop();
  let here = typed.startsWith("/") ? "/" : realpathSync(".");
  for (const part of parts) here = part === ".." ? dirname(here) : followSafeLink(typed, here, part);
  if (last === undefined) return here;
  return join(here, last, typed.endsWith("/") ? "/" : "");
}

function followSafeLink(typed: string, directory: string, name: string): string {
  const path = join(directory, name);
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return path;
  const end = linkTarget(path);
  if (end === undefined || directory === "/" || end.startsWith(`${directory}/`)) return end ?? path;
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

/** `O_PATH` of open(2): opens a directory as a handle, without read permission. */
const pathOnly = 0o10000000;

/**
 * Runs `work` with a path that stays bound to `directory`, even if a container that has the directory mounted
 * replaces it with a symlink meanwhile. `followLink` allows `directory` itself to be a symlink.
 */
export async function inDirectory<T>(
  directory: string | Buffer,
  work: (path: string) => Promise<T>,
  followLink = false,
): Promise<T> {
  const noLink = followLink ? 0 : constants.O_NOFOLLOW;
  const fd = openSync(directory, pathOnly | constants.O_DIRECTORY | noLink);
  try {
    // Unlike /proc/self, this path also works in child processes.
    return await work(`/proc/${process.pid}/fd/${fd}`);
  } finally {
    closeSync(fd);
  }
}
