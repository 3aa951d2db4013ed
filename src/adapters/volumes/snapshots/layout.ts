/**
 * The files of snapshots, below the root of the plain volumes. Containers mount only `data`.
 *
 *     .snapshots/ID/data/VOLUME      the files of one volume
 *     .snapshots/ID/scratch          the temporary files of a draft
 *     .snapshots/ID/snapshot.json    the record, which a draft lacks
 *     .snapshots/ID/restore.json     the marker of a committed restore, which prevents removal
 */
import { lstat } from "node:fs/promises";
import { join } from "node:path";
import * as v from "valibot";
import { snapshotIdPattern } from "../../../model/storage/snapshot.ts";
import { ifExists, namesIn } from "../local-volumes.ts";
import { isVolumeName } from "../volume-name.ts";

type SnapshotPaths = Readonly<Record<"top" | "data" | "scratch" | "record" | "marker", string>>;

export const recordSchema = v.object({
  id: v.string(),
  of: v.object({
    namespace: v.string(),
    name: v.exactOptional(v.string()),
    replica: v.exactOptional(v.number()),
    volume: v.exactOptional(v.string()),
  }),
  name: v.string(),
  atMs: v.number(),
  volumes: v.array(v.string()),
  identities: v.exactOptional(v.record(v.string(), v.string())),
  perReplica: v.exactOptional(v.array(v.string())),
  shared: v.exactOptional(v.array(v.string())),
  isOperatorOnly: v.exactOptional(v.literal(true)),
  isTemporary: v.exactOptional(v.literal(true)),
  by: v.exactOptional(v.string()),
});

export function snapshotsDirectory(root: string): string {
  return join(root, ".snapshots");
}

export function snapshotPaths(root: string, id: string): SnapshotPaths {
  if (!snapshotIdPattern.test(id)) throw new Error(`${JSON.stringify(id)} is not a valid snapshot ID`);
  const top = join(snapshotsDirectory(root), id);
  return {
    top,
    data: join(top, "data"),
    scratch: join(top, "scratch"),
    record: join(top, "snapshot.json"),
    marker: join(top, "restore.json"),
  };
}

/** Returns the IDs of all snapshots and drafts. */
export async function snapshotIds(root: string): Promise<readonly string[]> {
  return (await namesIn(snapshotsDirectory(root))).filter((name) => snapshotIdPattern.test(name));
}

/** Returns the path at which a draft gets a volume. */
export function volumePath(root: string, id: string, volume: string): string {
  if (!isVolumeName(volume)) throw new Error(`${JSON.stringify(volume)} is not a valid volume name`);
  return join(snapshotPaths(root, id).data, volume);
}

/** Returns the path of an existing volume. Rejects a symlink, which the job of an import may have created. */
export async function volumeDirectory(root: string, id: string, volume: string): Promise<string> {
  const path = volumePath(root, id, volume);
  if ((await ifExists(lstat(path)))?.isDirectory() === true) return path;
  throw new Error(`the snapshot has no directory for volume ${volume}`);
}
