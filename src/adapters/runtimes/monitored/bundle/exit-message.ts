/** The file in a bundle that the container sees at `exitMessageFile`. */
import { closeSync, openSync, readSync, statSync } from "node:fs";
import { join } from "node:path";
import type { BundlePaths } from "./layout.ts";

const bytesMax = 1_024;

export const exitMessagePath = ({ directory }: BundlePaths): string => join(directory, "exit-message");

export function readExitMessage(paths: BundlePaths): string | undefined {
  if (!statSync(exitMessagePath(paths), { throwIfNoEntry: false })?.size) return undefined;
  const [fd, buffer] = [openSync(exitMessagePath(paths), "r"), Buffer.alloc(bytesMax)];
  try {
    return buffer.toString("utf8", 0, readSync(fd, buffer));
  } finally {
    closeSync(fd);
  }
}
