/**
 * A container's log files. conmon writes `log`, and replaces it with a new file when it is full. The full
 * file survives through the hard link `log.kept`. The agent then renumbers the older files and renames
 * `log.kept` to `log.1`.
 */
import { fstatSync, openSync, readSync, closeSync, readdirSync, statSync } from "node:fs";
import { basename, dirname } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import type { LogLine } from "../../../../model/container/log-line.ts";
import type { LogLineReader } from "./log-line.ts";

const chunkBytes = 64 * 1024;
const newline = 10;
/** A record is `<35-character timestamp> stdout F text`. The tag F ends a line, and P marks a partial one. */
const tagOffset = 43;
const fullTag = "F".charCodeAt(0);
const partTag = "P".charCodeAt(0);

export function keptPath(path: string): string {
  return `${path}.kept`;
}

export function numberedPath(path: string, number: number): string {
  return `${path}.${number}`;
}

export interface LogFile {
  readonly path: string;
  readonly inode: number;
  readonly modifiedMs: number;
}

/** Lists the log files, oldest first and once per inode. `path` is the current file. */
export function logFiles(path: string): LogFile[] {
  const files = new Map<number, LogFile>();
  for (const name of [...namesOf(path), path]) {
    const stat = statSync(name, { throwIfNoEntry: false });
    if (stat === undefined) continue;
    const file = { path: name, inode: stat.ino, modifiedMs: stat.mtimeMs };
    // A file with two names is listed at the position of the newer name.
    files.delete(file.inode);
    files.set(file.inode, file);
  }
  return [...files.values()];
}

function namesOf(path: string): string[] {
  const prefix = `${basename(path)}.`;
  try {
    const numbers = readdirSync(dirname(path))
      .filter((name) => name.startsWith(prefix))
      .map((name) => name.slice(prefix.length))
      .filter((rest) => /^\d+$/.test(rest))
      .map(Number)
      .toSorted((a, b) => b - a);
    return [...numbers.map((number) => numberedPath(path, number)), keptPath(path)];
  } catch (error) {
    if (isErrno(error, "ENOENT")) return [];
    throw error;
  }
}

export interface OpenLog {
  readonly inode: number;
  /** The file's size when it was opened. */
  readonly bytes: number;
  /** Yields the lines completed since the last call, reading up to the offset `end`. */
  lines(end?: number): Iterable<LogLine>;
  /**
   * Seeks to the last `count` lines within the first `bytes` bytes, and returns how many were found. With
   * `isNewest`, a trailing partial line counts as a line.
   */
  goToLast(count: number, isNewest: boolean): number;
  modifiedMs(): number;
  close(): void;
}

/**
 * Opens a log file, or returns undefined if the file is gone. `reader` is shared between files, because a
 * line may span two files.
 */
export function openLog(path: string, reader: LogLineReader): OpenLog | undefined {
  const fd = openIfExists(path);
  if (fd === undefined) return undefined;
  const { ino: inode, size } = fstatSync(fd);
  let rest = Buffer.alloc(0);
  let position = 0;
  function* lines(end = Infinity): Iterable<LogLine> {
    const chunk = Buffer.alloc(chunkBytes);
    for (;;) {
      const bytes = readSync(fd ?? -1, chunk, 0, Math.min(chunkBytes, end - position), position);
      if (bytes === 0) return;
      position += bytes;
      let data = Buffer.concat([rest, chunk.subarray(0, bytes)]);
      for (let end = data.indexOf(newline); end !== -1; end = data.indexOf(newline)) {
        const line = reader.read(data.subarray(0, end));
        data = data.subarray(end + 1);
        if (line !== undefined) yield line;
      }
      rest = data;
    }
  }
  return {
    inode,
    bytes: size,
    lines,
    goToLast: (count, isNewest) => {
      const { start, found } = lastLines(fd, size, { count, isNewest });
      position = start;
      return found;
    },
    modifiedMs: () => fstatSync(fd).mtimeMs,
    close: () => closeSync(fd),
  };
}

function lastLines(
  fd: number,
  size: number,
  { count, isNewest }: { readonly count: number; readonly isNewest: boolean },
): { readonly start: number; readonly found: number } {
  if (count === 0) return { start: size, found: 0 };
  for (let window = chunkBytes; ; window *= 4) {
    const from = Math.max(0, size - window);
    const data = Buffer.alloc(size - from);
    const bytes = readSync(fd, data, 0, data.length, from);
    const result = scanBack(data.subarray(0, bytes), count, { isCut: from > 0, isNewest });
    if (result.isSure || from === 0) return { start: from + result.start, found: result.found };
  }
}

/**
 * Scans backwards for `count` lines. `isSure` is true if `data` also contains the end of the line before
 * them, which proves that the earliest line found is complete.
 */
function scanBack(
  data: Buffer,
  count: number,
  { isCut, isNewest }: { readonly isCut: boolean; readonly isNewest: boolean },
): { readonly start: number; readonly found: number; readonly isSure: boolean } {
  let end = data.lastIndexOf(newline);
  const lastTag = data[data.lastIndexOf(newline, end - 1) + 1 + tagOffset];
  // Output without a trailing newline also counts as a line.
  let found = isNewest && lastTag === partTag ? 1 : 0;
  while (end > 0) {
    const before = data.lastIndexOf(newline, end - 1);
    if (before === -1 && isCut) break;
    if (data[before + 1 + tagOffset] === fullTag) {
      if (found === count) return { start: end + 1, found, isSure: true };
      found += 1;
    }
    end = before;
  }
  return { start: 0, found, isSure: false };
}

function openIfExists(path: string): number | undefined {
  try {
    return openSync(path, "r");
  } catch (error) {
    if (isErrno(error, "ENOENT")) return undefined;
    throw error;
  }
}
