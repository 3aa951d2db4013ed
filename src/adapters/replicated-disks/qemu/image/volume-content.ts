/** Copies plain volumes into and out of an image that no daemon has open. */
import { lstat, mkdir, realpath } from "node:fs/promises";
import { join } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import { runWithFreeDevice } from "../../../../linux/loop-device.ts";
import { errorMessage } from "../../../../model/error-message.ts";
import { UnfinishedRestoreError, type VolumeDirectories } from "../../../../ports/replicated-disks.ts";
import { removeMountPoint, runTool, toolCommand, waitForRelease } from "../tools.ts";
import { imageName, mebibytes } from "./image-file.ts";
import { removeAttribute } from "../../../../linux/directory-attribute.ts";
import { labelAttribute } from "../../../../ports/volume-labels.ts";

/** The mount point in a copy's directory. A killed agent can leave it mounted. */
export const contentMountName = "content";

/** Returns the path of a copy or a volume. */
export function childPath(parent: string, name: string): string {
  if (!/^\w[\w.@=-]{0,239}$/.test(name)) throw new Error(`${JSON.stringify(name)} is not a valid name`);
  return join(parent, name);
}

export async function importVolumes(copy: string, sizeBytes: number, from: VolumeDirectories): Promise<void> {
  if (from.size === 0) return;
  await withContent(copy, "rw", async (root) => {
    for (const [volume, source] of from)
      await copyTree(
        source,
        childPath(root, volume),
        `volume ${volume} does not fit into ${mebibytes(sizeBytes)}; increase the deployment's storage`,
      );
  });
}

/** The journal must have been replayed. */
export async function exportVolumes(copy: string, into: VolumeDirectories): Promise<void> {
  await withContent(copy, "ro", async (root) => {
    await refuseUnfinishedRestore(root);
    for (const [volume, directory] of into) {
      const source = childPath(root, volume);
      const found = await lstat(source).catch((error: unknown) => {
        if (!isErrno(error, "ENOENT")) throw error;
      });
      if (found && !found.isDirectory()) throw new Error(`volume ${volume} is not a directory in the image`);
      await mkdir(directory, { recursive: true });
      const target = await realpath(directory);
      await runTool("find", target, "-xdev", "-mindepth", "1", "-delete");
      // The label of the empty directory must not pass to data that has none.
      await removeAttribute(target, labelAttribute);
      if (found)
        await copyTree(
          source,
          target,
          `volume ${volume} does not fit on the disk of ${target}; free some space`,
        );
      else await runTool("sync", "--file-system", target);
    }
  });
}

/** Looks for the marker that adapters/volumes/restore writes. */
export async function refuseUnfinishedRestore(root: string): Promise<void> {
  if (!(await runTool("ls", "-A", root)).split("\n").includes(".snapshots")) return;
  if ((await runTool("find", join(root, ".snapshots"), "-maxdepth", "2", "-name", "restore.json")) !== "")
    throw new UnfinishedRestoreError();
}

async function withContent(
  copy: string,
  mode: "ro" | "rw",
  use: (root: string) => Promise<void>,
): Promise<void> {
  const root = join(copy, contentMountName);
  const image = join(copy, imageName);
  // mount would reuse an earlier loop device of the image, whose cache lacks the daemon's writes.
  if (!(await waitForRelease(async () => (await runTool("losetup", "--associated", image)) === "")))
    throw new Error(`${image} is still attached to a loop device; stop the process that uses the device`);
  await mkdir(root);
  const options = `loop,${mode},noatime,nosuid,nodev,noexec`;
  await runWithFreeDevice(toolCommand("mount", "-t", "ext4", "-o", options, image, root));
  try {
    await use(root);
    // A process that keeps the file system open must not write to the image later.
    if (mode === "rw") await runTool("mount", "-o", "remount,ro", root);
  } finally {
    await removeMountPoint(root);
  }
}

export function copyCommand(source: string, target: string): readonly string[] {
  // With --archive alone, cp ignores a failure to copy extended attributes.
  return ["cp", "--archive", "--preserve=xattr", "--no-target-directory", "--", `${source}/.`, target];
}

async function copyTree(source: string, target: string, noSpaceMessage: string): Promise<void> {
  try {
    await runTool(...copyCommand(source, target));
    await runTool("sync", "--file-system", target);
  } catch (error) {
    throw errorMessage(error).includes("No space left") ? new Error(noSpaceMessage, { cause: error }) : error;
  }
}
