import { isWithin } from "./tree-path.ts";

/**
 * Reserved paths in a container. A mount over a reserved path, or inside /proc or /sys, would break the
 * container's isolation.
 */
const kernelTrees = ["/proc", "/sys"] as const;
const devices: ReadonlySet<string> = new Set(["/dev", "/dev/pts", "/dev/mqueue"]);

/** Returns whether the path is reserved. `path` must be absolute and normalized. */
export function isSystemPath(path: string): boolean {
  return path === "/" || devices.has(path) || kernelTrees.some((tree) => isWithin(path, tree));
}

/**
 * Returns whether the host path may be mounted at `target`. Reserved device paths and paths inside `/sys` may
 * only be mounted from the same host path, as monitoring tools need: `/dev`, `/sys/fs/cgroup`,
 * `/sys/kernel/debug`.
 */
export function isPlaceFor(source: string, target: string): boolean {
  if (!isSystemPath(target)) return true;
  return source === target && (devices.has(target) || target.startsWith("/sys/"));
}
