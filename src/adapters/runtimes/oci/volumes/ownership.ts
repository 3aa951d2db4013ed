/**
 * Gives the files of a mount to its `group`, once for each instance and boot. A later container must not repeat
 * the change, because an init container may have narrowed the modes on purpose.
 */
import {
  chmodSync,
  chownSync,
  closeSync,
  constants,
  existsSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
  type Stats,
} from "node:fs";
import { join } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import type { ContainerMount } from "../../../../ports/container-runtime.ts";
import { heldPath, withoutFollowing } from "../mounts/safe-open.ts";
import { refusals } from "./populate.ts";

export interface GroupChange {
  readonly source: string;
  readonly group: number;
  /** The file that exists once the change is complete. */
  readonly marker: string;
}

/** Returns the changes that need a pass over all files. */
export function pendingGroupChanges(mounts: readonly ContainerMount[]): readonly GroupChange[] {
  const changes = new Map<string, GroupChange>();
  for (const mount of mounts) {
    if (mount.kind !== "bind" || mount.ownership === undefined) continue;
    const { source } = mount;
    const { group, trustsRoot, markers } = mount.ownership;
    const root = statSync(source);
    const boot = readFileSync("/proc/sys/kernel/random/boot_id", "utf8");
    // A restore replaces the directory, and thus its inode.
    const marker = join(markers, Bun.hash([source, root.ino, group, boot].join()).toString(16));
    if (existsSync(marker)) continue;
    if (trustsRoot && isShared(root, group)) writeFileSync(marker, "");
    else changes.set(marker, { source, group, marker });
  }
  return [...changes.values()];
}

/** Blocks for as long as the volumes are large, so only a child process calls this. */
export function changeGroups(changes: readonly GroupChange[]): void {
  for (const { source, group, marker } of changes) {
    changeTree(source, withoutFollowing & ~constants.O_NOFOLLOW, group);
    writeFileSync(marker, "");
  }
}

/**
 * Works through descriptors, because a running container may replace any entry with a link. A directory changes
 * after its entries, so an interrupted pass leaves the root as it was.
 */
function changeTree(path: string | Buffer, flags: number, group: number): void {
  let fd: number | undefined;
  try {
    fd = openSync(path, flags);
    const [held, status] = [heldPath(fd), fstatSync(fd)];
    for (const name of status.isDirectory() ? readdirSync(held, "buffer") : [])
      changeTree(Buffer.concat([Buffer.from(`${held}/`), name]), withoutFollowing, group);
    if (status.isSymbolicLink() || isShared(status, group)) return;
    chownSync(held, -1, group);
    chmodSync(held, sharedMode(status) & ~constants.S_IFMT);
  } catch (error) {
    if (!isErrno(error, "ENOENT", ...refusals)) throw error;
  } finally {
    if (fd !== undefined) closeSync(fd);
  }
}

function isShared(status: Stats, group: number): boolean {
  return status.gid === group && status.mode === sharedMode(status);
}

function sharedMode(status: Stats): number {
  return status.mode | (status.isDirectory() ? 0o2770 : 0o660);
}
