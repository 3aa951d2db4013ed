/**
 * Image volumes: the directories that an image declares with VOLUME. Each starts with the image's content and
 * is writable even if the root is read-only. The agent covers a service's data paths with volumes, so this file
 * serves the remaining paths, such as a job's.
 *
 * A replacement container inherits the image volumes, so that a restarted program finds its files. The
 * volumes are therefore stored outside the writable layer, which may be lost on power failure. With a user
 * namespace, the volumes stay in the writable layer and are removed with the container, because their files
 * belong to that container's uid range.
 */
import { chownSync, existsSync, mkdirSync, renameSync, rmSync } from "node:fs";
import { join, posix } from "node:path";
import { isSystemPath } from "../../../../model/container/system-paths.ts";
import type { ContainerMount, ContainerSpec } from "../../../../ports/container-runtime.ts";
import { imageVolumePath } from "../../monitored/bundle/layout.ts";
import { followInside } from "../../monitored/bundle/resolve-in-root.ts";
import { copyTree } from "./populate.ts";

/** PATH_MAX of Linux. */
const pathBytesMax = 4_096;

export interface ImageVolumesInput {
  /**
   * `merged` is the path through which the agent writes to the container's root filesystem. `root` is the
   * path of the same filesystem that the OCI runtime is given.
   */
  readonly merged: string;
  readonly root: string;
  /** The host uid of the container's root user. */
  readonly owner: number;
  /**
   * The host directory for volumes that a replacement container inherits. Undefined if the volumes stay in
   * the writable layer.
   */
  readonly kept?: string;
}

/** Creates the missing image volumes. Returns their mounts, which must precede the user's. */
export async function createImageVolumes(
  spec: ContainerSpec,
  { merged, root, owner, kept }: ImageVolumesInput,
): Promise<readonly ContainerMount[]> {
  const targets = [
    ...(spec.mounts ?? []).map(({ target }) => target),
    ...(spec.files ?? []).map(({ path }) => path),
  ];
  const isSkipped = (path: string): boolean =>
    isSystemPath(path) ||
    path.startsWith("/dev/") ||
    targets.some((target) => `${path}/`.startsWith(`${target}/`));
  const make = (missing: string): void => {
    mkdirSync(missing, { mode: 0o755 });
    if (owner !== 0) chownSync(missing, owner, owner);
  };
  const paths = new Set<string>();
  for (const volume of spec.imageVolumes ?? []) {
    const path = posix.join("/", volume);
    if (path.length > pathBytesMax || path.includes("\0") || isSkipped(path)) continue;
    const found = followInside(merged, path, make);
    // Check again, because a symlink in the image may have led to a system path or a mount.
    if (found?.stat.isDirectory() === true && !isSkipped(found.path)) paths.add(found.path);
  }
  const mounts: ContainerMount[] = [];
  for (const target of paths) {
    if (kept === undefined && spec.readOnlyRoot !== true) continue;
    const source =
      kept === undefined ? join(root, target) : await inheritableVolume(spec.id, kept, merged, target);
    mounts.push({ kind: "bind", source, target, readOnly: false });
  }
  return mounts;
}

/**
 * Returns the host directory, under `kept`, of the image volume at `path`. A missing directory is first
 * copied from the image.
 */
async function inheritableVolume(id: string, kept: string, merged: string, path: string): Promise<string> {
  const volume = imageVolumePath(kept, path);
  if (existsSync(volume)) return volume;
  mkdirSync(kept, { recursive: true, mode: 0o700 });
  const copy = `${volume}.new`;
  // Remove a partial copy left by an interrupted create.
  rmSync(copy, { recursive: true, force: true });
  await copyTree(id, join(merged, path), copy);
  renameSync(copy, volume);
  return volume;
}
