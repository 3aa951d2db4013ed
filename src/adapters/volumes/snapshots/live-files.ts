/**
 * The live files of plain volumes, for uploads without a snapshot and for restores in place.
 *
 * A *discarded* volume is an empty regular file at the path of its directory. No release mounts, copies or moves such
 * a path, so even an earlier agent starts no replica on it.
 */
import { constants, renameSync } from "node:fs";
import { copyFile, mkdtemp, realpath, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { syncDirectory } from "../../../linux/durable-file.ts";
import { programOutput } from "../../../linux/run-program.ts";
import type { OwnedVolume } from "../../../ports/volume-copier.ts";
import { ifExists } from "../local-volumes.ts";
import { checkVolumePath } from "../volume-name.ts";

/** Follows the symlink of a volume that has become shared. Returns undefined if the volume does not exist. */
export async function findVolume(
  root: string,
  { owner, volume }: OwnedVolume,
): Promise<{ readonly path: string; readonly isDiscarded: boolean } | undefined> {
  checkVolumePath(owner.deployment, volume);
  const path = await ifExists(realpath(join(root, owner.deployment, volume)));
  return path === undefined ? undefined : { path, isDiscarded: (await stat(path)).isFile() };
}

/** After a crash, the remaining files are removed with the draft that has `scratch`. */
export async function discardDirectory(path: string, scratch: string): Promise<void> {
  const trash = await mkdtemp(join(scratch, "discarded-"));
  await writeFile(join(trash, "placeholder"), "", { flush: true });
  // The calls are synchronous, so that no other task of the agent finds the path missing.
  renameSync(path, join(trash, "files"));
  renameSync(join(trash, "placeholder"), path);
  await syncDirectory(dirname(path));
  await programOutput(["rm", "-rf", "--one-file-system", "--", trash]);
  // Some file systems report the freed space only after a sync.
  await programOutput(["sync", "-f", scratch]);
}

/** Tries to clone a small file. Any failure counts as a lack of reflinks. */
export async function probeReflinks(directory: string): Promise<boolean> {
  const [source, clone] = [join(directory, ".reflink-source"), join(directory, ".reflink-clone")];
  try {
    await writeFile(source, "x");
    await copyFile(source, clone, constants.COPYFILE_FICLONE_FORCE);
    return true;
  } catch {
    return false;
  } finally {
    await Promise.allSettled([rm(source), rm(clone)]);
  }
}
