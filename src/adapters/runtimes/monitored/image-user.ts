/** Who a container runs as: `uid[:gid]`, or names looked up in the image's own passwd and group files. */
import { closeSync, constants, fstatSync, openSync, readFileSync, readlinkSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { userIdMax } from "../../../model/template.ts";
import { followInside } from "./inside-path.ts";

export interface ImageUser {
  readonly uid: number;
  readonly gid: number;
  /** With the primary one: access lists of some file systems look here alone, and other runtimes put it here. */
  readonly additionalGids: readonly number[];
}

export type ImageUserResult =
  | {
      readonly ok: true;
      readonly user: ImageUser;
      /** Where the user is at home; the root for one that is only a number. */
      readonly home: string;
    }
  | { readonly ok: false; readonly detail: string };

const fileBytesMax = 1024 * 1024;

/** `root` is the image's root directory on this node; `user` as the image or the caller wrote it, empty for root. `where` is for the refusal. */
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

/** The same with more groups, names of the image or numbers. */
export function withGroups(
  root: string,
  result: ImageUserResult,
  groups: readonly string[] = [],
): ImageUserResult {
  if (!result.ok) return result;
  const more: number[] = [];
  for (const group of groups) {
    const found = resolveImageUser(root, `0:${group}`);
    if (!found.ok) return found;
    more.push(found.user.gid);
  }
  const additionalGids = [...new Set([...result.user.additionalGids, ...more])];
  return { ...result, user: { ...result.user, additionalGids } };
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
 * The program inside may be running, and since the path was resolved have put a link to the machine's own files on the
 * way, or a pipe that keeps its reader: undefined then.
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

/** Where on the node an image's file is; undefined when there is none, or it is no ordinary file of ordinary size. */
export function resolveInside(root: string, path: string): string | undefined {
  const found = followInside(root, path);
  const isOrdinary = found?.stat.isFile() === true && found.stat.size <= fileBytesMax;
  return isOrdinary ? join(root, found.path) : undefined;
}
