/** Resolves a path in a layer through its symlinks, to find the first missing component. */
import { fstatSync } from "node:fs";
import { constants } from "node:os";
import { hasErrno, SystemCallError } from "../../../../linux/libc.ts";
import { type FileSyscalls, openFlags } from "../../../../linux/file-syscalls.ts";
import { isWhiteout } from "./lower-layers.ts";

/** Linux's limit on symlinks in one path. */
const linksMax = 40;

export interface ResolvedPath {
  /** The path with symlinks resolved. If `isMissing`, it ends at the first missing component. */
  readonly path: string;
  readonly isMissing: boolean;
  /**
   * True if this layer has a whiteout at the missing component, which hides that path in the lower layers.
   */
  readonly isHidden: boolean;
}

/**
 * Resolves `path` within the open directory `root`, which symlinks cannot escape. Throws SystemCallError on a
 * symlink loop or if a component is not a directory.
 */
export function resolveInLayer(libc: FileSyscalls, root: number, path: string): ResolvedPath {
  const rest = path.split("/");
  const done: string[] = [];
  let links = 0;
  for (let name = rest.shift(); name !== undefined; name = rest.shift()) {
    if (name === "" || name === ".") continue;
    if (name === "..") {
      done.pop();
      continue;
    }
    const here = [...done, name].join("/");
    let fd: number;
    try {
      fd = libc.openPlain(root, here, openFlags.pathOnly);
    } catch (error) {
      if (hasErrno(error, constants.errno.ENOENT)) return { path: here, isMissing: true, isHidden: false };
      throw error;
    }
    try {
      const stats = fstatSync(fd, { bigint: true });
      if (isWhiteout(stats)) return { path: here, isMissing: true, isHidden: true };
      if (!stats.isSymbolicLink()) {
        done.push(name);
        continue;
      }
      links += 1;
      if (links > linksMax) throw new SystemCallError("openat2", constants.errno.ELOOP);
      const target = libc.readLink(fd);
      if (target.startsWith("/")) done.length = 0;
      rest.unshift(...target.split("/"));
    } finally {
      libc.close(fd);
    }
  }
  return { path: done.join("/"), isMissing: false, isHidden: false };
}
