/** A real OCI runtime with its own temporary directory and cgroup, for tests and benchmarks. */
import { mkdtempSync, rmSync, readdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import {
  ociRuntime,
  ociRuntimeDefaults,
  type OciRuntimeOptions,
} from "../../src/adapters/runtimes/oci/oci-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { vacateCgroupRoot } from "../../src/linux/cgroup-root.ts";
import type { ContainerRuntime, ContainerSpec } from "../../src/ports/container-runtime.ts";
import type { LogFields, Logger } from "../../src/ports/logger.ts";
import { makeBusyboxLayer } from "./machine-needs.ts";
import { musterCommand } from "./muster-command.ts";

export interface OciRig {
  readonly directory: string;
  readonly layer: string;
  readonly options: OciRuntimeOptions;
  /** Opens a runtime over the same directory. `changes` overrides options. */
  open(changes?: Partial<OciRuntimeOptions>): ContainerRuntime;
  /** Returns a spec that runs `args` in the busybox image. */
  spec(id: string, args: readonly string[]): ContainerSpec;
  dispose(): Promise<void>;
}

export function makeOciRig(changes: Partial<OciRuntimeOptions> = {}, adapter = ociRuntime): OciRig {
  vacateCgroupRoot();
  const directory = mkdtempSync(join(tmpdir(), "muster-oci-"));
  const layer = makeBusyboxLayer(join(directory, "layer"));
  const options: OciRuntimeOptions = {
    ...ociRuntimeDefaults,
    root: join(directory, "oci"),
    cgroupParent: `/${basename(directory)}`,
    reclaimCommand: [...musterCommand, "internal-reclaim"],
    copyCommand: [...musterCommand, "internal-copy"],
    bundleCommand: [...musterCommand, "internal-bundle"],
    diskPauseMs: 100,
    ...changes,
  };
  const open = (other: Partial<OciRuntimeOptions> = {}): ContainerRuntime =>
    adapter({ clock: new SystemClock(), log: silentLogger }, { ...options, ...other });
  return {
    directory,
    layer,
    options,
    open,
    spec: (id, args) => ({
      id,
      labels: {},
      layers: [layer],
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

/** A logger that prints only warnings and errors. */
export const silentLogger: Logger = {
  error: (message: string, fields?: LogFields) => console.error(message, fields),
  warn: (message: string, fields?: LogFields) => console.warn(message, fields),
  info: () => {},
  debug: () => {},
  child: () => silentLogger,
};

/** Returns the entries of the OCI runtime's state directory, without crun's cache of seccomp filters. */
export function runtimeState(root: string): readonly string[] {
  return readdirSync(join(root, "runtime")).filter((name) => name !== ".cache");
}
