/**
 * The `ContainerKind` for WebAssembly: an OCI container whose program is Muster's runner (runner/).
 * Only the runner reads the module, with the container's user and limits.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { constants } from "node:os";
import { join } from "node:path";
import type { ExecRequest, ExecSession } from "../../../model/container/exec.ts";
import { signalNumberOf } from "../../../model/container/signal.ts";
import { isWithin } from "../../../model/container/tree-path.ts";
import type { ContainerSpec } from "../../../ports/container-runtime.ts";
import { followInside } from "../monitored/bundle/resolve-in-root.ts";
import type { ConmonResult } from "../monitored/conmon.ts";
import type { HostState, MonitoredContainer, NewContainer } from "../monitored/container-kind.ts";
import { MonitoredContainers } from "../monitored/monitored-containers.ts";
import { badCommand, badSpec } from "../monitored/runtime-failure.ts";
import { OciContainers, type OciRuntimeOptions, type OciRuntimePorts } from "../oci/oci-runtime.ts";
import { runnerDirectory, RunnerFiles } from "./runner-files.ts";
import { candidatePaths, withPrefix, type RunnerSettings } from "./runner/launch.ts";

export interface WasmRuntimeOptions extends OciRuntimeOptions {
  /** The command line that starts Muster. */
  readonly selfCommand: readonly string[];
}

/** The runner's command line, in the bundle. A container keeps its runner when the agent is upgraded. */
const commandFile = "runner.json";

export function wasmRuntime(ports: OciRuntimePorts, options: WasmRuntimeOptions): MonitoredContainers {
  const openKind = (place: HostState) => new WasmContainers(place, ports, options);
  return new MonitoredContainers({ ...ports, openKind }, options);
}

class WasmContainers extends OciContainers {
  readonly #files: RunnerFiles;

  constructor(place: HostState, ports: OciRuntimePorts, options: WasmRuntimeOptions) {
    super(place, ports, options);
    this.#files = new RunnerFiles(options.root, options.selfCommand);
  }

  override async make(container: NewContainer): Promise<ConmonResult> {
    const { id, paths } = container;
    const { runtime: _runtime, ...spec } = container.spec;
    if (spec.args.length === 0)
      throw badCommand(id, "the image has no command: set command to the path of a .wasm file");
    const reserved = mountTargets(spec).find((target) => isWithin(target, runnerDirectory));
    if (reserved !== undefined)
      throw badSpec(id, `cannot mount ${reserved}: the runtime wasm reserves ${runnerDirectory}`);
    const runner = await this.#files.get();
    const command = [...runner.command, "run", JSON.stringify(settingsOf(spec, runner.command))];
    const result = await super.make({
      ...container,
      spec: {
        ...spec,
        args: [...command, ...spec.args],
        env: [...runner.env, ...withPrefix(spec.env)],
        mounts: [...runner.mounts, ...(spec.mounts ?? [])],
      },
      open: (overrides) => {
        container.open(overrides);
        writeFileSync(join(paths.directory, commandFile), JSON.stringify(command));
      },
    });
    if (result.ok && isProgramMissing(spec, paths.merged))
      throw badCommand(id, `${spec.args[0]}: no such file in the image; the command must name a .wasm file`);
    return result;
  }

  override exec(container: MonitoredContainer, request: ExecRequest): Promise<ExecSession> {
    const command: string[] = JSON.parse(readFileSync(join(container.paths.directory, commandFile), "utf8"));
    return super.exec(container, {
      ...request,
      args: [...command, ...request.args],
      env: withPrefix(request.env),
    });
  }
}

function settingsOf({ wasm, memoryBytes }: ContainerSpec, command: readonly string[]): RunnerSettings {
  const { ports = [], stopSignal: name = "SIGTERM" } = wasm ?? {};
  const stopSignal = signalNumberOf(name) ?? (Number(name) || constants.signals.SIGTERM);
  return { command, ports, stopSignal, memoryBytes };
}

function mountTargets({ mounts = [], files = [] }: ContainerSpec): readonly string[] {
  return [...mounts.map(({ target }) => target), ...files.map(({ path }) => path)];
}

/** Returns false if the program may be in a mount, which only the runner can see. */
function isProgramMissing(spec: ContainerSpec, root: string): boolean {
  const searchPath = spec.env.find((line) => line.startsWith("PATH="))?.slice("PATH=".length);
  const targets = mountTargets(spec);
  return candidatePaths(spec.args[0] ?? "", spec.workingDirectory, searchPath).every((path) => {
    let missing = path;
    const found = followInside(root, path, (hostPath) => (missing = hostPath.slice(root.length)));
    return (
      found === undefined && !targets.some((target) => isWithin(path, target) || isWithin(missing, target))
    );
  });
}
