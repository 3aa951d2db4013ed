/** Derives a container's status from its bundle and /proc. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { asCause } from "../../../model/causes/cause.ts";
import { readIfExists } from "../../../linux/files.ts";
import type { ContainerStatus } from "../../../ports/container-runtime.ts";
import { readExitMessage } from "./bundle/exit-message.ts";
import { readMeta, readPid, type BundlePaths } from "./bundle/layout.ts";
import { oomKills, type CgroupTree } from "./cgroups/cgroups.ts";
import { pidExists, livesInCgroup, livesWithArgument } from "../../../linux/processes.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";

const killedBySignal9 = 137;

/**
 * Reads a container's status, or returns undefined if the container does not exist. `cgroup` is the fallback
 * if the container's metadata is missing or corrupt.
 */
export function containerStatus(
  id: string,
  paths: BundlePaths,
  tree: CgroupTree,
  cgroup: string,
): ContainerStatus | undefined {
  if (!existsSync(paths.directory)) return undefined;
  const meta = readMeta(paths);
  const group = meta?.cgroup || cgroup;
  const named = { id, labels: meta?.labels ?? {} };
  const ended = () => {
    const exitCode = readExitCode(paths);
    if (exitCode === undefined) return undefined;
    const oomKilled =
      exitCode === killedBySignal9 && (oomKills(tree, group) > 0 || existsSync(join(paths.directory, "oom")));
    const message = asCause(readIfExists(paths.ended) ?? "") || undefined;
    return {
      ...named,
      phase: "exited" as const,
      exitCode,
      oomKilled,
      ...omitUndefined({ message, exitMessage: readExitMessage(paths) }),
    };
  };
  const early = ended();
  if (early !== undefined) return early;

  const hasBegun = existsSync(paths.started);
  const phase = hasBegun ? "running" : "created";
  const gone = { ...named, phase: "unknown" as const, ...(hasBegun ? {} : { isUnbegun: true }) };
  const pid = readPid(paths.pid);
  if (pid === undefined) return gone;
  const conmonPid = readPid(paths.conmonPid);
  const isWatched = conmonPid !== undefined && livesWithArgument(conmonPid, id);
  if (livesInCgroup(pid, group)) return { ...(isWatched ? { ...named, phase } : gone), pid };
  // The container counts as running until conmon has recorded the process's exit.
  if (isWatched) return { ...named, phase };
  return ended() ?? gone;
}

function readExitCode(paths: BundlePaths): number | undefined {
  // The file is usually missing, and a failed read costs an exception.
  if (!existsSync(paths.exit)) return undefined;
  const text = readIfExists(paths.exit)?.trim();
  return text !== undefined && /^\d{1,3}$/.test(text) ? Number(text) : undefined;
}

/** A cached status of a container that was running at its last full check. */
interface CachedStatus {
  readonly status: ContainerStatus;
  readonly pid: number;
  readonly conmonPid: number;
  readonly atMs: number;
}

/**
 * Maximum age of a cached status whose pids still exist. The kernel reuses a pid only after tens of thousands
 * of other processes have started, which is unlikely within this time.
 */
const trustMs = 240_000;

/**
 * Reads container statuses cheaply. A running container gets an occasional full check. In between, the reader
 * checks only that the main process and conmon still exist, and that there is no exit file.
 */
export class StatusReader {
  readonly #now: () => number;
  readonly #running = new Map<string, CachedStatus>();

  /** `now` returns monotonic time in milliseconds. */
  constructor(now: () => number) {
    this.#now = now;
  }

  read(id: string, paths: BundlePaths, tree: CgroupTree, cgroup: string): ContainerStatus | undefined {
    const seen = this.#running.get(id);
    if (seen !== undefined && this.#isUnchanged(seen, paths)) return seen.status;
    const status = containerStatus(id, paths, tree, cgroup);
    const conmonPid = status?.phase === "running" ? readPid(paths.conmonPid) : undefined;
    if (status?.pid !== undefined && conmonPid !== undefined)
      this.#running.set(id, { status, pid: status.pid, conmonPid, atMs: this.#now() });
    else this.#running.delete(id);
    return status;
  }

  /**
   * Drops the cached status. Call when an event is reported for the container, because a process that has
   * just exited keeps its pid briefly and would still look alive.
   */
  invalidate(id: string): void {
    this.#running.delete(id);
  }

  #isUnchanged({ pid, conmonPid, atMs }: CachedStatus, paths: BundlePaths): boolean {
    if (this.#now() - atMs > trustMs) return false;
    return pidExists(pid) && pidExists(conmonPid) && !existsSync(paths.exit);
  }
}
