/**
 * Writes and applies the marker of a restore. The marker has the inode number of each directory with new data, so a
 * swap is still due exactly if the staged path has that inode.
 */
import { lstat, readFile, realpath, rm } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import * as v from "valibot";
import { syncDirectory, writeDurably } from "../../../linux/durable-file.ts";
import type { SnapshotRecord } from "../../../model/storage/snapshot.ts";
import type { StagedRestore } from "../../../ports/volume-swaps.ts";
import { parseJson } from "../../../wire/encoding/json.ts";
import { ifExists } from "../local-volumes.ts";
import {
  recordSchema,
  snapshotIds,
  snapshotPaths,
  volumeDirectory,
  volumePath,
} from "../snapshots/layout.ts";

const markerSchema = v.object({
  replaced: recordSchema,
  /** `target` is relative to the root, because another node mounts an image at another path. */
  swaps: v.array(
    v.object({
      volume: v.string(),
      target: v.pipe(v.string(), v.regex(/^(\w+\/)?\w[\w.-]*$/)),
      inode: v.string(),
    }),
  ),
});
type Marker = v.InferOutput<typeof markerSchema>;

interface FileSystem {
  readonly root: string;
  readonly exchange: (staged: string, target: string) => void;
}

export async function commitRestore(
  system: FileSystem,
  replaced: SnapshotRecord,
  targets: Iterable<readonly [volume: string, directory: string]>,
): Promise<void> {
  const { root } = system;
  const swaps = [];
  for (const [volume, target] of targets) {
    const status = await lstat(target);
    // A regular file stands for a discarded volume.
    if (!status.isDirectory() && !status.isFile()) throw new Error(`${target} is not a directory`);
    const inode = await inodeOf(await volumeDirectory(root, replaced.id, volume));
    swaps.push({ volume, target: relative(await realpath(root), await realpath(target)), inode });
  }
  const marker = v.parse(markerSchema, { replaced, swaps });
  await writeDurably(snapshotPaths(root, replaced.id).marker, JSON.stringify(marker));
  const undone = await apply(system, marker);
  if (undone !== undefined) throw undone.error;
}

export async function recoverRestores(system: FileSystem): Promise<readonly StagedRestore[]> {
  const found: StagedRestore[] = [];
  for (const id of await snapshotIds(system.root)) {
    const paths = snapshotPaths(system.root, id);
    // A killed process may have added or removed the marker without a sync.
    await ifExists(syncDirectory(paths.top));
    const marker = await readMarker(paths.marker);
    const isApplied = marker !== undefined && (await apply(system, marker)) === undefined;
    found.push(isApplied ? { id, replaced: marker.replaced } : { id });
  }
  return found;
}

async function readMarker(path: string): Promise<Marker | undefined> {
  const text = await ifExists(readFile(path, "utf8"));
  if (text === undefined) return undefined;
  const marker = parseJson(markerSchema, text);
  if (marker !== undefined) return marker;
  throw new Error(`${path} is damaged; save the directory "data" beside it, and then delete the file`);
}

/** Makes the swaps that are due. If one fails, undoes the restore, and returns the error. */
async function apply(
  { root, exchange }: FileSystem,
  { replaced: { id }, swaps }: Marker,
): Promise<{ readonly error: unknown } | undefined> {
  const paths = snapshotPaths(root, id);
  const pairs = swaps.map(({ volume, target, inode }) => ({
    staged: volumePath(root, id, volume),
    target: join(root, target),
    inode,
  }));
  const due = [];
  for (const pair of pairs) if ((await inodeOf(pair.staged)) === pair.inode) due.push(pair);
  let undone;
  try {
    for (const { staged, target } of due) exchange(staged, target);
  } catch (error) {
    undone = { error };
    for (const { staged, target, inode } of pairs)
      if ((await inodeOf(staged)) !== inode) exchange(staged, target);
  }
  for (const parent of new Set([paths.data, ...pairs.map(({ target }) => dirname(target))]))
    await ifExists(syncDirectory(parent));
  if (undone !== undefined) {
    await rm(paths.marker);
    await syncDirectory(paths.top);
  }
  return undone;
}

async function inodeOf(path: string): Promise<string | undefined> {
  return (await ifExists(lstat(path, { bigint: true })))?.ino.toString();
}
