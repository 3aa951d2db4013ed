/**
 * Populates an empty volume with the owner, mode and content that the image has at its mount point, as Docker
 * and Podman do. Programs that do not run as root rely on this.
 */
import {
  chmodSync,
  chownSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  renameSync,
  statSync,
  type Stats,
} from "node:fs";
import { rm } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import type { KeyedMutex } from "../../../../model/keyed-mutex.ts";
import { programOutput, runProgram } from "../../../../linux/run-program.ts";
import type { ContainerMount, ContainerSpec } from "../../../../ports/container-runtime.ts";
import type { BundlePaths } from "../../monitored/bundle/layout.ts";
import { followInside } from "../../monitored/bundle/resolve-in-root.ts";
import { badSpec } from "../../monitored/runtime-failure.ts";
import type { KernelMounts } from "../mounts/kernel-mounts.ts";
import { mountOverlay } from "../mounts/overlay.ts";
import { isSubpathMount, openSubpath } from "./subpaths.ts";

const permissionBits = 0o7777;
/** The errors with which a file server refuses a new owner or mode. */
export const refusals = ["EACCES", "EPERM", "EROFS", "EINVAL", "ENOTSUP"] as const;

type Volume = Extract<ContainerMount, { readonly kind: "bind" }>;

/** A volume, or a subpath of one. */
interface Fillable {
  readonly source: string;
  readonly target: string;
  /**
   * Path next to the volume at which the complete copy of the image's files waits to be moved into the
   * volume. If it still exists after a crash, the next container finishes the move.
   */
  readonly completedCopy: string;
  /**
   * True if the volume is a whole file system, such as an NFS export. Such a volume gets no files, because it
   * has no private place for the copy, and other machines may be writing to it.
   */
  readonly isFileSystem: boolean;
}

/**
 * Populates the spec's empty volumes. Call before mounting the container's root, so that owners are not yet
 * ID-mapped.
 */
export async function fillVolumes(
  spec: ContainerSpec,
  paths: BundlePaths,
  mounts: KernelMounts,
): Promise<void> {
  for (const mount of spec.mounts ?? []) if (mount.kind === "bind" && mount.isBare === true) openToAll(mount);
  const volumes = volumesIn(spec.mounts ?? []);
  const fullVolumes = volumes.filter((volume) => !isSubpathMount(volume));
  await fillEmpty(spec, fullVolumes.map(fillableOf), paths, mounts);
  // Subpaths come last, because creating a subpath makes its volume non-empty, and only empty volumes are
  // populated.
  for (const part of volumes.filter(isSubpathMount)) {
    using place = openSubpath(spec.id, part);
    if (statSync(place.path).isDirectory())
      await fillEmpty(spec, [{ ...fillableOf(part), source: place.path }], paths, mounts);
  }
}

/** Locks the volumes, so that other containers that share a volume wait until it is populated. */
export function withVolumeLocks(
  mounts: readonly ContainerMount[],
  fills: KeyedMutex,
  work: () => Promise<void>,
): Promise<void> {
  const sources = [
    ...new Set(
      mounts.flatMap((mount) =>
        mount.kind === "bind" && (mount.isVolume ?? mount.ownership) ? mount.source : [],
      ),
    ),
  ].toSorted();
  return sources.reduceRight((next, source) => () => fills.run(source, next), work)();
}

function volumesIn(mounts: readonly ContainerMount[]): readonly Volume[] {
  return mounts.filter((mount): mount is Volume => mount.kind === "bind" && mount.isVolume === true);
}

function fillableOf(volume: Volume): Fillable {
  const { source, target, mayHang } = volume;
  const isFileSystem = mayHang === true && statSync(source).dev !== statSync(dirname(source)).dev;
  return { source, target, completedCopy: completedCopyOf(volume), isFileSystem };
}

function isEmpty({ source, isFileSystem }: Fillable): boolean {
  try {
    return readdirSync(source).every((name) => isFileSystem && name === "lost+found");
  } catch (error) {
    // A file server may deny root what it allows the container's user.
    if (isFileSystem && isErrno(error, "EACCES", "EPERM")) return false;
    throw error;
  }
}

/** Gives a directory of root to the image's user, unless the file server refuses that. */
function takeOwner(directory: string, { uid, gid, mode }: Stats): void {
  if (uid === 0 || statSync(directory).uid !== 0) return;
  try {
    chownSync(directory, uid, gid);
    chmodSync(directory, mode & permissionBits);
  } catch (error) {
    if (!isErrno(error, ...refusals)) throw error;
  }
}

/** Gives an empty volume mode 0777, unless a container has set its owner or mode, or the file server refuses. */
function openToAll(volume: Volume): void {
  const { uid, mode } = statSync(volume.source);
  if (uid !== 0 || (mode & permissionBits) !== 0o755 || !isEmpty(fillableOf(volume))) return;
  try {
    chmodSync(volume.source, 0o777);
  } catch (error) {
    if (!isErrno(error, ...refusals)) throw error;
  }
}

async function fillEmpty(
  spec: ContainerSpec,
  volumes: readonly Fillable[],
  paths: BundlePaths,
  mounts: KernelMounts,
): Promise<void> {
  for (const { source, completedCopy } of volumes)
    if (existsSync(completedCopy)) await moveIn(completedCopy, source);
  const empty = volumes.filter(isEmpty);
  if (empty.length === 0) return;
  const scratchDirectory = join(paths.directory, "fill");
  const [upper = "", work = ""] = ["upper", "work"].map((name) => join(scratchDirectory, name));
  for (const directory of [upper, work]) mkdirSync(directory, { recursive: true, mode: 0o700 });
  mountOverlay(mounts, paths.merged, { layers: spec.layers, upper, work });
  try {
    for (const [index, volume] of empty.entries()) {
      const found = followInside(paths.merged, volume.target);
      if (found?.stat.isDirectory() !== true) continue;
      if (volume.isFileSystem) takeOwner(volume.source, found.stat);
      else
        await fill(spec.id, join(paths.merged, found.path), volume, join(scratchDirectory, `copy-${index}`));
    }
  } finally {
    mounts.unmount(paths.merged);
    await rm(scratchDirectory, { recursive: true, force: true });
  }
}

/**
 * Copies the image's directory `from` to the temporary path `copy`, then moves its entries into the volume.
 * The volume's directory itself is not replaced, because other containers may have it open. Copying directly
 * into the volume is unsafe: a running replica could plant a symlink to host files there.
 */
async function fill(
  id: string,
  from: string,
  { source: volume, completedCopy }: Fillable,
  copy: string,
): Promise<void> {
  await copyTree(id, from, copy);
  if (await complete(copy, completedCopy)) return moveIn(completedCopy, volume);
  // The rename failed because the volume is on another filesystem, so copy again, next to the volume. If the
  // agent crashes here, the next volume removal deletes any directory with the prefix `.removed-`.
  const tempCopy = join(dirname(completedCopy), `.removed-${Bun.randomUUIDv7()}`);
  try {
    await copyTree(id, from, tempCopy);
    if (await complete(tempCopy, completedCopy)) await moveIn(completedCopy, volume);
  } finally {
    await rm(tempCopy, { recursive: true, force: true });
  }
}

/** Syncs before the rename, because a power loss would leave empty files in a volume that counts as populated. */
async function complete(copy: string, completedCopy: string): Promise<boolean> {
  if (readdirSync(copy).length > 0 && statSync(copy).dev === statSync(dirname(completedCopy)).dev)
    await programOutput(["sync", "-f", copy]);
  return tryRename(copy, completedCopy);
}

function completedCopyOf({ source, subpath }: Volume): string {
  const part = subpath === undefined ? "" : `.${Bun.hash(subpath).toString(16)}`;
  return join(dirname(source), `.filling-${basename(source)}${part}`);
}

async function moveIn(completedCopy: string, volume: string): Promise<void> {
  for (const name of readdirSync(completedCopy)) {
    const place = join(volume, name);
    // Skip entries that another container has created meanwhile. If the volume is itself a mount point, the
    // rename crosses filesystems and fails, so the volume stays empty.
    if (lstatSync(place, { throwIfNoEntry: false }) === undefined)
      tryRename(join(completedCopy, name), place);
  }
  const { uid, gid, mode } = statSync(completedCopy);
  chownSync(volume, uid, gid);
  chmodSync(volume, mode & permissionBits);
  await rm(completedCopy, { recursive: true, force: true });
}

/** Renames `from` to `to`. Returns false if they are on different filesystems. */
function tryRename(from: string, to: string): boolean {
  try {
    renameSync(from, to);
    return true;
  } catch (error) {
    if (isErrno(error, "EXDEV")) return false;
    throw error;
  }
}

export async function copyTree(id: string, from: string, to: string): Promise<void> {
  const { exitCode, stderr } = await runProgram(["cp", "--archive", "--no-target-directory", "--", from, to]);
  if (exitCode !== 0)
    throw badSpec(id, `the image's files could not be copied to a volume: ${stderr.trim()}`);
}
