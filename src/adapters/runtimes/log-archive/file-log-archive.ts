/**
 * Keeps the log files of removed containers, within limits on their age, size and number:
 *
 *     <root>/old-logs/<node>/<container>/   see archived-files.ts
 *     <root>/logs/                          see log-links.ts
 *
 * The index is rebuilt from the files in the background when the agent starts.
 */
import { existsSync, rmSync } from "node:fs";
import { readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { logOwnerOf } from "../../../model/container/labels.ts";
import type { LogLine } from "../../../model/container/log-line.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { single, type MetricFamily } from "../../../model/usage/metric.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { LogReadOptions } from "../../../ports/container-runtime.ts";
import type { ArchivedLog, LogArchive } from "../../../ports/log-archive.ts";
import type { Logger } from "../../../ports/logger.ts";
import { isContainerId, readMeta } from "../monitored/bundle/layout.ts";
import { readContainerLog } from "../monitored/logs/container-log.ts";
import type { LogArchiver, LogPaths } from "../monitored/options.ts";
import { linkFiles, pathsIn, readFiles, type ArchivedFiles } from "./archived-files.ts";
import { nextToEvict } from "./eviction.ts";
import { LogLinks } from "./log-links.ts";

export interface FileLogArchivePorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Returns whether the disk would be too full after writing `bytes` more. */
  readonly wouldOverflow: (bytes: number) => Promise<boolean>;
  /** Returns for how long each key has been in every call, also across restarts. */
  readonly agesOf: (keys: readonly string[]) => Promise<readonly number[]>;
}

export interface FileLogArchiveOptions {
  /** On the same mount as the containers' directories. */
  readonly root: string;
  /** The node's ID. The logs of any other node are from a fleet that the machine has left, and are deleted. */
  readonly node: string;
  readonly ageMaxMs: number;
  readonly bytesMax: number;
  readonly filesMax: number;
  /** Interval between checks of the age and the disk, while the archive is not empty. */
  readonly checkIntervalMs: number;
}

export const fileLogArchiveDefaults = { filesMax: 4_096, checkIntervalMs: 5_000 } as const;

const bytesOf = ({ files }: ArchivedFiles): number => files.reduce((sum, { bytes }) => sum + bytes, 0);
const countOf = ({ files }: ArchivedFiles): number => files.length;
const removeTree = (path: string): Promise<void> => rm(path, { recursive: true, force: true });
const namesIn = async (path: string): Promise<string[]> => (existsSync(path) ? readdir(path) : []);

/** Deletes all archived logs and all links. No agent may be running. */
export async function deleteLogArchive(root: string): Promise<void> {
  for (const name of ["old-logs", "logs"]) await removeTree(join(root, name));
}

export class FileLogArchive implements LogArchive, LogArchiver {
  readonly #ports: FileLogArchivePorts;
  readonly #options: FileLogArchiveOptions;
  readonly #directory: string;
  readonly #links: LogLinks;
  readonly #logs = new Map<string, ArchivedFiles>();
  readonly #dropped = { age: 0, size: 0, files: 0, disk: 0 };
  readonly #loaded: Promise<void>;
  /** Serialises the deletions. Never rejects. */
  #queue: Promise<void>;
  #hasStaleLinks = true;
  #isClosed = false;
  #cancelCheck: (() => void) | undefined;

  constructor(ports: FileLogArchivePorts, options: FileLogArchiveOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#directory = join(options.root, "old-logs", options.node);
    this.#links = new LogLinks(join(options.root, "logs"));
    this.#loaded = this.#load().catch((error: unknown) => this.#warn("cannot list old logs", error));
    this.#queue = this.#loaded;
    this.#check();
  }

  async list(): Promise<readonly ArchivedLog[]> {
    await this.#loaded;
    return [...this.#logs.values()].map(({ log }) => log).toSorted((a, b) => a.firstMs - b.firstMs);
  }

  async *read(id: string, options: Omit<LogReadOptions, "follow">): AsyncIterable<LogLine> {
    if (!isContainerId(id)) return;
    yield* readContainerLog(pathsIn(join(this.#directory, id)).log, { ...options, follow: false });
  }

  publish(paths: LogPaths): void {
    try {
      const owner = logOwnerOf(readMeta(paths)?.labels ?? {});
      if (owner !== undefined) this.#links.set(owner, paths.log);
    } catch (error) {
      this.#warn("cannot create the link to a container's log", error);
    }
  }

  keep(id: string, paths: LogPaths): void {
    const directory = join(this.#directory, id);
    try {
      const owner = logOwnerOf(readMeta(paths)?.labels ?? {});
      if (owner === undefined) return;
      try {
        if (this.#options.bytesMax > 0 && this.#options.ageMaxMs > 0) linkFiles(paths, directory);
      } finally {
        this.#index(id);
      }
      if (this.#links.pointsAt(owner, paths.log)) this.#links.set(owner, pathsIn(directory).log);
    } catch (error) {
      this.#warn("cannot keep the log of a removed container", error);
    }
    this.#hasStaleLinks = true;
  }

  /**
   * Drops files until the archive is within its limits, and the disk has room for `bytes` more. Returns
   * whether any file was dropped.
   */
  async trim(bytes = 0): Promise<boolean> {
    let hasDropped = false;
    await this.#enqueue(async () => {
      hasDropped = await this.#dropExpired();
      while (!this.#isClosed && (await this.#dropOne(bytes))) hasDropped = true;
    });
    return hasDropped;
  }

  metrics(): readonly MetricFamily[] {
    return [
      single(
        "gauge",
        "muster_old_logs_bytes",
        "Size of the logs of removed containers.",
        this.#total(bytesOf),
      ),
      {
        type: "counter",
        name: "muster_old_logs_dropped_bytes_total",
        help: "Bytes dropped from the logs of removed containers, by the limit that was reached.",
        samples: Object.entries(this.#dropped).map(([reason, value]) => ({ labels: { reason }, value })),
      },
    ];
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelCheck?.();
    await this.#queue;
  }

  async #load(): Promise<void> {
    const parent = dirname(this.#directory);
    for (const node of await namesIn(parent))
      if (node !== this.#options.node) await removeTree(join(parent, node));
    for (const id of await namesIn(this.#directory)) {
      if (this.#isClosed) return;
      try {
        // Reading these first lets the thread pool, and not the main thread, wait for a cold disk.
        const paths = Object.values<string>({ ...pathsIn(join(this.#directory, id)) });
        await Promise.allSettled(paths.map((path) => Bun.file(path).slice(0, 4_096).bytes()));
        this.#index(id);
      } catch (error) {
        this.#warn("cannot read an old log", error);
      }
    }
  }

  /** Updates the index from a log's directory, and removes a directory that has no usable log. */
  #index(id: string): void {
    const directory = join(this.#directory, id);
    const found = readFiles(directory);
    if (found !== undefined) this.#logs.set(id, found);
    else {
      this.#logs.delete(id);
      rmSync(directory, { recursive: true, force: true });
    }
  }

  #check(): void {
    void this.trim();
    void this.#enqueue(async () => {
      if (!this.#hasStaleLinks) return;
      this.#hasStaleLinks = false;
      if (await this.#links.sweep(this.#directory, this.#ports.clock.wallMs())) this.#hasStaleLinks = true;
    });
  }

  /** Runs `work` after all earlier work, and then schedules a check if one is needed. */
  #enqueue(work: () => Promise<void>): Promise<void> {
    const { clock } = this.#ports;
    this.#queue = this.#queue.then(async () => {
      await work().catch((error: unknown) => this.#warn("cannot remove old logs", error));
      if (this.#isClosed || (this.#logs.size === 0 && !this.#hasStaleLinks)) return;
      this.#cancelCheck ??= clock.at(clock.now() + this.#options.checkIntervalMs, () => {
        this.#cancelCheck = undefined;
        this.#check();
      });
    });
    return this.#queue;
  }

  /** The age counts from the container's removal, because a wrong clock may have written the files' times. */
  async #dropExpired(): Promise<boolean> {
    if (this.#isClosed) return false;
    const logs = [...this.#logs.values()].map(({ log }) => log);
    const ages = await this.#ports.agesOf(logs.map(({ id, lastMs }) => `${id}/${lastMs}`));
    const expired = logs.filter((_, at) => (ages[at] ?? 0) >= this.#options.ageMaxMs);
    for (const { id } of expired)
      while (!this.#isClosed && this.#logs.has(id)) await this.#drop(this.#logs.get(id), "age");
    return expired.length > 0;
  }

  /** Drops one file if a limit requires that. Returns whether a file was dropped. */
  async #dropOne(neededBytes: number): Promise<boolean> {
    const { bytesMax, filesMax } = this.#options;
    const logs = [...this.#logs.values()];
    if (this.#total(bytesOf) > bytesMax) return this.#drop(nextToEvict(logs, bytesOf), "size");
    if (this.#total(countOf) > filesMax) return this.#drop(nextToEvict(logs, countOf), "files");
    if (logs.length === 0 || !(await this.#ports.wouldOverflow(neededBytes))) return false;
    return this.#drop(nextToEvict(logs, bytesOf), "disk");
  }

  async #drop(from: ArchivedFiles | undefined, reason: "age" | "size" | "files" | "disk"): Promise<boolean> {
    const file = from?.files[0];
    if (from === undefined || file === undefined) return false;
    try {
      await rm(file.path, { force: true });
      this.#dropped[reason] += file.bytes;
      this.#index(from.log.id);
    } catch (error) {
      // Forget the log until the agent restarts, so that one bad file cannot block all other deletions.
      this.#logs.delete(from.log.id);
      this.#warn("cannot remove an old log", error);
    }
    return true;
  }

  #total(sizeOf: (log: ArchivedFiles) => number): number {
    return this.#logs.values().reduce((sum, log) => sum + sizeOf(log), 0);
  }

  #warn(message: string, error: unknown): void {
    this.#ports.log.warn(message, { error: errorMessage(error) });
  }
}
