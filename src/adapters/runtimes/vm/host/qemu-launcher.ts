/**
 * The launch of QEMU under conmon, in a container of the node's OCI runtime. That container has the replica's
 * cgroup, network namespace, log and terminal. The order of calls is `open`, `create`, `start`, `release`.
 */
import { mkdirSync, writeFileSync } from "node:fs";
import type { Logger } from "../../../../ports/logger.ts";
import { readPid } from "../../monitored/bundle/layout.ts";
import type { ConmonResult } from "../../monitored/conmon.ts";
import type { HostState, MonitoredContainer, NewContainer } from "../../monitored/container-kind.ts";
import { describeFailure } from "../../monitored/runtime-failure.ts";
import { configText } from "../../oci/config/serialize.ts";
import type { Machine } from "../../oci/machine.ts";
import { ociRuntimeDefaults } from "../../oci/oci-runtime.ts";
import { RuntimeCommands } from "../../oci/runtime-commands.ts";
import { qemuUid, sandboxConfig, type QemuLaunch } from "./sandbox-config.ts";
import { connectTaps, type GuestLink } from "./tap.ts";
import { vmPaths } from "./vm-paths.ts";

export class QemuLauncher {
  readonly #machine: Machine;
  readonly #commands: RuntimeCommands;

  constructor({ metas, directories, tree }: HostState, machine: Machine, log: Logger) {
    this.#machine = machine;
    this.#commands = new RuntimeCommands(
      { machine, metas, tree, log },
      { stateDirectory: directories.runtime, defaultRuntimes: ociRuntimeDefaults.runtimePaths },
    );
  }

  /** Creates the bundle directory and the taps. QEMU cannot create files in its working directory. */
  open({ spec, paths, open }: NewContainer): Promise<readonly GuestLink[]> {
    open({ runtime: this.#commands.program(undefined).name });
    const { run, sandboxRoot } = vmPaths(paths);
    for (const directory of [run, sandboxRoot]) mkdirSync(directory, { mode: 0o755 });
    this.#machine.mounts.tmpfs(run, `size=64k,nr_inodes=128,mode=0750,gid=${qemuUid(paths)}`);
    return connectTaps(spec.networkNamespace, qemuUid(paths));
  }

  /** Creates the sandbox. QEMU does not run until `start`. */
  create(container: NewContainer, launch: QemuLaunch): Promise<ConmonResult> {
    const { paths } = container;
    writeFileSync(paths.config, configText(sandboxConfig(container, launch, this.#machine)), { mode: 0o600 });
    if (launch.machine.acceleration === "kvm") writeFileSync(vmPaths(paths).kvm, "");
    const program = this.#commands.programOf(paths);
    const [runtimePath, ...runtimeArgs] = this.#commands.argv(program);
    return container.monitor({ runtimePath, runtimeArgs, runtimeEnvironment: program.environment }).create();
  }

  async start({ id, paths }: MonitoredContainer): Promise<void> {
    const { exitCode, stderr } = await this.#commands.start(id, paths, readPid(paths.pid));
    if (exitCode !== 0 && !/already running|already been started/.test(stderr))
      throw describeFailure(id, "start", stderr);
  }

  async release(container: MonitoredContainer): Promise<void> {
    await this.#commands.deleteState(container);
    this.#machine.mounts.unmount(vmPaths(container.paths).run);
  }
}
