/**
 * Paths of this machine that somebody typed for a copy, while what is there may have come from a container.
 *
 * A link that stays in the directory it stands in is followed: all it can lead to could have been copied there as well.
 * One that leads out of it may be a container's way to the machine's own files, and is refused with where it leads.
 */
import { closeSync, constants, lstatSync, openSync, realpathSync } from "node:fs";
import { dirname, join } from "node:path";
import { CommandFailure } from "../../client/failures.ts";

/** The same place with no link above its last part. That one stays as it is, with the slash at its end. */
export function withoutLinksAbove(typed: string): string {
  const parts = typed.split("/").filter((part) => part !== "" && part !== ".");
  const last = parts.at(-1) === ".." ? undefined : parts.pop();
  let here = typed.startsWith("/") ? "/" : realpathSync(".");
  for (const part of parts) here = part === ".." ? dirname(here) : followed(typed, here, part);
  if (last === undefined) return here;
  return join(here, last, typed.endsWith("/") ? "/" : "");
}

function followed(typed: string, directory: string, name: string): string {
  const path = join(directory, name);
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return path;
  const end = leadsTo(path);
  if (end === undefined || directory === "/" || end.startsWith(`${directory}/`)) return end ?? path;
  throw new CommandFailure({
    code: "conflict",
    message: `${typed}: ${path} is a link to ${end}, and may be one that an earlier copy brought`,
    next: `name the place without the link, below ${end}, if that is meant`,
  });
}

/** Undefined when that is not there. */
function leadsTo(link: string): string | undefined {
  try {
    return realpathSync(link);
  } catch {
    return undefined;
  }
}

/** `O_PATH` of open(2): a place to work from, which needs no right to read it. */
const pathOnly = 0o10000000;

/**
 * Does some work in a directory, by a path that leads to this very one even when a container that shares it puts a link
 * in its place meanwhile. `isLinkMeant` when the directory may be named by a link.
 */
export async function inDirectory<T>(
  directory: string | Buffer,
  work: (path: string) => Promise<T>,
  isLinkMeant = false,
): Promise<T> {
  const noLink = isLinkMeant ? 0 : constants.O_NOFOLLOW;
  const fd = openSync(directory, pathOnly | constants.O_DIRECTORY | noLink);
  try {
    // Children of this process find it by this name, too.
    return await work(`/proc/${process.pid}/fd/${fd}`);
  } finally {
    closeSync(fd);
  }
}
