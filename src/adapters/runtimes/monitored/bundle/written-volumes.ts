/**
 * Finds the anonymous volumes in which a container has written files. An anonymous volume is a `VOLUME` of
 * the image for which the spec has no mount.
 */
import { lstatSync } from "node:fs";
import { lstat, opendir } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import * as v from "valibot";
import { isErrno, readIfExists } from "../../../../linux/files.ts";

const configSchema = v.object({
  mounts: v.array(v.object({ destination: v.string(), source: v.optional(v.string(), "") })),
});

/** Limit on the scan. A volume with more entries is assumed to have been written to. */
const entriesMax = 10_000;
/** The image's files are at most this much older than the volume. An older file was written after the clock went back. */
const populateMsMax = 600_000;

/**
 * Returns the mount paths of the anonymous volumes that the container has written to. `config` is the path of
 * the container's config.json, and `volumesDirectory` is the host directory of its anonymous volumes. The
 * mtime of `volumesDirectory` is when the last volume was populated from the image, so any file that changed
 * later was written by the container.
 */
export async function writtenVolumes(config: string, volumesDirectory: string): Promise<readonly string[]> {
  // The container may be removed at any moment, so its files may be missing.
  const populatedAtMs = lstatSync(volumesDirectory, { throwIfNoEntry: false })?.mtimeMs;
  if (populatedAtMs === undefined) return [];
  const text = readIfExists(config);
  if (text === undefined) return [];
  const { mounts } = v.parse(configSchema, JSON.parse(text));
  const written: string[] = [];
  for (const { destination, source } of mounts.filter(
    (mount) => dirname(mount.source) === volumesDirectory,
  )) {
    // Ignore the empty files that the OCI runtime creates as mount points for files that are mounted inside
    // the volume.
    const mountPoints = new Set(
      mounts.map((mount) => join(source, relative(destination, mount.destination))),
    );
    if (await hasFileSince(source, populatedAtMs, mountPoints)) written.push(destination);
  }
  return written;
}

/**
 * Returns whether a file or symlink under `root` changed after `sinceMs`. Compares the ctime, which a
 * container cannot set back. Follows no symlinks and reads no content.
 */
async function hasFileSince(root: string, sinceMs: number, ignored: ReadonlySet<string>): Promise<boolean> {
  const pending = [root];
  const isNew = (ctimeMs: number): boolean => ctimeMs > sinceMs || ctimeMs < sinceMs - populateMsMax;
  let entries = 0;
  try {
    for (const directory of pending)
      for await (const entry of await opendir(directory)) {
        if (++entries > entriesMax) return true;
        const path = join(directory, entry.name);
        if (ignored.has(path)) continue;
        const status = await lstat(path);
        if (status.isDirectory()) pending.push(path);
        else if ((status.isFile() || status.isSymbolicLink()) && isNew(status.ctimeMs)) return true;
      }
    return false;
  } catch (error) {
    // These errors mean that the container is changing the tree, or has made the tree too deep to read.
    // Either way, the container has written to the volume.
    if (["ENOENT", "ENOTDIR", "ENAMETOOLONG"].some((code) => isErrno(error, code))) return true;
    throw error;
  }
}
