/**
 * Daemonless container runtime. Each container has its own monitor process, conmon, which outlives the agent.
 *
 * All state is on disk (bundle/layout.ts). A container's directory is created first and removed last, so
 * after a crash any partial container is listed and `remove` can clean it up.
 */
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { Semaphore } from "../../../linux/semaphore.ts";
import { pause } from "../../../ports/clock.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import type { LogLine } from "../../../model/container/log-line.ts";
import type { LimitCounts } from "../../../model/problems/limit-hits.ts";
import {
  RuntimeError,
  type ContainerRuntime,
  type ContainerSpec,
  type ContainerStatus,
  type ContainerUsage,
  type LogReadOptions,
  type TimedFreeze,
  type AttachOptions,
} from "../../../ports/container-runtime.ts";
import { copyIn, copyOut, type CopyTarget } from "../copy/copy-process.ts";
import { BundleMetas } from "./bundle/metadata-cache.ts";
import {
  bundlePaths,
  createBundle,
  imageVolumePath,
  isContainerId,
  listIds,
  readPid,
  runtimeDirectories,
  syncMeta,
  type RuntimeDirectories,
} from "./bundle/layout.ts";
import { readCpuMicros, readUsage } from "./cgroups/cgroup-usage.ts";
import {
  killCgroup,
  oomKills,
  readCgroupTree,
  refusedForks,
  removeNodeCgroup,
  type CgroupTree,
} from "./cgroups/cgroups.ts";
import { freezeCgroup, isFrozen, thawCgroup } from "./cgroups/freezer.ts";
import { MemoryReclaimer } from "./cgroups/reclaim.ts";
import { endAbandonedFreeze, freezeCgroupFor, type FreezeTarget } from "./cgroups/timed-freeze.ts";
import { startConmon } from "./conmon.ts";
import type { ContainerKind, MonitoredContainer, NewContainer } from "./container-kind.ts";
import { StatusReader } from "./container-status.ts";
import { DiskWatch, formatExcess, type Excess } from "./watchers/disk-watch.ts";
import { ExitWatch } from "./watchers/exit-watch.ts";
import { InotifyWatcher } from "./watchers/inotify.ts";
import { readContainerLog } from "./logs/container-log.ts";
import { inheritLog } from "./logs/inherited-log.ts";
import { LogChanges } from "./logs/log-changes.ts";
import { LogRotation } from "./logs/log-rotation.ts";
import type { MonitoredContainersOptions, MonitoredContainersPorts } from "./options.ts";
import { isProcessOf, SIGKILL } from "../../../linux/processes.ts";
import {
  asRuntimeError,
  attempting,
  describeFailure,
  failed,
  notRunning,
  unavailable,
} from "./runtime-failure.ts";
import { attachTo } from "./sessions/attach.ts";
import { removeUnusedVolumes, tearDown } from "./teardown.ts";
import type { FileSpec } from "../../../model/deployment/spec.ts";
import { followInside } from "./bundle/resolve-in-root.ts";
import { rewriteFile } from "./bundle/declared-file.ts";
import { hangingMountsOf, readHangingMounts } from "./bundle/hanging-mounts.ts";

interface Opened {
  readonly tree: CgroupTree;
  readonly conmonPath: string;
  readonly kind: ContainerKind;
  readonly reclaimer: MemoryReclaimer;
}

/**
 * Number of containers whose usage is read before yielding to the event loop. Each container needs a dozen
 * file reads, so reading hundreds in one go would delay the replies to other nodes' pings.
 */
const usageBatchSize = 25;

export class MonitoredContainers implements ContainerRuntime {
  readonly #ports: MonitoredContainersPorts;
  readonly #options: MonitoredContainersOptions;
  readonly #directories: RuntimeDirectories;
  readonly #permits: Semaphore;
  readonly #inotify: InotifyWatcher;
  readonly #exits: ExitWatch;
  readonly #statuses: StatusReader;
  readonly #rotation = new LogRotation();
  readonly #logChanges: LogChanges;
  readonly #disk: DiskWatch;
  readonly #metas = new BundleMetas();
  /** Containers being created or removed by this process, which `list` omits. */
  readonly #inTransition = new Set<string>();
  #opened: Opened | undefined;

  constructor(ports: MonitoredContainersPorts, options: MonitoredContainersOptions) {
    const { clock } = ports;
    this.#ports = ports;
    this.#options = options;
    this.#directories = runtimeDirectories(options.root);
    this.#permits = new Semaphore(options.parallelMax);
    this.#statuses = new StatusReader(() => clock.now());
    this.#inotify = new InotifyWatcher(ports);
    this.#disk = new DiskWatch(
      { ...ports, onExcess: (id, excess) => this.#killForDiskUsage(id, excess) },
      { pauseMinMs: options.diskPauseMs },
    );
    this.#exits = new ExitWatch(
      {
        clock,
        inotify: this.#inotify,
        ids: () => listIds(this.#directories.containers),
        statusOf: (id) => this.#status(id),
      },
      { exitsDirectory: this.#directories.exits, scanIntervalMs: options.scanIntervalMs },
    );
    const changed = (id: string): void => {
      this.#rotation.check(id);
      this.#statuses.invalidate(id);
      this.#exits.check(id);
    };
    this.#logChanges = new LogChanges({ clock, inotify: this.#inotify, changed });
  }

  async create(spec: ContainerSpec, signal?: AbortSignal): Promise<void> {
    const { paths } = this.#container(spec.id);
    if (!existsSync(paths.pid) || this.#metas.read(paths) === undefined)
      await this.#createFresh(spec, signal);
    if (spec.replaces !== undefined) await this.remove(spec.replaces);
  }

  async #createFresh(spec: ContainerSpec, signal: AbortSignal | undefined): Promise<void> {
    const opened = this.#open();
    await this.#change("create", spec.id, hangingMountsOf(spec).length > 0, async () => {
      await this.#tearDown(spec.id);
      try {
        const result = await opened.kind.make({ ...this.#newContainer(spec, opened), signal });
        if (!result.ok) throw describeFailure(spec.id, "create", result.detail);
      } catch (error) {
        await this.#tearDown(spec.id);
        throw error;
      }
      this.#startMonitoring(this.#container(spec.id));
    });
  }

  async start(id: string): Promise<void> {
    const container = this.#existing(id);
    const { started } = container.paths;
    if (existsSync(started)) return;
    const status = this.#status(id);
    if (status?.phase === "exited") return;
    if (status?.phase !== "created")
      throw failed(id, "start", "the container was not fully created; remove it and create it again");
    try {
      await this.#open().kind.begin(container, status.pid);
    } catch (error) {
      // Ignore the error if the container has already exited, because that proves that it started.
      if (this.#status(id)?.phase !== "exited") throw asRuntimeError(id, "start", error);
    }
    writeFileSync(started, "");
  }

  async signal(id: string, signal: number): Promise<void> {
    const container = this.#existing(id);
    const pid = readPid(container.paths.pid);
    if (pid !== undefined && isProcessOf(pid, container))
      await this.#open().kind.signal(container, pid, signal);
    if (signal === SIGKILL) await this.thaw(id);
  }

  async freeze(id: string): Promise<void> {
    const { cgroup } = this.#existing(id);
    if (this.#status(id)?.phase !== "running") return;
    await attempting("freeze", id, () => freezeCgroup(this.#open().tree, cgroup, this.#ports.clock));
  }

  async freezeFor(id: string, limitMs: number, signal: AbortSignal): Promise<TimedFreeze> {
    return attempting("freeze", id, () =>
      freezeCgroupFor(this.#freezeTarget(id), this.#ports.clock, limitMs, signal),
    );
  }

  #freezeTarget(id: string): FreezeTarget {
    // No container ID has an underscore.
    const watchdogCgroup = this.#cgroupOf(`thaw_${id}`);
    return { tree: this.#open().tree, cgroup: this.#container(id).cgroup, watchdogCgroup };
  }

  async thaw(id: string): Promise<void> {
    const { tree, reclaimer } = this.#open();
    const { cgroup } = this.#container(id);
    await attempting("thaw", id, async () => {
      reclaimer.end(cgroup);
      thawCgroup(tree, cgroup);
    });
  }

  async reclaim(id: string): Promise<void> {
    const { tree, reclaimer } = this.#open();
    const { cgroup } = this.#container(id);
    if (isFrozen(tree, cgroup))
      await attempting("reclaim the memory of", id, () => reclaimer.reclaim(cgroup));
  }

  async rewrite(id: string, index: number, file: FileSpec): Promise<void> {
    rewriteFile(this.#existing(id).paths, index, file);
  }

  async remove(id: string): Promise<void> {
    this.#open();
    const { paths } = this.#container(id);
    if (!existsSync(paths.directory)) return;
    await this.#change("remove", id, readHangingMounts(paths) !== undefined, () => this.#tearDown(id));
    this.#exits.forget(id);
  }

  async list(): Promise<readonly ContainerStatus[]> {
    this.#open();
    return listIds(this.#directories.containers)
      .map((id) => this.#status(id))
      .filter((status) => status !== undefined);
  }

  watch(listener: (status: ContainerStatus) => void): () => void {
    this.#open();
    return this.#exits.add(listener);
  }

  async *logs(id: string, options: LogReadOptions): AsyncIterable<LogLine> {
    yield* readContainerLog(this.#existing(id).paths.log, options);
  }

  async exec(id: string, request: ExecRequest): Promise<ExecSession> {
    if (isFrozen(this.#open().tree, this.#container(id).cgroup)) throw notRunning(id);
    return this.#openSession("exec", id, (container) => this.#open().kind.exec(container, request));
  }

  async attach(id: string, { terminal, ownsInput }: AttachOptions = {}): Promise<ExecSession> {
    const ports = { clock: this.#ports.clock, status: () => this.#status(id) };
    if (this.#status(id)?.phase === "created") {
      const { paths } = this.#existing(id);
      const guardedPid = ownsInput === true ? readPid(paths.pid) : undefined;
      return attachTo(ports, { directory: paths.directory, terminal, isFromStart: true, guardedPid });
    }
    return this.#openSession("attach to", id, ({ paths }) => {
      const hasOneCaller = this.#metas.read(paths)?.hasOneCaller;
      return attachTo(ports, { directory: paths.directory, terminal, hasOneCaller });
    });
  }

  async copyOut(id: string, path: string): Promise<AsyncIterable<Uint8Array>> {
    return copyOut(this.#copyTarget(id, path, false));
  }

  async copyIn(id: string, path: string, archive: AsyncIterable<Uint8Array>): Promise<void> {
    await copyIn(this.#copyTarget(id, path, true), archive);
  }

  #copyTarget(id: string, path: string, isWriting: boolean): CopyTarget {
    const container = this.#existing(id);
    return this.#open().kind.copyTarget(container, path, { pid: this.#status(id)?.pid, isWriting });
  }

  async usage(ids?: readonly string[]): Promise<readonly ContainerUsage[]> {
    const { tree } = this.#open();
    const usages: ContainerUsage[] = [];
    const wanted = listIds(this.#directories.containers).filter((id) => ids?.includes(id) ?? true);
    for (const [index, id] of wanted.entries()) {
      if (index > 0 && index % usageBatchSize === 0) await setImmediate();
      const status = this.#status(id);
      if (status?.phase !== "running") continue;
      const usage = readUsage(tree, this.#container(id).cgroup, status.pid);
      usages.push({ id, labels: status.labels, atMs: this.#ports.clock.now(), ...usage });
    }
    return usages;
  }

  async cpuMicros(id: string): Promise<number> {
    return readCpuMicros(this.#open().tree, this.#container(id).cgroup);
  }

  async limitCounts(id: string): Promise<LimitCounts> {
    const { tree } = this.#open();
    const { cgroup } = this.#container(id);
    return { oomKills: oomKills(tree, cgroup), refusedForks: refusedForks(tree, cgroup) };
  }

  async imageVolumeDirectory(id: string, path: string): Promise<string | undefined> {
    const { paths } = this.#container(id);
    const kept = this.#metas.read(paths)?.volumes;
    if (kept === undefined) return undefined;
    const find = (target: string): string | undefined => {
      const directory = imageVolumePath(join(this.#directories.volumes, kept), target);
      return existsSync(directory) ? directory : undefined;
    };
    // The directory is named after the path to which the image's symlinks lead.
    return (
      find(path) ??
      (existsSync(paths.merged) ? find(followInside(paths.merged, path)?.path ?? path) : undefined)
    );
  }

  async releaseVolumes(id: string): Promise<void> {
    await this.#open().kind.releaseVolumes?.(this.#container(id));
  }

  async prune(): Promise<void> {
    await this.#open().kind.prune?.();
  }

  async close(): Promise<void> {
    this.#exits.close();
    this.#inotify.close();
    this.#disk.close();
    const opened = this.#opened;
    if (opened === undefined) return;
    this.#opened = undefined;
    opened.reclaimer.close();
    await opened.kind.close();
    if (listIds(this.#directories.containers).length === 0)
      removeNodeCgroup(opened.tree, this.#options.cgroupParent);
  }

  /** Returns a container's place and status, for subclasses. A missing container has no status. */
  protected inspect(id: string): MonitoredContainer & { readonly status: ContainerStatus | undefined } {
    this.#open();
    return { ...this.#container(id), status: this.#status(id) };
  }

  protected killProcesses(id: string): void {
    killCgroup(this.#open().tree, this.#container(id).cgroup);
  }

  /** Prepares the directories and inspects the host, on first use. */
  #open(): Opened {
    if (this.#opened !== undefined) return this.#opened;
    for (const directory of Object.values(this.#directories))
      mkdirSync(directory, { recursive: true, mode: 0o700 });
    const conmonPath = Bun.which(this.#options.conmonPath);
    if (conmonPath === null) throw unavailable(this.#options.conmonPath, "it is not installed");
    const tree = readCgroupTree();
    // Load every container's metadata into the cache first. `openKind` removes shared resources that no
    // container in the cache uses.
    const containers = listIds(this.#directories.containers).map((id) => this.#container(id));
    const place = { directories: this.#directories, tree, metas: this.#metas };
    const reclaimer = new MemoryReclaimer(tree, this.#options.reclaimCommand);
    this.#opened = { tree, conmonPath, kind: this.#ports.openKind(place), reclaimer };
    for (const { id } of containers) endAbandonedFreeze(this.#freezeTarget(id));
    for (const container of containers) this.#startMonitoring(container);
    return this.#opened;
  }

  /**
   * Runs a create or remove operation with limited concurrency. The container has no status and is omitted
   * from `list` until the operation is done. An operation that may hang takes no permit.
   */
  async #change(attempt: string, id: string, mayHang: boolean, work: () => Promise<void>): Promise<void> {
    this.#inTransition.add(id);
    try {
      await attempting(attempt, id, mayHang ? work : () => this.#withPermit(work));
    } finally {
      this.#inTransition.delete(id);
    }
  }

  /** A slow operation gives its permit back, and continues without it. */
  async #withPermit(work: () => Promise<void>): Promise<void> {
    let result: Promise<void> | undefined;
    await this.#permits.run(async () => {
      const ended = new AbortController();
      result = work().finally(() => ended.abort());
      await Promise.race([result, pause(this.#ports.clock, this.#options.permitMs, ended.signal)]);
    });
    return result;
  }

  /** Opens an exec or attach session with a running container. */
  async #openSession(
    attempt: string,
    id: string,
    open: (container: MonitoredContainer) => Promise<ExecSession>,
  ): Promise<ExecSession> {
    const container = this.#existing(id);
    const isRunning = (): boolean => this.#status(id)?.phase === "running";
    if (!isRunning()) throw notRunning(id);
    try {
      return await open(container);
    } catch (error) {
      if (!isRunning()) throw notRunning(id);
      throw asRuntimeError(id, attempt, error);
    }
  }

  #newContainer(spec: ContainerSpec, { conmonPath }: Opened): NewContainer {
    const { id, paths } = this.#container(spec.id);
    const cgroup = this.#cgroupOf(id);
    const logs = spec.logs ?? { fileBytes: this.#options.logBytesMax, files: 1 };
    const replaced = spec.replaces === undefined ? undefined : this.#container(spec.replaces).paths;
    const volumes = (replaced === undefined ? undefined : this.#metas.read(replaced)?.volumes) ?? id;
    return {
      id,
      paths,
      cgroup,
      spec,
      volumes: join(this.#directories.volumes, volumes),
      open: (overrides) => {
        this.#metas.add(paths, createBundle(paths, spec, cgroup, { ...overrides, logs, volumes }));
        if (replaced === undefined) return;
        const limits = { ...logs, ephemeralBytes: spec.ephemeralBytes ?? 0 };
        inheritLog(replaced.log, paths.log, limits);
        // Otherwise a power cut could leave the inherited log without the labels that say whose it is.
        void syncMeta(paths);
      },
      monitor: (runtime) => {
        // A stale exit file from an earlier container with this ID would be taken for this container's exit.
        rmSync(paths.exit, { force: true });
        return startConmon(id, paths, this.#directories, {
          ...runtime,
          conmonPath,
          logBytesMax: logs.fileBytes,
          stdin: spec.stdin === true,
          hasOneCaller: spec.hasOneCaller === true,
          terminal: runtime.terminal ?? spec.terminal === true,
        });
      },
    };
  }

  /** Starts log rotation and disk monitoring for a container, including one created by an earlier agent. */
  #startMonitoring({ id, paths }: MonitoredContainer): void {
    if (existsSync(paths.exit)) return;
    this.#logChanges.add(id, paths.directory);
    const meta = this.#metas.read(paths);
    if (meta === undefined) return;
    this.#options.logArchiver?.publish(paths);
    this.#rotation.add(id, { path: paths.log, limits: meta.logs });
    const volumes = join(this.#directories.volumes, meta.volumes ?? id);
    const others = this.#open().kind.diskDirectories?.(this.#container(id)) ?? [];
    this.#disk.add(id, {
      directories: [paths.directory, volumes, ...others],
      scratch: meta.scratch,
      bytesMax: meta.ephemeralBytes,
    });
  }

  async #killForDiskUsage(id: string, excess: Excess): Promise<void> {
    if (this.#status(id)?.phase !== "running") return;
    this.#ports.log.warn("killing a container that exceeded its disk limit", { container: id, ...excess });
    const { paths } = this.#container(id);
    try {
      writeFileSync(paths.ended, formatExcess(excess));
      if (excess.isScratch) writeFileSync(paths.scratchFull, "");
    } finally {
      // Kill the container even if the disk is too full to record why.
      await this.signal(id, SIGKILL);
    }
  }

  /** Removes a container and its resources. Idempotent. */
  async #tearDown(id: string): Promise<void> {
    const container = this.#container(id);
    const { paths } = container;
    if (!existsSync(paths.directory)) return;
    const { kind, tree, reclaimer } = this.#open();
    await kind.stop?.(container);
    reclaimer.end(container.cgroup);
    this.#logChanges.remove(paths.directory);
    this.#rotation.remove(id);
    this.#disk.remove(id);
    const { logArchiver } = this.#options;
    await tearDown(container, {
      clock: this.#ports.clock,
      tree,
      release: () => kind.release(container),
      keepLog: () => logArchiver?.keep(id, paths),
    });
    void logArchiver?.trim();
    endAbandonedFreeze(this.#freezeTarget(id));
    this.#metas.forget(paths);
    await removeUnusedVolumes(this.#directories, this.#metas);
  }

  #status(id: string): ContainerStatus | undefined {
    if (this.#inTransition.has(id) || !isContainerId(id)) return undefined;
    const { tree, kind } = this.#open();
    const paths = bundlePaths(this.#directories, id);
    const status = this.#statuses.read(id, paths, tree, this.#cgroupOf(id));
    if (status?.phase !== "exited") return status;
    const explained = kind.explainExit?.(paths, status) ?? status;
    return status.message !== undefined && existsSync(paths.scratchFull)
      ? { ...explained, isScratchFull: true }
      : explained;
  }

  #cgroupOf(id: string): string {
    return `${this.#options.cgroupParent}/${id}`;
  }

  #container(id: string): MonitoredContainer {
    if (!isContainerId(id)) throw failed(id, "find", "invalid container ID");
    const paths = bundlePaths(this.#directories, id);
    return { id, paths, cgroup: this.#metas.read(paths)?.cgroup || this.#cgroupOf(id) };
  }

  #existing(id: string): MonitoredContainer {
    const container = this.#container(id);
    if (existsSync(container.paths.directory)) return container;
    throw new RuntimeError(`there is no container ${id}`, { code: "no-such-container", id });
  }
}
