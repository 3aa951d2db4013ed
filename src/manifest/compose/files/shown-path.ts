import { relative } from "node:path";

/** Formats a path for messages: relative to the working directory if that is shorter and nearby. */
export function shownPath(path: string, folder: string): string {
  const near = relative(folder, path);
  return near === "" || near.length >= path.length || near.startsWith("../../..") ? path : near;
}
