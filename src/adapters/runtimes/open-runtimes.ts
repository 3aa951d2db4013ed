/** The configuration of a node's runtime adapters. Each has its own directory in the data directory. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { AdapterName } from "../../model/runtimes/runtime-table.ts";
import type { Clock } from "../../ports/clock.ts";
import type { ContainerRuntime } from "../../ports/container-runtime.ts";
import type { Logger } from "../../ports/logger.ts";
import type { DaemonOptions } from "./daemon/daemon.ts";
import type { LogArchiver } from "./monitored/options.ts";
import { ociRuntime, ociRuntimeDefaults } from "./oci/oci-runtime.ts";
import { processRuntime, processRuntimeDefaults } from "./process/process-runtime.ts";
import { RuntimeRouter } from "./runtime-router.ts";
import type { RuntimePaths } from "../../model/runtimes/requirement.ts";

export interface RuntimesOptions extends RuntimePaths {
  readonly dataDirectory: string;
  /** The command line that starts this program. */
  readonly selfCommand: readonly string[];
  readonly cgroupParent: string;
  readonly logArchiver: LogArchiver;
}

export function openRuntimes(
  ports: { readonly clock: Clock; readonly log: Logger },
  options: RuntimesOptions,
): RuntimeRouter {
  const { dataDirectory, selfCommand, cgroupParent, logArchiver } = options;
  const shared = {
    cgroupParent,
    logArchiver,
    reclaimCommand: [...selfCommand, "internal-reclaim"],
    copyCommand: [...selfCommand, "internal-copy"],
    bundleCommand: [...selfCommand, "internal-bundle"],
    launchCommand: [...selfCommand, "internal-launch"],
  };
  const daemonOptions = async (root: string, socket: string): Promise<DaemonOptions> => {
    const { daemonDefaults } = await import("./daemon/daemon.ts");
    return { ...daemonDefaults, ...shared, root, socket };
  };
  const loaders: readonly (readonly [AdapterName, (root: string) => Promise<ContainerRuntime>])[] = [
    [
      "containerd",
      async (root) => {
        const { ContainerdRuntime } = await import("./containerd/containerd-runtime.ts");
        return new ContainerdRuntime(ports, await daemonOptions(root, options.containerdSocket));
      },
    ],
    [
      "docker",
      async (root) => {
        const { DockerRuntime } = await import("./docker/docker-runtime.ts");
        return new DockerRuntime(ports, await daemonOptions(root, options.dockerSocket));
      },
    ],
    [
      "vm",
      async (root) => {
        const { VmRuntime, vmRuntimeDefaults } = await import("./vm/vm-runtime.ts");
        return new VmRuntime(ports, { ...vmRuntimeDefaults, ...shared, root, guestDirectory: options.vmDir });
      },
    ],
    [
      "wasm",
      async (root) =>
        (await import("./wasm/wasm-runtime.ts")).wasmRuntime(ports, {
          ...ociRuntimeDefaults,
          ...shared,
          root,
          selfCommand,
        }),
    ],
  ];
  return new RuntimeRouter({
    oci: ociRuntime(ports, { ...ociRuntimeDefaults, ...shared, root: join(dataDirectory, "containers") }),
    process: processRuntime(ports, {
      ...processRuntimeDefaults,
      ...shared,
      root: join(dataDirectory, "processes"),
    }),
    optional: loaders.map(([name, load]) => {
      // DATA/docker could be Docker's own data root, whose containers and volumes would look like orphans.
      const root = join(dataDirectory, "runtimes", name);
      return { name, wasUsed: existsSync(root), load: () => load(root) };
    }),
  });
}
