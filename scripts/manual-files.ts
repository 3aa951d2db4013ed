/** The files that ship as the manual: docs/, and everything that its pages link to. */
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { $ } from "bun";
import { files } from "../package.json";

const root = join(import.meta.dir, "..");

/** Returns the tracked files that `files` in package.json selects, apart from the program and hidden files. */
export async function manualFiles(): Promise<readonly string[]> {
  const patterns = [...files, "!src", "!packaging", "!**/.*"].map((pattern) =>
    pattern.startsWith("!") ? `:(glob,exclude)${pattern.slice(1)}` : `:(glob)${pattern}`,
  );
  return (await $`git -C ${root} ls-files -z -- ${patterns}`.text()).split("\0").slice(0, -1);
}

/** Copies the manual in the layout of the repository, so that its relative links keep working. */
export async function copyManual(directory: string): Promise<void> {
  for (const path of await manualFiles()) await cp(join(root, path), join(directory, path));
}
