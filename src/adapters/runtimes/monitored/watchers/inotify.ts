/**
 * An inotify(7) watcher that reports files moved into a directory or closed after writing. Unlike `watch`
 * from node:fs, this watcher ignores writes, which would wake the agent for every line that a container
 * prints.
 *
 * If a watch cannot be added, for example at the `fs.inotify` limits, the callback is invoked every second
 * instead. Callbacks must therefore check for themselves what has changed.
 */
import { cString, openLibc, SystemCallError, type Libc } from "../../../../linux/libc.ts";
import type { Clock } from "../../../../ports/clock.ts";
import type { Logger } from "../../../../ports/logger.ts";

/** `name` is the file that changed. If it is undefined, the callback must check the whole directory. */
export type ChangeCallback = (name: string | undefined) => void;

export interface InotifyWatcherPorts {
  readonly clock: Clock;
  readonly log: Logger;
}

const closeOnExec = 0o2_000_000;
/** IN_NONBLOCK, so that Bun polls the descriptor instead of blocking one of its few threads. */
const notBlocking = 0o4_000;
const closedAfterWriting = 0x8;
const movedTo = 0x80;
const onlyDirectories = 0x100_0000;
const headerBytes = 16;
const pollIntervalMs = 1_000;

const calls = {
  inotify_init1: { args: ["i32"], returns: "i32" },
  inotify_add_watch: { args: ["i32", "ptr", "u32"], returns: "i32" },
  inotify_rm_watch: { args: ["i32", "i32"], returns: "i32" },
  close: { args: ["i32"], returns: "i32" },
} as const;

interface Queue {
  readonly libc: Libc<typeof calls>;
  readonly fd: number;
  readonly events: ReturnType<typeof readerOf>;
}

interface Watched {
  readonly notice: ChangeCallback;
  /** The inotify watch descriptor, which is never reused; undefined if the watch could not be added. */
  watch: number | undefined;
}

export class InotifyWatcher {
  readonly #ports: InotifyWatcherPorts;
  readonly #watched = new Map<string, Watched>();
  readonly #directories = new Map<number, string>();
  #queue: Queue | undefined;
  #cancelPoll: (() => void) | undefined;

  constructor(ports: InotifyWatcherPorts) {
    this.#ports = ports;
  }

  /** Starts reporting changes in the directory. */
  add(directory: string, notice: ChangeCallback): void {
    const watched: Watched = { notice, watch: undefined };
    this.#watched.set(directory, watched);
    try {
      this.#queue ??= this.#open();
      watched.watch = startWatch(this.#queue, directory);
      this.#directories.set(watched.watch, directory);
    } catch (error) {
      this.#fallBackToPolling(error);
    }
  }

  /** Stops watching the directory, if it is watched. */
  remove(directory: string): void {
    const watch = this.#watched.get(directory)?.watch;
    this.#watched.delete(directory);
    if (watch === undefined || !this.#directories.delete(watch)) return;
    // The call fails harmlessly if the directory has been deleted, which also removes its watch.
    this.#queue?.libc.symbols.inotify_rm_watch(this.#queue.fd, watch);
  }

  close(): void {
    this.#watched.clear();
    this.#directories.clear();
    this.#cancelPoll?.();
    this.#cancelPoll = undefined;
    const queue = this.#queue;
    this.#queue = undefined;
    if (queue === undefined) return;
    // Cancelling fails only if the stream has already ended.
    queue.events.cancel().catch(() => {});
    queue.libc.symbols.close(queue.fd);
    queue.libc.close();
  }

  #open(): Queue {
    const libc = openLibc(calls);
    const fd = libc.symbols.inotify_init1(notBlocking | closeOnExec);
    if (fd < 0) {
      const error = new SystemCallError("cannot create an inotify instance", libc.errno());
      libc.close();
      throw error;
    }
    const queue = { libc, fd, events: readerOf(fd) };
    void this.#listen(queue);
    return queue;
  }

  async #listen({ events }: Queue): Promise<void> {
    for (;;) {
      const read = await events.read().catch((error: unknown) => {
        for (const watched of this.#watched.values()) watched.watch = undefined;
        this.#fallBackToPolling(error);
      });
      if (read?.value === undefined) return;
      this.#dispatch(Buffer.from(read.value));
    }
  }

  #dispatch(events: Buffer): void {
    /** Group the names by watch, so that repeated events for a file are reported once. */
    const namesByWatch = new Map<number, Set<string>>();
    for (let at = 0; at < events.length;) {
      const watch = events.readInt32LE(at);
      // The inotify queue has overflowed.
      if (watch === -1) return this.#notifyAll(() => true);
      const end = at + headerBytes + events.readUInt32LE(at + 12);
      const name = events.toString("utf8", at + headerBytes, end).replace(/\0+$/, "");
      namesByWatch.set(watch, (namesByWatch.get(watch) ?? new Set()).add(name));
      at = end;
    }
    for (const [watch, names] of namesByWatch)
      for (const name of names) this.#watched.get(this.#directories.get(watch) ?? "")?.notice(name);
  }

  #notifyAll(matches: (watched: Watched) => boolean): void {
    for (const watched of [...this.#watched.values()].filter(matches)) watched.notice(undefined);
  }

  #fallBackToPolling(error: unknown): void {
    if (this.#cancelPoll !== undefined) return;
    const { clock, log } = this.#ports;
    log.warn("inotify cannot watch all containers; falling back to polling", { error: String(error) });
    const isUnwatched = ({ watch }: Watched): boolean => watch === undefined;
    const schedulePoll = (): void => {
      this.#cancelPoll = clock.at(clock.now() + pollIntervalMs, () => {
        this.#cancelPoll = undefined;
        this.#notifyAll(isUnwatched);
        if ([...this.#watched.values()].some(isUnwatched)) schedulePoll();
      });
    };
    schedulePoll();
  }
}

function readerOf(fd: number) {
  return Bun.file(fd).stream().getReader();
}

function startWatch({ libc, fd }: Queue, directory: string): number {
  const path = cString(directory);
  const wanted = closedAfterWriting | movedTo | onlyDirectories;
  const watch = libc.symbols.inotify_add_watch(fd, path, wanted);
  if (watch < 0) throw new SystemCallError(`cannot watch ${directory} with inotify`, libc.errno());
  return watch;
}
