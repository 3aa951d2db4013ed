/** The mounts of this process, from /proc/self/mountinfo (proc(5)). Reading it touches no mounted file system. */
import { readFileSync } from "node:fs";
import { isWithin } from "../model/container/tree-path.ts";

export interface MountPoint {
  readonly path: string;
  readonly isShared: boolean;
}

export function mountPoints(): readonly MountPoint[] {
  return readFileSync("/proc/self/mountinfo", "utf8")
    .trimEnd()
    .split("\n")
    .map((line) => {
      const [, , , , at = "", , ...rest] = line.split(" ");
      return {
        path: at.replaceAll(/\\([0-7]{3})/g, (_, octal: string) =>
          String.fromCodePoint(Number.parseInt(octal, 8)),
        ),
        isShared: rest.slice(0, rest.indexOf("-")).some((field) => field.startsWith("shared:")),
      };
    });
}

/** Returns whether `path` is on a mount with shared propagation. */
export function isOnSharedMount(path: string): boolean {
  const enclosing = mountPoints().filter((one) => isWithin(path, one.path));
  // If several mounts have the same mount point, only the last is visible.
  return enclosing.toSorted((a, b) => a.path.length - b.path.length).at(-1)?.isShared ?? false;
}
