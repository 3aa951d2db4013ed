/** Detects the host's features once: OCI runtimes, cgroups, limits and capabilities. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import type { CgroupFeature } from "../../../model/usage/cgroup-features.ts";
import type { RuntimeError } from "../../../ports/container-runtime.ts";
import { ownCapabilities } from "../monitored/process-config/capabilities.ts";
import { hasSwapLimit, missingCgroupFeatures, type CgroupTree } from "../monitored/cgroups/cgroups.ts";
import { openFiles } from "../monitored/process-config/open-files.ts";
import { unavailable } from "../monitored/runtime-failure.ts";
import { KernelMounts } from "./mounts/kernel-mounts.ts";
import { locateRuntime, runtimeProgram, type RuntimeProgram } from "./runtime-program.ts";

/** The host's detected features, and the interface for mounting. */
export interface Machine {
  readonly mounts: KernelMounts;
  /** Whether the kernel supports recursive read-only mounts (Linux 5.12). */
  readonly hasRecursiveReadOnly: boolean;
  readonly hasSwapLimit: boolean;
  readonly missingCgroupFeatures: readonly CgroupFeature[];
  /** The hard limit on open files for containers. */
  readonly filesMax: number;
  /** The CPUs' thermal_throttle directories, which are a side channel like /proc/interrupts. */
  readonly thermalCounters: readonly string[];
  /**
   * The agent's oom_score_adj, from -1000 to 1000. Containers cannot get a lower value without
   * CAP_SYS_RESOURCE.
   */
  readonly oomScoreAdj: number;
  /** The agent's capabilities. A container cannot get any others. */
  readonly capabilities: ReadonlySet<string>;
  /** Throws RuntimeError unless one of these OCI runtimes (names or absolute paths) is installed. */
  mustHave(...names: readonly string[]): void;
  /**
   * Returns the first of these runtimes that is installed, spawning it once to identify it. Throws
   * RuntimeError if there is none.
   */
  program(...names: readonly string[]): RuntimeProgram;
}

export function openMachine(tree: CgroupTree): Machine {
  const programs = new Map<string, RuntimeProgram>();
  const mounts = new KernelMounts();
  return {
    mounts,
    hasRecursiveReadOnly: mounts.canSetAttributes(),
    hasSwapLimit: hasSwapLimit(tree),
    missingCgroupFeatures: missingCgroupFeatures(tree),
    filesMax: Math.min(openFiles.hard, ownFilesMax()),
    thermalCounters: findThermalCounters(),
    oomScoreAdj: Number(readFileSync("/proc/self/oom_score_adj", "utf8")),
    capabilities: ownCapabilities(),
    mustHave: (...names) => {
      if (names.every((name) => locateRuntime(name, Bun.which) === undefined)) throw missing(names);
    },
    program: (...names) => {
      for (const name of names) {
        const known = programs.get(name) ?? runtimeProgram(name, tree, Bun.which);
        if (known === undefined) continue;
        programs.set(name, known);
        return known;
      }
      throw missing(names);
    },
  };
}

function missing(names: readonly string[]): RuntimeError {
  return unavailable(names.join(" or "), names.length > 1 ? "none is installed" : "it is not installed");
}

function findThermalCounters(): readonly string[] {
  const processors = "/sys/devices/system/cpu";
  return readdirSync(processors)
    .filter((name) => /^cpu\d+$/.test(name))
    .map((name) => `${processors}/${name}/thermal_throttle`)
    .filter((path) => existsSync(path));
}

/**
 * Returns the agent's hard limit on open files. A higher limit for containers would need CAP_SYS_RESOURCE,
 * which the agent may lack.
 */
function ownFilesMax(): number {
  const limits = readFileSync("/proc/self/limits", "utf8");
  const hard = /^Max open files\s+\S+\s+(\d+)/m.exec(limits)?.[1];
  return hard === undefined ? openFiles.hard : Number(hard);
}
