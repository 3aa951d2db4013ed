/** Finds the unnamed volumes of a container (its image's `VOLUME`s without a mount) in which a program has written files. */
import { lstatSync } from "node:fs";
import { lstat, opendir } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import * as v from "valibot";
import { isErrno, readIfExists } from "../../../../linux/files.ts";

const configSchema = v.object({
  mounts: v.array(v.object({ destination: v.string(), source: v.optional(v.string(), "") })),
});

/** A volume with more entries counts as written. */
const entriesMax = 10_000;

/**
 * Returns the paths inside the container. `config` is the path of its OCI configuration, and `kept` the directory with its unnamed volumes.
 * That directory last changed when the last volume was filled from the image, so any file that changed later is the program's.
 */
export async function writtenVolumes(config: string, kept: string): Promise<readonly string[]> {
  // The container may be removed at any moment.
  const filledMs = lstatSync(kept, { throwIfNoEntry: false })?.mtimeMs;
  if (filledMs === undefined) return [];
  const text = readIfExists(config);
  if (text === undefined) return [];
  const { mounts } = v.parse(configSchema, JSON.parse(text));
  const written: string[] = [];
  for (const { destination, source } of mounts.filter((mount) => dirname(mount.source) === kept)) {
    // The runtime creates an empty file below each file that it mounts inside the volume.
    const mountPoints = new Set(
      mounts.map((mount) => join(source, relative(destination, mount.destination))),
    );
    if (await hasFileSince(source, filledMs, mountPoints)) written.push(destination);
  }
  return written;
}

/** Follows no links, and reads no content. Compares the ctime, which a program cannot set back. */
async function hasFileSince(root: string, sinceMs: number, ignored: ReadonlySet<string>): Promise<boolean> {
  const pending = [root];
  let entries = 0;
  try {
    for (const directory of pending)
      for await (const entry of await opendir(directory)) {
        if (++entries > entriesMax) return true;
        const path = join(directory, entry.name);
        if (ignored.has(path)) continue;
        const status = await lstat(path);
        if (status.isDirectory()) pending.push(path);
        else if ((status.isFile() || status.isSymbolicLink()) && status.ctimeMs > sinceMs) return true;
      }
    return false;
  } catch (error) {
    // The program is changing the tree, or has made it too deep to read.
    if (["ENOENT", "ENOTDIR", "ENAMETOOLONG"].some((code) => isErrno(error, code))) return true;
    throw error;
  }
}
