/**
 * Log rotation: keeps the configured number of files per container (named as in log-files.ts). conmon itself
 * keeps no old files: it discards the current file when that is full, which keeps logs bounded while no agent
 * runs. This class preserves each full file through a hard link, `log.kept`.
 *
 * If a container fills several files before the agent is notified, the files in between are lost.
 */
import { linkSync, renameSync, statSync } from "node:fs";
import { isErrno } from "../../../../linux/files.ts";
import type { LogLimits } from "../../../../model/deployment/spec.ts";
import { keptPath, numberedPath } from "./log-files.ts";

export interface RotatedLog {
  /** The file that conmon writes. */
  readonly path: string;
  readonly limits: LogLimits;
}

interface Entry {
  readonly log: RotatedLog;
  /** The inode of `log.kept`; undefined before the first check. */
  inode: number | undefined;
}

export class LogRotation {
  readonly #entries = new Map<string, Entry>();

  /** Starts rotating a log. Call after conmon has created the file. */
  add(id: string, log: RotatedLog): void {
    if (log.limits.files < 2 || log.limits.fileBytes <= 0) return;
    this.#entries.set(id, { log, inode: inodeOf(keptPath(log.path)) });
    this.check(id);
  }

  /** Rotates the files if conmon has started a new one. */
  check(id: string): void {
    const entry = this.#entries.get(id);
    if (entry === undefined) return;
    const { path, limits } = entry.log;
    const inode = inodeOf(path);
    if (inode === undefined || inode === entry.inode) return;
    if (entry.inode !== undefined) shift(path, limits.files);
    entry.inode = keep(path);
  }

  remove(id: string): void {
    this.#entries.delete(id);
  }
}

/** Hard-links the current file as `log.kept`. Returns the inode, or undefined if the file has disappeared. */
function keep(path: string): number | undefined {
  try {
    linkSync(path, keptPath(path));
  } catch (error) {
    if (!isErrno(error, "EEXIST", "ENOENT")) throw error;
  }
  return inodeOf(keptPath(path));
}

/** Renames the full file to `log.1`, renumbers the others and drops the oldest. */
function shift(path: string, files: number): void {
  for (let number = files - 2; number >= 1; number -= 1)
    renameIfExists(numberedPath(path, number), numberedPath(path, number + 1));
  renameIfExists(keptPath(path), numberedPath(path, 1));
}

function renameIfExists(from: string, to: string): void {
  try {
    renameSync(from, to);
  } catch (error) {
    if (!isErrno(error, "ENOENT")) throw error;
  }
}

function inodeOf(path: string): number | undefined {
  return statSync(path, { throwIfNoEntry: false })?.ino;
}
