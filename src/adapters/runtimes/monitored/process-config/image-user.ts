/** Resolves a container's user: `uid[:gid]`, or names from the image's own passwd and group files. */
import { closeSync, constants, fstatSync, openSync, readFileSync, readlinkSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { userIdMax } from "../../../../model/deployment/template.ts";
import { followInside } from "../bundle/resolve-in-root.ts";

export interface ImageUser {
  readonly uid: number;
  readonly gid: number;
  /**
   * The supplementary groups. As in other runtimes, the list includes the primary group, because some
   * filesystems' ACL checks use only this list.
   */
  readonly additionalGids: readonly number[];
}

export type ImageUserResult =
  | {
      readonly ok: true;
      readonly user: ImageUser;
      /** The home directory; `/` for a uid without a passwd entry. */
      readonly home: string;
    }
  | { readonly ok: false; readonly detail: string };

const fileBytesMax = 1024 * 1024;

/**
 * Resolves `user` (`name[:group]` or `uid[:gid]`; empty means root) with the image's /etc/passwd and
 * /etc/group. `root` is the host path of the image's root. `where` is used in error messages.
 */
export function resolveImageUser(root: string, user: string, where = "in the image"): ImageUserResult {
  const separator = user.indexOf(":");
  const userPart = separator === -1 ? user : user.slice(0, separator);
  const groupPart = separator === -1 ? "" : user.slice(separator + 1);
  const passwd = table(root, "/etc/passwd");
  const group = table(root, "/etc/group");

  const wanted = userPart === "" ? "0" : userPart;
  const entry =
    passwd.find((fields) => fields[0] === wanted) ?? passwd.find((fields) => fields[2] === wanted);
  const uid = parseId(entry?.[2] ?? wanted);
  if (uid === undefined) return { ok: false, detail: `no user "${userPart}" ${where}` };

  const home = entry?.[5] || "/";
  if (groupPart !== "") {
    const found = group.find((fields) => fields[0] === groupPart);
    const gid = parseId(found?.[2] ?? groupPart);
    return gid === undefined
      ? { ok: false, detail: `no group "${groupPart}" ${where}` }
      : { ok: true, user: { uid, gid, additionalGids: [gid] }, home };
  }
  const gid = parseId(entry?.[3] ?? "0") ?? 0;
  const name = entry?.[0];
  const others = group
    .filter((fields) => isListed(fields[3], name))
    .map((fields) => parseId(fields[2] ?? ""))
    .filter((id) => id !== undefined)
    .filter((id) => id !== gid);
  return { ok: true, user: { uid, gid, additionalGids: [gid, ...others] }, home };
}

/** Adds supplementary groups, and replaces the primary group. Groups are given as numbers or as names from the image. */
export function withGroups(
  root: string,
  result: ImageUserResult,
  groups: readonly string[] = [],
  primary?: string,
): ImageUserResult {
  if (!result.ok) return result;
  const own = primary === undefined ? result : resolveImageUser(root, `0:${primary}`);
  if (!own.ok) return own;
  const { gid } = own.user;
  const more = result.user.additionalGids.filter((one) => one !== result.user.gid);
  for (const group of groups) {
    const found = resolveImageUser(root, `0:${group}`);
    if (!found.ok) return found;
    more.push(found.user.gid);
  }
  const additionalGids = [...new Set([gid, ...more])];
  return { ...result, user: { ...result.user, gid, additionalGids } };
}

function isListed(names: string | undefined, name: string | undefined) {
  return name !== undefined && (names ?? "").split(",").includes(name);
}

function parseId(text: string): number | undefined {
  if (!/^\d{1,10}$/.test(text)) return undefined;
  const id = Number(text);
  return id <= userIdMax ? id : undefined;
}

function table(root: string, path: string): string[][] {
  const file = resolveInside(root, path);
  const text = file === undefined ? undefined : readInside(root, file);
  return text?.split("\n").map((line) => line.trim().split(":")) ?? [];
}

/**
 * Reads a file, or returns undefined if it is outside `root` or not a regular file. The checks use the open
 * descriptor, because a running container may have replaced the file since its path was resolved: with a
 * symlink to a host file, or with a FIFO that would block.
 */
function readInside(root: string, file: string): string | undefined {
  const fd = openSync(file, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const isInside = readlinkSync(`/proc/self/fd/${fd}`).startsWith(join(realpathSync(root), "/"));
    return isInside && fstatSync(fd).isFile() ? readFileSync(fd, "utf8") : undefined;
  } finally {
    closeSync(fd);
  }
}

/**
 * Returns the host path of a file in the image, or undefined if it is missing, too large or not a regular
 * file.
 */
export function resolveInside(root: string, path: string): string | undefined {
  const found = followInside(root, path);
  const isOrdinary = found?.stat.isFile() === true && found.stat.size <= fileBytesMax;
  return isOrdinary ? join(root, found.path) : undefined;
}
