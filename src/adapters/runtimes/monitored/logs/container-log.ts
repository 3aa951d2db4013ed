/** Reads a container's output: all that is kept or the last of it, once or for as long as it grows. */
import { existsSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import type { LogLine } from "../../../../model/container/log-line.ts";
import type { LogReadOptions } from "../../../../ports/container-runtime.ts";
import { watchDirectory } from "../watch-directory.ts";
import { keptPath, logFiles, openLog, type LogFile, type OpenLog } from "./log-files.ts";
import { LogLineReader } from "./log-line.ts";

/** What conmon leaves beside the log once it has written the last of it. */
const exitName = "exit";
/** Files bear the time of the kernel's last tick, lines the time itself: a file may seem older than its last line. */
const tickMs = 10;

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
  let hasNews = true;
  const notice = () => {
    hasNews = true;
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
      if (!hasNews)
        await new Promise<void>((resolve) => {
          wake = resolve;
        });
      hasNews = false;
      if (options.signal.aborted) return;
      // Asked first: what was written before the end is read below.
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

/** Goes through the files in their order, and on to those that come. */
class LogReader {
  readonly #path: string;
  readonly #lines = new LogLineReader();
  #open: OpenLog | undefined;
  /** Those that are read after the open one. */
  #later: OpenLog[] = [];

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * What is there, and nothing that is written meanwhile: else a program that writes faster than its reader reads would
   * keep it for ever. All files are opened before the first is read: by then the later ones may be renamed, or gone.
   */
  *kept({ tail, sinceMs = 0 }: Pick<LogReadOptions, "tail" | "sinceMs">): Iterable<LogLine> {
    const files = logFiles(this.#path);
    // The newest is opened however old it is: it may yet grow.
    const isWanted = ({ modifiedMs }: LogFile, index: number): boolean =>
      modifiedMs + tickMs >= sinceMs || index === files.length - 1;
    this.#later = files.filter(isWanted).flatMap((file) => this.#find(file) ?? []);
    if (tail !== undefined) this.#skipTo(tail);
    for (let next = this.#later.shift(); next !== undefined; next = this.#later.shift()) {
      this.#open?.close();
      this.#open = next;
      for (const line of next.lines(next.bytes)) if (line.atMs >= sinceMs) yield line;
    }
  }

  /** Leaves out of what has been opened all but the last lines. */
  #skipTo(tail: number): void {
    let wanted = tail;
    for (const [index, log] of [...this.#later.entries()].toReversed()) {
      wanted -= log.goToLast(wanted, index === this.#later.length - 1);
      if (wanted > 0) continue;
      for (const older of this.#later.splice(0, index)) older.close();
      return;
    }
  }

  /** What came since. */
  *more(): Iterable<LogLine> {
    yield* this.#open?.lines() ?? [];
    for (;;) {
      const next = this.#next();
      if (next === undefined) return;
      // Nothing is added to a file once there is a newer one; what was until then is still to be read.
      yield* this.#open?.lines() ?? [];
      if (this.#goTo(next)) yield* this.#open?.lines() ?? [];
    }
  }

  /** What was said last and without a newline. */
  rest(): Iterable<LogLine> {
    return this.#lines.rest();
  }

  /** The file that comes after the open one; undefined when that is the newest. */
  #next(): LogFile | undefined {
    const files = logFiles(this.#path);
    const open = this.#open;
    if (open === undefined) return files[0];
    const index = files.findIndex(({ inode }) => inode === open.inode);
    if (index !== -1) return files[index + 1];
    // It was dropped in the meantime. What is newer has been written to since, and the last is newer in any case.
    return files.find(({ modifiedMs }) => modifiedMs > open.modifiedMs()) ?? files.at(-1);
  }

  close(): void {
    for (const log of [this.#open, ...this.#later.splice(0)]) log?.close();
    this.#open = undefined;
  }

  /** False when it is gone. */
  #goTo(file: LogFile): boolean {
    const found = this.#find(file);
    if (found === undefined) return false;
    this.close();
    this.#open = found;
    return true;
  }

  /** conmon may have put a new file in its place since it was listed; it then has its second name. */
  #find(file: LogFile): OpenLog | undefined {
    for (const path of [file.path, keptPath(this.#path)]) {
      const opened = openLog(path, this.#lines);
      if (opened?.inode === file.inode) return opened;
      opened?.close();
    }
    return undefined;
  }
}
