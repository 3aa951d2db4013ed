/** What each kind of container does in its own way. All else is the same for everything that a conmon watches. */
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import type { CopyTarget } from "../copy/copy-process.ts";
import type { BundleMetas } from "./bundle-metas.ts";
import type { BundleMeta, BundlePaths, RuntimeDirectories } from "./bundle.ts";
import type { CgroupTree } from "./cgroups/cgroups.ts";
import type { ConmonAnswer, ConmonOptions, WaitingConmon } from "./conmon.ts";

export interface MonitoredContainer {
  readonly id: string;
  readonly paths: BundlePaths;
  /** Below the root of each hierarchy of control groups. */
  readonly cgroup: string;
}

/** One that is being made. Nothing of it is on disk before `open`. */
export interface NewContainer extends MonitoredContainer {
  readonly spec: ContainerSpec;
  /** Where it has what is kept when another one takes its place. */
  readonly volumes: string;
  /** Makes its directory, with what a later agent has to know of it, and its log. */
  open(made?: Partial<Pick<BundleMeta, "runtime" | "idBase">>): void;
  /** Starts its conmon. It waits in front of its work, so that the directory can be filled meanwhile. */
  monitor(runtime: Pick<ConmonOptions, "runtimePath" | "runtimeArgs" | "runtimeEnvironment">): WaitingConmon;
}

/** An error that is no RuntimeError is told as the failure of what was attempted. */
export interface ContainerKind {
  /** Up to where its program would begin. What is half made when this throws is torn down. */
  make(container: NewContainer): Promise<ConmonAnswer>;
  /** Lets the program begin. `pid` is undefined while no process is in the container's control group. */
  begin(container: MonitoredContainer, pid: number | undefined): Promise<void>;
  /** `pid` is alive and the container's. */
  signal(container: MonitoredContainer, pid: number, signal: number): Promise<void>;
  /** In a container that runs. */
  exec(container: MonitoredContainer, request: ExecRequest): Promise<ExecSession>;
  /** `pid` is undefined when the container does not run. */
  copyTarget(
    container: MonitoredContainer,
    path: string,
    options: { readonly pid: number | undefined; readonly isWriting: boolean },
  ): CopyTarget;
  /** Takes away what it has outside its own directory. No process of it is left; all of it may be gone already. */
  release(container: MonitoredContainer): Promise<void>;
  /** Containers go on. */
  close(): Promise<void>;
}

/** What all kinds find on the machine. */
export interface MonitoredPlace {
  readonly directories: RuntimeDirectories;
  readonly tree: CgroupTree;
  /** Of all containers that are there. */
  readonly metas: BundleMetas;
}
