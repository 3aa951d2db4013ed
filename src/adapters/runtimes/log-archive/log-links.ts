/**
 * A directory with a symlink to each container's current log file, for log collectors. The links are
 * relative, so that they also work below a bind mount.
 */
import { createHash } from "node:crypto";
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  unlinkSync,
} from "node:fs";
import { readdir } from "node:fs/promises";
import { dirname, join, relative, resolve } from "node:path";
import { setImmediate } from "node:timers/promises";
import type { LogOwner } from "../../../model/container/labels.ts";

/** How long a link outlives its container, so that a collector also finds the log of a short job. */
const lingerMs = 60_000;

export class LogLinks {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  /** Returns whether the owner's link leads to `target`. */
  pointsAt(owner: LogOwner, target: string): boolean {
    const path = this.#pathOf(owner);
    return existsSync(path) && resolve(this.#directory, readlinkSync(path)) === resolve(target);
  }

  set(owner: LogOwner, target: string): void {
    if (this.pointsAt(owner, target)) return;
    const temporary = join(this.#directory, ".new");
    mkdirSync(this.#directory, { recursive: true, mode: 0o700 });
    rmSync(temporary, { force: true });
    symlinkSync(relative(this.#directory, target), temporary);
    renameSync(temporary, this.#pathOf(owner));
  }

  /**
   * Removes the links to missing directories, and the expired links into `archive`. Returns whether links
   * into `archive` remain.
   */
  async sweep(archive: string, nowMs: number): Promise<boolean> {
    let hasMore = false;
    if (!existsSync(this.#directory)) return false;
    for (const entry of await readdir(this.#directory, { withFileTypes: true })) {
      if (!entry.isSymbolicLink() || entry.name === ".new") continue;
      await setImmediate();
      // Check and remove in one step, because a restarted container reuses its link.
      const path = join(this.#directory, entry.name);
      const directory = resolve(this.#directory, readlinkSync(path), "..");
      const isArchived = dirname(directory) === resolve(archive);
      if (!existsSync(directory) || (isArchived && Math.abs(nowMs - lstatSync(path).mtimeMs) > lingerMs))
        unlinkSync(path);
      else hasMore ||= isArchived;
    }
    return hasMore;
  }

  /** The hash tells apart two instances of a replica, and stays the same when a container restarts. */
  #pathOf({ namespace, name, replica, container, promise }: LogOwner): string {
    const hash = createHash("sha256").update(`${promise} ${container}`).digest("hex").slice(0, 12);
    const parts = [namespace, name, String(replica), container, hash];
    return join(this.#directory, `${parts.map((part) => part.replace(/[^a-z0-9.-]/gi, "-")).join("_")}.log`);
  }
}
