/**
 * Resolves paths within an image's root, so that an image cannot make the agent read or change host files.
 */
import { lstatSync, readlinkSync, type Stats } from "node:fs";
import { join } from "node:path";

export interface ResolvedInside {
  /** The path in the container, with symlinks resolved. */
  readonly path: string;
  readonly stat: Stats;
}

const linksMax = 40;

/**
 * Resolves `path` with `root` as the root directory, as the container would. `make` is called with the host
 * path of each missing component, and may create that component. Returns undefined if a component is still
 * missing, if a parent is not a directory, or on a symlink loop.
 */
export function followInside(
  root: string,
  path: string,
  make?: (missing: string) => void,
): ResolvedInside | undefined {
  const pending = path.split("/").toReversed();
  const resolved: string[] = [];
  let stat = lstatSync(root);
  let links = 0;
  for (let part = pending.pop(); part !== undefined; part = pending.pop()) {
    if (part === "" || part === ".") continue;
    if (!stat.isDirectory()) return undefined;
    if (part === "..") {
      resolved.pop();
      continue;
    }
    const here = join(root, ...resolved, part);
    let found = lstatSync(here, { throwIfNoEntry: false });
    if (found === undefined) {
      make?.(here);
      found = lstatSync(here, { throwIfNoEntry: false });
      if (found === undefined) return undefined;
    }
    if (!found.isSymbolicLink()) {
      stat = found;
      resolved.push(part);
      continue;
    }
    links += 1;
    if (links > linksMax) return undefined;
    const target = readlinkSync(here);
    if (target.startsWith("/")) resolved.length = 0;
    pending.push(...target.split("/").toReversed());
  }
  return { path: `/${resolved.join("/")}`, stat: lstatSync(join(root, ...resolved)) };
}
