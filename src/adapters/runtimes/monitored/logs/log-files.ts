/**
 * A container's log files. conmon writes `log`, and replaces it with a new file when it is full. The full
 * file survives through the hard link `log.kept`. The agent then renumbers the older files and renames
 * `log.kept` to `log.1`.
 */
import { fstatSync, openSync, readSync, closeSync, readdirSync, statSync } from "node:fs";
import { basename, dirname } from "node:path";
import { isErrno } from "../../../../linux/files.ts";
import type { LogLine } from "../../../../model/container/log-line.ts";
import { headBytesMax, recordTime, type LogLineReader } from "./log-line.ts";

const chunkBytes = 64 * 1024;
/** Longer than a record, which has at most 8 KiB of output. */
const probeBytes = 16 * 1024;
/** An mtime has the resolution of a kernel tick, so a file can seem this much older than its last line. */
export const tickMs = 10;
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
  readonly bytes: number;
}

/** Lists the log files, oldest first and once per inode. `path` is the current file. */
export function logFiles(path: string): LogFile[] {
  const files = new Map<number, LogFile>();
  for (const name of [...namesOf(path), path]) {
    const stat = statSync(name, { throwIfNoEntry: false });
    if (stat === undefined) continue;
    const file = { path: name, inode: stat.ino, modifiedMs: stat.mtimeMs, bytes: stat.size };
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
  /** Seeks to a record shortly before `atMs`. `goToLast` then ignores the lines before that record. */
  goToTime(atMs: number): void;
  /** Returns the time of the first record, or undefined if that record is damaged. */
  firstMs(): number | undefined;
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
      const { start, found } = lastLines(fd, size, { start: position, count, isNewest });
      position = start;
      return found;
    },
    goToTime: (atMs) => {
      position = offsetBefore(fd, size, atMs);
    },
    firstMs: () => recordTime(readRange(fd, 0, headBytesMax), 0),
    modifiedMs: () => fstatSync(fd).mtimeMs,
    close: () => closeSync(fd),
  };
}

function readRange(fd: number, start: number, end: number): Buffer {
  const data = Buffer.allocUnsafe(end - start);
  return data.subarray(0, readSync(fd, data, 0, data.length, start));
}

/**
 * Returns the offset of a record shortly before `atMs`, or 0, by binary search. A malformed record counts as
 * a later one, so that damage makes the caller read more and not less.
 */
function offsetBefore(fd: number, size: number, atMs: number): number {
  let [low, high] = [0, size];
  while (high - low > probeBytes) {
    const middle = Math.floor((low + high) / 2);
    const data = readRange(fd, middle, Math.min(size, middle + probeBytes));
    const start = data.indexOf(newline) + 1;
    if (start > 0 && (recordTime(data, start) ?? Infinity) < atMs) low = middle + start;
    else high = middle;
  }
  return low;
}

/** Yields the tag and the end offset of each complete record between two offsets, last first. */
function* recordsBackwards(
  fd: number,
  start: number,
  size: number,
): Iterable<readonly [number | undefined, number]> {
  let end: number | undefined;
  for (let to = size; to > start; to -= chunkBytes) {
    const from = Math.max(start, to - chunkBytes);
    const data = readRange(fd, from, to + tagOffset + 1);
    for (let at = to - from; at > 0;) {
      at = data.lastIndexOf(newline, at - 1);
      if (at === -1) break;
      if (end !== undefined) yield [data[at + 1 + tagOffset], end];
      end = from + at + 1;
    }
    if (from === start && end !== undefined) yield [data[tagOffset], end];
  }
}

function lastLines(
  fd: number,
  size: number,
  { start, count, isNewest }: { readonly start: number; readonly count: number; readonly isNewest: boolean },
): { readonly start: number; readonly found: number } {
  if (count === 0) return { start: size, found: 0 };
  let found: number | undefined;
  for (const [tag, end] of recordsBackwards(fd, start, size)) {
    // Output without a trailing newline also counts as a line.
    found ??= isNewest && tag === partTag ? 1 : 0;
    if (tag !== fullTag) continue;
    if (found === count) return { start: end, found };
    found += 1;
  }
  return { start, found: found ?? 0 };
}

function openIfExists(path: string): number | undefined {
  try {
    return openSync(path, "r");
  } catch (error) {
    if (isErrno(error, "ENOENT")) return undefined;
    throw error;
  }
}
