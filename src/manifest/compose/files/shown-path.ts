import { relative } from "node:path";

/** A path as messages have it: from the working directory where that is near. */
export function shownPath(path: string, folder: string): string {
  const near = relative(folder, path);
  return near === "" || near.length >= path.length || near.startsWith("../../..") ? path : near;
}
