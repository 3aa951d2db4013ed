/** Reads a container's log: all of it or its tail, optionally following new output. */
import { existsSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import type { LogLine } from "../../../../model/container/log-line.ts";
import type { LogReadOptions } from "../../../../ports/container-runtime.ts";
import { watchDirectory } from "../watchers/watch-directory.ts";
import { keptPath, logFiles, openLog, tickMs, type LogFile, type OpenLog } from "./log-files.ts";
import { LogLineReader } from "./log-line.ts";

/** The file that conmon creates next to the log after its last write. */
const exitName = "exit";

export async function* readContainerLog(path: string, options: LogReadOptions): AsyncIterable<LogLine> {
  if (options.follow) {
    yield* followLog(path, options);
    return;
  }
  const reader = new LogReader(path);
  try {
    yield* reader.kept(options);
    yield* reader.rest();
  } finally {
    reader.close();
  }
}

async function* followLog(path: string, options: LogReadOptions): AsyncIterable<LogLine> {
  let wake = () => {};
  let hasChanged = true;
  const notice = () => {
    hasChanged = true;
    wake();
  };
  // Watching begins before the first read, so that nothing written in between goes unnoticed.
  const stopWatching = watchDirectory(dirname(path), notice);
  options.signal.addEventListener("abort", notice);
  const reader = new LogReader(path);
  try {
    if (options.signal.aborted) return;
    yield* reader.kept(options);
    while (!options.signal.aborted) {
      if (!hasChanged)
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      hasChanged = false;
      if (options.signal.aborted) return;
      // Check for the exit before reading, so that all output written before the exit is read below.
      const hasEnded = existsSync(join(dirname(path), exitName));
      yield* reader.more();
      if (hasEnded) yield* reader.rest();
      if (statSync(dirname(path), { throwIfNoEntry: false }) === undefined) return;
    }
  } finally {
    options.signal.removeEventListener("abort", notice);
    stopWatching();
    reader.close();
  }
}

/** Reads the log files in order, and follows rotation. */
class LogReader {
  readonly #path: string;
  readonly #lines = new LogLineReader();
  #open: OpenLog | undefined;
  /** The files to read after the current one. */
  #later: OpenLog[] = [];

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Yields only the lines that exist now, since a fast writer could otherwise keep the read going forever.
   * All files are opened up front, because they may be rotated or deleted during the read.
   */
  *kept({ tail, sinceMs = 0 }: Pick<LogReadOptions, "tail" | "sinceMs">): Iterable<LogLine> {
    const files = logFiles(this.#path);
    // Always open the newest file, because it may still grow.
    const isWanted = ({ modifiedMs }: LogFile, index: number): boolean =>
      modifiedMs + tickMs >= sinceMs || index === files.length - 1;
    this.#later = files.filter(isWanted).flatMap((file) => this.#find(file) ?? []);
    if (sinceMs > 0) this.#later[0]?.goToTime(sinceMs);
    if (tail !== undefined) this.#skipTo(tail);
    for (let next = this.#later.shift(); next !== undefined; next = this.#later.shift()) {
      this.#open?.close();
      this.#open = next;
      for (const line of next.lines(next.bytes)) if (line.atMs >= sinceMs) yield line;
    }
  }

  /** Skips ahead to the last `tail` lines of the opened files. */
  #skipTo(tail: number): void {
    let wanted = tail;
    for (const [index, log] of [...this.#later.entries()].toReversed()) {
      wanted -= log.goToLast(wanted, index === this.#later.length - 1);
      if (wanted > 0) continue;
      for (const older of this.#later.splice(0, index)) older.close();
      return;
    }
  }

  /** Yields the lines written since the last read. */
  *more(): Iterable<LogLine> {
    yield* this.#open?.lines() ?? [];
    for (;;) {
      const next = this.#next();
      if (next === undefined) return;
      // A file stops growing once a newer file exists. Read the rest of the current file before switching.
      yield* this.#open?.lines() ?? [];
      if (this.#goTo(next)) yield* this.#open?.lines() ?? [];
    }
  }

  /** Returns the final output that has no trailing newline. */
  rest(): Iterable<LogLine> {
    return this.#lines.rest();
  }

  /** Returns the file after the current one, or undefined if the current one is the newest. */
  #next(): LogFile | undefined {
    const files = logFiles(this.#path);
    const open = this.#open;
    if (open === undefined) return files[0];
    const index = files.findIndex(({ inode }) => inode === open.inode);
    if (index !== -1) return files[index + 1];
    // The current file has been deleted. Continue with the first file that has a later mtime, or else with
    // the newest file.
    return files.find(({ modifiedMs }) => modifiedMs > open.modifiedMs()) ?? files.at(-1);
  }

  close(): void {
    for (const log of [this.#open, ...this.#later.splice(0)]) log?.close();
    this.#open = undefined;
  }

  /** Switches to `file`. Returns false if it no longer exists. */
  #goTo(file: LogFile): boolean {
    const found = this.#find(file);
    if (found === undefined) return false;
    this.close();
    this.#open = found;
    return true;
  }

  /**
   * Opens the file that has the inode of `file`. If conmon has started a new log since the listing, the old
   * inode is still reachable through the hard link `log.kept`.
   */
  #find(file: LogFile): OpenLog | undefined {
    for (const path of [file.path, keptPath(this.#path)]) {
      const opened = openLog(path, this.#lines);
      if (opened?.inode === file.inode) return opened;
      opened?.close();
    }
    return undefined;
  }
}
