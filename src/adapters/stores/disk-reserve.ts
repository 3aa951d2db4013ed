/**
 * Disk space that the node's local database reserves, so that commits still succeed when other processes fill
 * the disk.
 *
 * SQLite appends each commit to the WAL. At a thousand pages, SQLite checkpoints the WAL into the database
 * and restarts the WAL. With a preallocated WAL and free pages in the database, commits therefore need no new
 * space. The workload that filled the disk can still be stopped and deleted.
 *
 * A ballast file (one that is deleted when space runs out) would not work: the container that filled the disk
 * would use the freed space within milliseconds. On copy-on-write file systems (btrfs, ZFS), preallocation
 * guarantees nothing, and a node may stall until space is freed.
 */
import { constants, type Database } from "bun:sqlite";
import { closeSync, fstatSync, openSync, statfsSync, writeSync } from "node:fs";

/** Size to which the WAL is preallocated: a thousand pages of 4 KiB, plus one large commit. */
const logBytes = 6 * 1024 * 1024;
const freeBytes = 1024 * 1024;
const pageBytes = 4_096;
/**
 * With less free space than this, the disk counts as full, because a new container needs at least this much
 * for its image, files and log.
 */
const freeSpaceMinBytes = 16 * 1024 * 1024;
/** With less free space than this, the disk could fill up during the second that an agent restart takes. */
const lowSpaceBytes = 1024 ** 3;

/**
 * Preallocates the WAL by writing zeros, because a sparse file would reserve nothing. SQLite ignores and
 * overwrites data after its last frame. No other write may run concurrently. Throws ENOSPC.
 */
export function preallocateWal(path: string): void {
  const log = openSync(path, "r+");
  try {
    const block = new Uint8Array(64 * 1024);
    for (let at = fstatSync(log).size; at < logBytes;)
      at += writeSync(log, block, 0, Math.min(block.length, logBytes - at), at);
  } finally {
    closeSync(log);
  }
}

/**
 * Ensures that the database has free pages. This takes two commits, because pages that are allocated and
 * freed in one commit are never written.
 */
export function keepFreePages(database: Database): void {
  const found = database.query<{ freelist_count: number }, []>("PRAGMA freelist_count").get();
  if ((found?.freelist_count ?? 0) * pageBytes >= freeBytes / 2) return;
  database.run("INSERT OR REPLACE INTO records (kind, key, value) VALUES ('node', 'room', zeroblob(?))", [
    freeBytes,
  ]);
  database.run("DELETE FROM records WHERE kind = 'node' AND key = 'room'");
  database.run("PRAGMA wal_checkpoint(PASSIVE)");
}

/**
 * Keeps the WAL file after close if the disk is nearly full, so that another process cannot take the WAL's
 * space. Reading the kept WAL adds a few milliseconds to the next start.
 */
export function keepWalIfLowOnSpace(database: Database, directory: string): void {
  if (availableBytes(directory) < lowSpaceBytes) database.fileControl(constants.SQLITE_FCNTL_PERSIST_WAL, 1);
}

/** Returns true if the directory's file system has at least `freeSpaceMinBytes` available. */
export function hasFreeSpace(directory: string): boolean {
  return availableBytes(directory) >= freeSpaceMinBytes;
}

export function availableBytes(directory: string): number {
  try {
    const { bavail, bsize } = statfsSync(directory);
    return bavail * bsize;
  } catch {
    // A missing directory has no free space either.
    return 0;
  }
}
