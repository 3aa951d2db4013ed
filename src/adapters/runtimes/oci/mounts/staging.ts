/**
 * The staging directory, which holds the host mounts that make up a container's root:
 *
 *     /run/muster-roots/<runtime>/<id>/
 *       layers/0 ..   ID-mapped layers, only while the overlay is being mounted
 *       root          a bind mount of the overlay, for users who cannot enter the data directory
 *       binds/0 ..    ID-mapped sources of the user's bind mounts
 *       parts/0 ..    subpaths of volumes
 *       trees/0 ..    bind mounts with other mounts nested in them (nested.ts)
 *
 * The mounts are outside the bundle directory, so that deleting the bundle can never descend into them.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  rmdirSync,
  unlinkSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import type { KernelMounts } from "./kernel-mounts.ts";

const rootsDirectory = "/run/muster-roots";
export const treesName = "trees";
export const partsName = "parts";

/**
 * Returns the staging directory for a bundle directory. Each runtime root on the machine gets a separate
 * parent directory.
 */
export function stagingDirectory(container: string): string {
  const runtime = Bun.hash(dirname(container)).toString(16).padStart(16, "0");
  return join(rootsDirectory, runtime, basename(container));
}

/**
 * Returns whether a host path is an assembled mount tree, whose mounts already have their own read-only
 * flags.
 */
export function isMountTree(path: string): boolean {
  return path.startsWith(`${rootsDirectory}/`) && basename(dirname(path)) === treesName;
}

/**
 * Creates the staging directory, accessible only to root or to `owner`, the root user of a user namespace.
 * Other users must stay out, because the mounts expose volumes and the replica's API socket.
 */
export function makeStaging(directory: string, owner?: number): void {
  mkdirSync(directory, { recursive: true });
  for (const path of [rootsDirectory, dirname(directory)]) chmodSync(path, 0o711);
  chmodSync(directory, 0o700);
  if (owner !== undefined) chownSync(directory, owner, owner);
}

/** Unmounts and removes a container's staging directory. Throws on failure. */
export function removeStaged(mounts: Pick<KernelMounts, "unmount">, directory: string): void {
  if (existsSync(directory)) {
    // These two directories are mount points themselves.
    for (const name of [treesName, partsName]) mounts.unmount(join(directory, name));
    for (const name of ["layers", "binds", treesName, partsName]) unmountAll(mounts, join(directory, name));
    unmountAt(mounts, join(directory, "root"));
    removeEmpty(directory);
  }
  // Remove the parent even if `directory` does not exist: an agent that was killed may have created only the
  // parent.
  removeEmpty(dirname(directory));
}

/** Unmounts and removes the directory's entries, then the directory. */
export function unmountAll(mounts: Pick<KernelMounts, "unmount">, directory: string): void {
  for (const name of namesIn(directory)) unmountAt(mounts, join(directory, name));
  removeEmpty(directory);
}

/**
 * Unmounts and removes `path`. Never deletes recursively, so that it cannot descend into a remaining mount.
 */
function unmountAt(mounts: Pick<KernelMounts, "unmount">, path: string): void {
  mounts.unmount(path);
  const stat = lstatSync(path, { throwIfNoEntry: false });
  if (stat?.isDirectory() === true) rmdirSync(path);
  else if (stat !== undefined) unlinkSync(path);
}

function removeEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch (error) {
    if (!isErrno(error, "ENOENT", "ENOTEMPTY")) throw error;
  }
}

function namesIn(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (isErrno(error, "ENOENT")) return [];
    throw error;
  }
}
