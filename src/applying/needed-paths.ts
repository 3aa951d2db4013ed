/**
 * Computes the paths that a sparse checkout needs in order to read the same files as a full one. Paths are
 * relative to the checkout root.
 */
import { lstatSync, readdirSync, readlinkSync, type Stats } from "node:fs";
import { isAbsolute, join, relative } from "node:path";

/** The maximum number of symlinks followed for one path, as in Linux. */
const linksFollowedMax = 40;

/**
 * Returns the paths needed to resolve the paths in `accessed`, including the symlinks below any accessed
 * directory. Paths outside the checkout are omitted.
 */
export function neededPaths(folder: string, accessed: readonly string[]): readonly string[] {
  const paths = new Set(accessed.map((path) => relative(folder, path)));
  const needed: string[] = [];
  // Iterating over a Set also visits the symlinks added during the loop.
  for (const path of paths) {
    const { links, end } = follow(folder, path);
    needed.push(...links, ...(end === undefined ? [] : [end]));
    if (end !== undefined && statOf(join(folder, end))?.isDirectory() === true)
      for (const link of linksBelow(folder, end)) paths.add(link);
  }
  return outermost(needed);
}

export function isCovered(path: string, by: ReadonlySet<string>): boolean {
  return by.has(".") || [...parentsOf(path), path].some((one) => by.has(one));
}

/** Returns `a` and `a/b` for `a/b/c`. */
export function parentsOf(path: string): readonly string[] {
  return [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index));
}

/** Returns the sorted paths without those that lie below another one. */
export function outermost(paths: readonly string[]): readonly string[] {
  const all = new Set(paths);
  return all.has(".")
    ? ["."]
    : [...all].filter((path) => !parentsOf(path).some((one) => all.has(one))).toSorted();
}

function linksBelow(folder: string, path: string): readonly string[] {
  return readdirSync(join(folder, path), { withFileTypes: true }).flatMap((entry) => {
    if (entry.isDirectory()) return linksBelow(folder, join(path, entry.name));
    return entry.isSymbolicLink() ? join(path, entry.name) : [];
  });
}

/**
 * Returns the symlinks followed to resolve `path`, and the final target, which need not exist. `end` is
 * undefined if the path leaves the checkout.
 */
function follow(folder: string, path: string): { readonly links: readonly string[]; readonly end?: string } {
  const links: string[] = [];
  const parts = path.split("/");
  let at = ".";
  for (let part = parts.shift(); part !== undefined; part = parts.shift()) {
    const next = join(at, part);
    if (next === ".." || links.length > linksFollowedMax) return { links };
    const target =
      statOf(join(folder, next))?.isSymbolicLink() === true ? readlinkSync(join(folder, next)) : undefined;
    if (target === undefined) at = next;
    else if (isAbsolute(target)) return { links: [...links, next] };
    else {
      links.push(next);
      parts.unshift(...target.split("/"));
    }
  }
  return { links, end: at };
}

function statOf(path: string): Stats | undefined {
  try {
    return lstatSync(path);
  } catch {
    return undefined;
  }
}
