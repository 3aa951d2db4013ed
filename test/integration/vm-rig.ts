/** A real VM runtime with its own temporary directory and cgroup, for tests and benchmarks. */
import { join } from "node:path";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { qemuProgram } from "../../src/adapters/runtimes/vm/prepare/trial-boot.ts";
import type { VmRuntimeOptions } from "../../src/adapters/runtimes/vm/vm-containers.ts";
import { VmRuntime, vmRuntimeDefaults } from "../../src/adapters/runtimes/vm/vm-runtime.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { vmGuest } from "../vm-guest.ts";
import { containerPrograms } from "./machine-needs.ts";
import { makeOciRig, silentLogger, type OciRig } from "./oci-rig.ts";

export const vmPrograms = [...containerPrograms, qemuProgram, "crun", "mkfs.erofs", "mkfs.ext4", "ip", "tc"];

export interface VmRig extends Pick<OciRig, "directory" | "layer" | "spec" | "dispose"> {
  readonly options: VmRuntimeOptions;
  /** Opens a runtime over the same directory. */
  open(): ContainerRuntime;
}

export async function makeVmRig(): Promise<VmRig> {
  const guestDirectory = await vmGuest();
  const rig = makeOciRig();
  const options = { ...rig.options, ...vmRuntimeDefaults, root: join(rig.directory, "vm"), guestDirectory };
  const open = (): ContainerRuntime =>
    new VmRuntime({ clock: new SystemClock(), log: silentLogger }, options);
  return {
    ...rig,
    options,
    open,
    spec: (id, args) => ({ ...rig.spec(id, args), runtime: "vm" }),
    dispose: async () => {
      const runtime = open();
      for (const { id } of await runtime.list()) await runtime.remove(id);
      await runtime.close();
      await rig.dispose();
    },
  };
}
