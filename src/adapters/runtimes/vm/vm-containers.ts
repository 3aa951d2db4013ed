/** The `ContainerKind` that runs each container in a QEMU virtual machine. */
import { existsSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { causeText } from "../../../model/causes/cause.ts";
import { readIfExists } from "../../../linux/files.ts";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { ContainerSpec, ContainerStatus } from "../../../ports/container-runtime.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { CopyTarget } from "../copy/copy-process.ts";
import { ImageCache } from "../image-cache.ts";
import { bundlePaths, listIds, type BundlePaths } from "../monitored/bundle/layout.ts";
import { createCgroup } from "../monitored/cgroups/create-cgroup.ts";
import type { ConmonResult } from "../monitored/conmon.ts";
import type {
  ContainerKind,
  HostState,
  MonitoredContainer,
  NewContainer,
} from "../monitored/container-kind.ts";
import type { MonitoredContainersOptions } from "../monitored/options.ts";
import { sendSignal, SIGKILL } from "../../../linux/processes.ts";
import { badCommand, badSpec, failed, unavailable } from "../monitored/runtime-failure.ts";
import { Bundles } from "../oci/bundles.ts";
import { copyLocation } from "../oci/copy-location.ts";
import { mountProblem } from "../oci/mounts/validation.ts";
import { planBoot, type PlanContext } from "./guest/boot-plan.ts";
import { Guest } from "./guest/guest.ts";
import { signalScript } from "./guest/program-lines.ts";
import { QemuLauncher } from "./host/qemu-launcher.ts";
import { crashExitCode } from "./host/sandbox-config.ts";
import { writableMountProblem } from "./host/virtiofsd-program.ts";
import { vmPaths } from "./host/vm-paths.ts";
import { missingForUnikernel, missingForVm } from "./requirements.ts";
import { badPath } from "./sessions/guest-copy.ts";
import { WarmStarts } from "./snapshots/warm-starts.ts";
import { unikernelLaunch } from "./unikernel/unikernel-launch.ts";

export interface VmRuntimePorts {
  readonly clock: Clock;
  readonly log: Logger;
}

export interface VmRuntimeOptions extends MonitoredContainersOptions {
  /** The directory that `muster vm prepare` fills. */
  readonly guestDirectory: string;
  /** Command line that starts the copy process. The request is appended to it. */
  readonly copyCommand: readonly string[];
  /** Command line that starts `internal-bundle`. */
  readonly bundleCommand: readonly string[];
}

/** A compromised QEMU could make the file with the exit code sparse and huge. */
const codeBytesMax = 64;

export class VmContainers implements ContainerKind {
  readonly warmStarts: WarmStarts;
  readonly #place: HostState;
  readonly #clock: Clock;
  readonly #options: VmRuntimeOptions;
  readonly #context: PlanContext;
  readonly #launcher: QemuLauncher;
  readonly #guests = new Map<string, Guest>();

  constructor(place: HostState, { clock, log }: VmRuntimePorts, options: VmRuntimeOptions) {
    const { directories } = place;
    const bundles = new Bundles(place, log, options);
    this.#place = place;
    this.#clock = clock;
    this.#options = options;
    this.#launcher = new QemuLauncher(place, bundles.machine, log);
    this.#context = {
      bundles,
      images: new ImageCache(join(options.root, "images")),
      guestDirectory: options.guestDirectory,
      pidsMax: options.pidsMax,
    };
    this.warmStarts = new WarmStarts(
      { clock, log, directories, mounts: this.#context.bundles.machine.mounts },
      join(options.root, "snapshots"),
    );
    this.warmStarts.recover();
    // An earlier agent died during these boots. Without a pid file, a container counts as partly created.
    for (const id of listIds(directories.containers)) {
      const paths = bundlePaths(directories, id);
      if (existsSync(vmPaths(paths).booting)) rmSync(paths.pid, { force: true });
    }
  }

  async make(container: NewContainer): Promise<ConmonResult> {
    const { spec, paths, cgroup } = container;
    const { tree } = this.#place;
    this.#check(spec);
    const links = await this.#launcher.open(container);
    if (spec.vm !== undefined)
      return this.#launcher.create(
        container,
        await unikernelLaunch(container, spec.vm, links, this.#context),
      );
    writeFileSync(vmPaths(paths).booting, "");
    const plan = await planBoot(container, links, this.#context);
    const unsafe = writableMountProblem(this.#options.guestDirectory);
    if (unsafe !== undefined && plan.config.shares.some(({ isReadOnly }) => !isReadOnly))
      throw unavailable("a VM", unsafe);
    const pid = await this.warmStarts.launch(container, plan, {
      clock: this.#clock,
      tree,
      mounts: this.#context.bundles.machine.mounts,
      bundleCommand: this.#options.bundleCommand,
      guestDirectory: this.#options.guestDirectory,
      launcher: this.#launcher,
      control: this.#guest(container).control,
    });
    createCgroup(tree, cgroup, { cpuMillis: spec.cpuMillis, memoryBytes: 0, pids: 0 });
    rmSync(vmPaths(paths).booting);
    return { ok: true, pid };
  }

  async begin(container: MonitoredContainer): Promise<void> {
    if (existsSync(vmPaths(container.paths).booting))
      throw failed(container.id, "start", "the VM's boot was interrupted");
    const guest = this.guestOf(container);
    if (guest === undefined) await this.#launcher.start(container);
    else if (!(await this.warmStarts.startClone(container, guest.control))) await guest.start();
  }

  async signal(container: MonitoredContainer, pid: number, signal: number): Promise<void> {
    const guest = existsSync(container.paths.started) ? this.guestOf(container) : undefined;
    if (signal === SIGKILL || guest === undefined) sendSignal(pid, SIGKILL);
    else guest.notify(signalScript(signal));
  }

  exec(container: MonitoredContainer, request: ExecRequest): Promise<ExecSession> {
    return this.#guest(container).exec(request);
  }

  /** Returns the target for a guest that is not running. Only its mounts are accessible from the host. */
  copyTarget(
    { id, paths }: MonitoredContainer,
    path: string,
    { isWriting }: { readonly isWriting: boolean },
  ): CopyTarget {
    const config = readIfExists(vmPaths(paths).guestConfig) ?? '{"mounts":[]}';
    const place = copyLocation({ paths, config, path, isWriting, isSandboxed: false });
    if (!place.ok) throw badPath({ id, path }, place.detail);
    if (place.root === paths.merged)
      throw badPath({ id, path }, "the VM is not running, so only files in its volumes can be copied");
    return {
      command: this.#options.copyCommand,
      id,
      root: place.root,
      path: place.path,
      name: basename(path),
      ownerBase: 0,
    };
  }

  explainExit(paths: BundlePaths, status: ContainerStatus): ContainerStatus {
    const { code } = vmPaths(paths);
    if ((statSync(code, { throwIfNoEntry: false })?.size ?? 0) > codeBytesMax) return status;
    const reported = readIfExists(code);
    if (/^137 [1-9]/.test(reported ?? "")) return { ...status, oomKilled: true };
    if (status.exitCode !== crashExitCode || reported !== "") return status;
    return { message: causeText("vm-stopped"), ...status };
  }

  /** Returns the handle on the container's Linux guest, if it has one. */
  guestOf(container: MonitoredContainer): Guest | undefined {
    return existsSync(vmPaths(container.paths).guestConfig) ? this.#guest(container) : undefined;
  }

  releaseVolumes(container: MonitoredContainer): Promise<void> {
    return this.#context.bundles.releaseVolumes(container);
  }

  async release(container: MonitoredContainer): Promise<void> {
    const { id, paths } = container;
    const { bundles } = this.#context;
    this.#guests.get(id)?.close();
    this.#guests.delete(id);
    await this.#launcher.release(container);
    await this.warmStarts.release(container);
    bundles.machine.mounts.unmount(vmPaths(paths).image);
    await bundles.release(container);
  }

  prune(): Promise<void> {
    return this.#context.images.prune();
  }

  async close(): Promise<void> {
    for (const guest of this.#guests.values()) guest.close();
    await this.#context.bundles.close();
  }

  #guest(container: MonitoredContainer): Guest {
    const guest = this.#guests.get(container.id) ?? new Guest(container, this.#place.tree, this.#clock);
    this.#guests.set(container.id, guest);
    return guest;
  }

  #check(spec: ContainerSpec): void {
    const { id } = spec;
    const [missing] =
      spec.vm === undefined ? missingForVm(this.#options.guestDirectory) : missingForUnikernel();
    if (missing !== undefined) throw unavailable("a VM", `this machine lacks ${missing.what}`);
    if (spec.layers.length === 0)
      throw failed(id, "create", "the image has no layers, and so no root filesystem");
    if (spec.args.length === 0 && spec.vm === undefined)
      throw badCommand(id, "neither the spec nor the image specifies a command");
    if (spec.machineNamespaces !== undefined || spec.devices !== undefined || spec.userNamespace === true)
      throw badSpec(id, "a VM cannot use the machine's namespaces or devices, or a user namespace");
    const problem = mountProblem(spec);
    if (problem !== undefined) throw badSpec(id, problem);
  }
}
