/** Implements `ComposeHost` on the real file system. */
import { lstatSync, readdirSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { ok, refused } from "../../../model/outcome.ts";
import { errorCode } from "../../../model/error-message.ts";
import { placeholderNames, type ComposeHost } from "./compose-host.ts";

/** Maximum size of a file to read, far above that of any valid file. */
export const fileBytesMax = 8 * 1024 * 1024;
/** Maximum number of files that `filesBelow` lists, more than a configuration directory plausibly has. */
const filesMax = 64;

/**
 * Returns whether the absolute `path` is inside `folder`. Symlinks are resolved for the part of the path that
 * exists.
 */
export function isBelow(path: string, folder: string): boolean {
  try {
    return !/^\.\.(\/|$)/.test(relative(realpathSync(folder), realpathSync(path)));
  } catch {
    return path !== dirname(path) && isBelow(dirname(path), folder);
  }
}

/** Maximum number of entries whose modification time is checked. */
const checkedEntriesMax = 10_000;

function isChangedSince(folder: string, atMs: number): boolean {
  // The loop also visits the paths that it appends. The final dot follows a symlink to the folder.
  const paths = [`${folder}/.`];
  for (const path of paths)
    try {
      const stat = lstatSync(path);
      if (stat.mtimeMs > atMs) return true;
      const names = stat.isDirectory() ? readdirSync(path) : [];
      paths.push(...names.slice(0, checkedEntriesMax - paths.length).map((name) => join(path, name)));
    } catch {
      // An entry that cannot be read proves nothing.
    }
  return false;
}

export const outsideMessage = "is outside the directory that is being applied";

/**
 * Returns a `ComposeHost` for the real file system. If `within` is set, paths outside that directory cannot
 * be read.
 */
export function diskHost(env: ComposeHost["env"], folder = ".", within?: string): ComposeHost {
  const isHidden = (path: string): boolean => within !== undefined && !isBelow(path, within);
  return {
    env,
    folder: resolve(folder),
    architecture: process.arch === "x64" ? "amd64" : process.arch,
    read(path) {
      if (isHidden(path)) return refused({ isMissing: false, message: outsideMessage });
      try {
        const stat = statSync(path);
        // Reading a device or a pipe might never end.
        if (!stat.isFile())
          return refused({
            isMissing: false,
            message: stat.isDirectory() ? "is a directory" : "is not a regular file",
          });
        if (stat.size > fileBytesMax) return refused({ isMissing: false, message: "is larger than 8 MiB" });
        return ok(readFileSync(path));
      } catch (error) {
        const code = errorCode(error) ?? "";
        if (code === "ENOENT" || code === "ENOTDIR")
          return refused({ isMissing: true, message: "does not exist" });
        return refused({ isMissing: false, message: `cannot be read${code === "" ? "" : `: ${code}`}` });
      }
    },
    stat(path) {
      if (isHidden(path)) return undefined;
      try {
        const stat = statSync(path);
        return { id: `${stat.dev}:${stat.ino}`, isFile: stat.isFile(), mode: stat.mode & 0o777 };
      } catch {
        return undefined;
      }
    },
    isEmpty(path) {
      if (isHidden(path)) return false;
      try {
        // A broken symlink is not missing: its data may be on a disk that is not mounted.
        if (lstatSync(path, { throwIfNoEntry: false }) === undefined) return true;
        return readdirSync(path).every((name) => placeholderNames.has(name));
      } catch {
        return false;
      }
    },
    isChangedSince: (path, atMs) => !isHidden(path) && isChangedSince(path, atMs),
    filesBelow(path) {
      if (isHidden(path)) return undefined;
      const files: string[] = [];
      const enter = (below: string): boolean =>
        readdirSync(join(path, below), { withFileTypes: true }).every((entry) => {
          const name = join(below, entry.name);
          if (entry.isDirectory()) return enter(name);
          return statSync(join(path, name)).isFile() && files.push(name) <= filesMax;
        });
      try {
        return enter("") ? files.toSorted() : undefined;
      } catch {
        return undefined;
      }
    },
  };
}
