/**
 * The interface for behavior that differs between container kinds (OCI and plain process).
 * `MonitoredContainers` implements the rest.
 */
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import type { ContainerSpec, ContainerStatus } from "../../../ports/container-runtime.ts";
import type { CopyTarget } from "../copy/copy-process.ts";
import type { BundleMetas } from "./bundle/metadata-cache.ts";
import type { BundleMeta, BundlePaths, RuntimeDirectories } from "./bundle/layout.ts";
import type { CgroupTree } from "./cgroups/cgroups.ts";
import type { ConmonResult, ConmonOptions, WaitingConmon } from "./conmon.ts";

export interface MonitoredContainer {
  readonly id: string;
  readonly paths: BundlePaths;
  /** The cgroup path, relative to the root of each hierarchy. */
  readonly cgroup: string;
}

/** A container being created. Nothing is on disk until `open` is called. */
export interface NewContainer extends MonitoredContainer {
  readonly spec: ContainerSpec;
  /** See `ContainerRuntime.create`. */
  readonly signal?: AbortSignal | undefined;
  /** Directory of the image volumes, which a replacement container inherits. */
  readonly volumes: string;
  /** Creates the bundle directory, with its metadata and log. */
  open(overrides?: Partial<Pick<BundleMeta, "runtime" | "idBase">>): void;
  /** Starts the container's conmon, which waits while the bundle is prepared. */
  monitor(
    runtime: Pick<
      ConmonOptions,
      "runtimePath" | "runtimeArgs" | "runtimeEnvironment" | "terminal" | "pidFile"
    >,
  ): WaitingConmon;
}

/**
 * The operations that each container kind implements. The caller wraps any error other than RuntimeError in a
 * RuntimeError that names the operation.
 */
export interface ContainerKind {
  /**
   * Creates the container without starting its program. If this throws, the partial container is torn down.
   */
  make(container: NewContainer): Promise<ConmonResult>;
  /** Starts the program. `pid` is undefined while the container's cgroup has no process. */
  begin(container: MonitoredContainer, pid: number | undefined): Promise<void>;
  /** Sends a signal. The caller has checked that `pid` is alive and belongs to the container. */
  signal(container: MonitoredContainer, pid: number, signal: number): Promise<void>;
  /** Executes a command in a running container. */
  exec(container: MonitoredContainer, request: ExecRequest): Promise<ExecSession>;
  /** Returns the target for a copy. `pid` is undefined if the container is not running. */
  copyTarget(
    container: MonitoredContainer,
    path: string,
    options: { readonly pid: number | undefined; readonly isWriting: boolean },
  ): CopyTarget;
  /** Ends processes outside the container's cgroup. Called first in a removal; must be idempotent. */
  stop?(container: MonitoredContainer): Promise<void>;
  /** Returns the directories outside the bundle that count towards the container's disk limit. */
  diskDirectories?(container: MonitoredContainer): readonly string[];
  /**
   * Releases resources outside the bundle directory. Called after all processes have exited; must be
   * idempotent.
   */
  release(container: MonitoredContainer): Promise<void>;
  /** Returns the status of an exited container, with details that conmon cannot know. */
  explainExit?(paths: BundlePaths, status: ContainerStatus): ContainerStatus;
  /** See `ContainerRuntime.releaseVolumes`. */
  releaseVolumes?(container: MonitoredContainer): Promise<void>;
  /** See `ContainerRuntime.prune`. */
  prune?(): Promise<void>;
  /** Closes this object and leaves the containers running. */
  close(): Promise<void>;
}

/** Host state shared by all container kinds. */
export interface HostState {
  readonly directories: RuntimeDirectories;
  readonly tree: CgroupTree;
  /** Metadata of all existing containers. */
  readonly metas: BundleMetas;
}
