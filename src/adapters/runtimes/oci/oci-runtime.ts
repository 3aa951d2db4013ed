/** The `ContainerKind` that runs images with an OCI runtime such as runc or crun. */
import { basename } from "node:path";
import { readIfExists } from "../../../linux/files.ts";
import { KeyedLock } from "../../../linux/keyed-lock.ts";
import { helpsField } from "../../../model/problems/advice.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import type { Clock } from "../../../ports/clock.ts";
import { RuntimeError } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { CopyTarget } from "../copy/copy-process.ts";
import { isContainerId } from "../monitored/bundle/layout.ts";
import { thawCgroup } from "../monitored/cgroups/freezer.ts";
import type { ConmonResult } from "../monitored/conmon.ts";
import type {
  ContainerKind,
  MonitoredContainer,
  HostState,
  NewContainer,
} from "../monitored/container-kind.ts";
import { MonitoredContainers } from "../monitored/monitored-containers.ts";
import { monitoredContainersDefaults, type MonitoredContainersOptions } from "../monitored/options.ts";
import { isProcessOf, sendSignal, SIGKILL } from "../monitored/processes.ts";
import { badCommand, badSpec, describeFailure, failed } from "../monitored/runtime-failure.ts";
import { AppArmor } from "./security/apparmor.ts";
import { copyLocation } from "./copy-location.ts";
import { execInContainer } from "./exec.ts";
import { openMachine, type Machine } from "./machine.ts";
import { fillBundle, openBundle } from "./make-bundle.ts";
import { RuntimeCommands } from "./runtime-commands.ts";
import { Sandboxes } from "./sandbox.ts";
import { removeStaged, stagingDirectory } from "./mounts/staging.ts";

export interface OciRuntimePorts {
  readonly clock: Clock;
  readonly log: Logger;
}

/** `root` must be on a filesystem that can hold an overlayfs upper directory. */
export interface OciRuntimeOptions extends MonitoredContainersOptions {
  /** Names or paths of OCI runtimes. The first that is installed is the default. */
  readonly runtimePaths: readonly string[];
  /** Command line that starts the copy process. The request is appended to it. */
  readonly copyCommand: readonly string[];
}

export const ociRuntimeDefaults = {
  ...monitoredContainersDefaults,
  // RHEL 10 and later ship only crun.
  runtimePaths: ["runc", "crun"],
  copyCommand: [],
} as const;

export function ociRuntime(ports: OciRuntimePorts, options: OciRuntimeOptions): MonitoredContainers {
  const openKind = (place: HostState) => new OciContainers(place, ports, options);
  return new MonitoredContainers({ ...ports, openKind }, options);
}

class OciContainers implements ContainerKind {
  readonly #place: HostState;
  readonly #options: OciRuntimeOptions;
  readonly #machine: Machine;
  readonly #commands: RuntimeCommands;
  readonly #sandboxes: Sandboxes;
  readonly #fills = new KeyedLock();
  readonly #appArmor: AppArmor;

  constructor(place: HostState, { log }: OciRuntimePorts, options: OciRuntimeOptions) {
    const { directories, metas, tree } = place;
    this.#place = place;
    this.#options = options;
    this.#machine = openMachine(tree);
    this.#appArmor = new AppArmor({ log });
    this.#commands = new RuntimeCommands(
      { machine: this.#machine, metas, log },
      { stateDirectory: directories.runtime, defaultRuntimes: options.runtimePaths },
    );
    // Report a missing default runtime now, instead of at the first create.
    this.#machine.mustHave(...options.runtimePaths);
    const ports = { mounts: this.#machine.mounts, metas };
    this.#sandboxes = new Sandboxes(ports, { directory: directories.sandboxes });
    this.#sandboxes.sweep().catch((error: unknown) => {
      log.warn("cannot remove the IPC namespaces and /dev/shm mounts of deleted containers", {
        error: String(error),
      });
    });
  }

  async make(container: NewContainer): Promise<ConmonResult> {
    const { id, spec } = container;
    if (spec.layers.length === 0)
      throw failed(id, "create", "the image has no layers, and so no root filesystem");
    if (spec.args.length === 0) throw badCommand(id, "neither the spec nor the image specifies a command");
    if (spec.sandbox !== undefined && !isContainerId(spec.sandbox))
      throw badSpec(id, `${JSON.stringify(spec.sandbox)} is not a valid sandbox name`);
    const program = this.#commands.programFor(spec);
    const { metas } = this.#place;
    const ports = {
      machine: this.#machine,
      sandboxes: this.#sandboxes,
      metas,
      fills: this.#fills,
      appArmor: this.#appArmor,
    };
    const bundle = openBundle(container, ports, program);
    const [runtimePath, ...runtimeArgs] = this.#commands.argv(program);
    const monitor = container.monitor({ runtimePath, runtimeArgs, runtimeEnvironment: program.environment });
    try {
      await fillBundle(container, ports, { ...bundle, program, pidsMax: this.#options.pidsMax });
    } catch (error) {
      monitor.abandon();
      throw error;
    }
    const creating = monitor.create();
    this.#commands.prepareStart(id, program);
    return creating;
  }

  async begin({ id, paths }: MonitoredContainer, pid: number | undefined): Promise<void> {
    const { exitCode, stderr } = await this.#commands.start(id, paths, pid);
    // An "already started" error means that an earlier agent started the container but did not write the
    // `started` file. Treat that error as success.
    const isBegun = /already running|already been started/.test(stderr);
    if (exitCode !== 0 && !isBegun) throw describeFailure(id, "start", stderr);
  }

  async signal(container: MonitoredContainer, pid: number, signal: number): Promise<void> {
    const { id, paths } = container;
    const program = this.#commands.programOf(paths);
    if (program.hasVisibleProcess) return sendSignal(pid, signal);
    // The runtime passes the signal to the container's own kernel, which cannot respond while frozen.
    thawCgroup(this.#place.tree, container.cgroup);
    const { exitCode, stderr } = await this.#commands.run(program, ["kill", id, String(signal)]);
    if (exitCode !== 0 && isProcessOf(pid, container)) throw describeFailure(id, "signal", stderr);
  }

  exec({ id, paths }: MonitoredContainer, request: ExecRequest): Promise<ExecSession> {
    const program = this.#commands.programOf(paths);
    const killInside = (pid: number): readonly [string, ...string[]] => [
      ...this.#commands.argv(program),
      "kill",
      "--pid",
      `${pid}`,
      id,
      `${SIGKILL}`,
    ];
    return execInContainer(id, paths, request, {
      command: this.#commands.argv(program),
      ...(program.hasVisibleProcess ? {} : { killInside }),
    });
  }

  copyTarget(
    { id, paths }: MonitoredContainer,
    path: string,
    { pid, isWriting }: { readonly pid: number | undefined; readonly isWriting: boolean },
  ): CopyTarget {
    const target = {
      command: this.#options.copyCommand,
      id,
      path,
      name: basename(path),
      ownerBase: this.#place.metas.read(paths)?.idBase ?? 0,
    };
    // /proc/PID/root of a running container includes its mounts.
    if (pid !== undefined && this.#commands.programOf(paths).hasVisibleProcess)
      return { ...target, root: `/proc/${pid}/root` };
    const config = readIfExists(paths.config) ?? '{"mounts":[]}';
    const isSandboxed = pid !== undefined;
    const place = copyLocation({ merged: paths.merged, config, path, isWriting, isSandboxed });
    if (place.ok) return { ...target, root: place.root, path: place.path };
    const { detail, helps } = place;
    throw new RuntimeError(`cannot copy ${path} in container ${id}: ${detail}`, {
      code: "bad-path",
      id,
      path,
      detail,
      ...helpsField(helps),
    });
  }

  async release({ id, paths }: MonitoredContainer): Promise<void> {
    const { metas } = this.#place;
    const { mounts } = this.#machine;
    await this.#commands.deleteState(id, paths);
    removeStaged(mounts, stagingDirectory(paths.directory));
    mounts.unmount(paths.merged);
    mounts.unmount(paths.secrets);
    const sandbox = metas.read(paths)?.sandbox;
    if (sandbox === undefined) return;
    // Drop this container's cached metadata first. Otherwise two concurrent removals could each see that the
    // other container still uses the sandbox, and neither would remove the sandbox.
    metas.forget(paths);
    await this.#sandboxes.release(sandbox);
  }

  async close(): Promise<void> {
    await this.#sandboxes.sweep();
    this.#machine.mounts.close();
  }
}
