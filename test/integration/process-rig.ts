/** A real process runtime with its own temporary directory and cgroup. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import {
  processRuntime,
  processRuntimeDefaults,
  type ProcessRuntimeOptions,
} from "../../src/adapters/runtimes/process/process-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { vacateCgroupRoot } from "../../src/linux/cgroup-root.ts";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import { silentLogger } from "./oci-rig.ts";
import { musterCommand } from "./muster-command.ts";

export const processPrograms = ["conmon", "sh"];

export interface ProcessRig {
  readonly directory: string;
  readonly options: ProcessRuntimeOptions;
  open(changes?: Partial<ProcessRuntimeOptions>): ContainerRuntime;
  spec(id: string, args: readonly string[]): ContainerSpec;
  dispose(): Promise<void>;
}

export function makeProcessRig(): ProcessRig {
  vacateCgroupRoot();
  const directory = mkdtempSync(join(tmpdir(), "muster-process-"));
  const options: ProcessRuntimeOptions = {
    ...processRuntimeDefaults,
    root: join(directory, "processes"),
    reclaimCommand: [...musterCommand, "internal-reclaim"],
    launchCommand: [...musterCommand, "internal-launch"],
    cgroupParent: `/${basename(directory)}`,
  };
  const open = (changes: Partial<ProcessRuntimeOptions> = {}): ContainerRuntime =>
    processRuntime({ clock: new SystemClock(), log: silentLogger }, { ...options, ...changes });
  return {
    directory,
    options,
    open,
    spec: (id, args) => ({
      id,
      labels: {},
      layers: [],
      args,
      env: [],
      workingDirectory: "/",
      user: "",
      hostname: "rig",
      cpuMillis: 0,
      memoryBytes: 0,
    }),
    dispose: async () => {
      const runtime = open();
      for (const { id } of await runtime.list()) await runtime.remove(id);
      await runtime.close();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}
