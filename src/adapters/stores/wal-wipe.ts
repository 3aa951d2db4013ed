/**
 * Wiping of the SQLite WAL. Specs contain secrets, and the WAL keeps old page versions until a later commit
 * overwrites them, which can take weeks on an idle node. The WAL keeps its size, so its space stays reserved
 * on a full disk.
 */
import type { Database } from "bun:sqlite";
import { closeSync, fdatasyncSync, openSync, readSync, writeSync } from "node:fs";

/** WAL layout from SQLite's wal.c: a file header, then frames that each consist of a header and a page. */
const logHeaderBytes = 32;
const frameHeaderBytes = 24;
const blockBytes = 64 * 1024;

/**
 * Zeroes the obsolete frames of the WAL. No other write may run concurrently. May throw SQLite and disk
 * errors; live data stays intact in that case.
 */
export function wipeWal(database: Database, path: string): void {
  const readPragma = (pragma: string, column = pragma): number =>
    database.query<Record<string, number>, []>(`PRAGMA ${pragma}`).get()?.[column] ?? -1;
  database.run("PRAGMA wal_checkpoint(RESTART)");
  // Make an empty commit, so that the WAL's restart is on disk before old frames are zeroed. Otherwise, after
  // a power failure, SQLite could replay the partly wiped old frames over newer pages.
  database.run(`PRAGMA user_version = ${readPragma("user_version")}`);
  const frames = readPragma("wal_checkpoint(PASSIVE)", "log");
  if (frames > 0) zeroFrom(path, logHeaderBytes + frames * (frameHeaderBytes + readPragma("page_size")));
}

/**
 * Zeroes the file from `start`. Blocks that are already zero are skipped, so a wipe writes no more bytes than
 * were committed since the last wipe.
 */
function zeroFrom(path: string, start: number): void {
  const log = openSync(path, "r+");
  try {
    const [found, zeros] = [Buffer.alloc(blockBytes), Buffer.alloc(blockBytes)];
    for (let at = start, length; (length = readSync(log, found, 0, blockBytes, at)) > 0; at += length)
      if (found.compare(zeros, 0, length, 0, length) !== 0) writeSync(log, zeros, 0, length, at);
    fdatasyncSync(log);
  } finally {
    closeSync(log);
  }
}
