import { VmRuntime } from "../../src/adapters/runtimes/vm/vm-runtime.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import type { ContainerSpec } from "../../src/ports/container-runtime.ts";
import { canRun } from "../integration/machine-needs.ts";
import { silentLogger } from "../integration/oci-rig.ts";
import { makeVmRig, vmPrograms } from "../integration/vm-rig.ts";
import { buildUnikernel } from "../unikernel.ts";
import {
  runContainerRuntimeSuite,
  type RuntimeHarness,
  type SuiteProgram,
} from "./container-runtime-suite.ts";
import { runContainerSleepSuite } from "./container-sleep-suite.ts";

/** Boots the first argument as the kernel. */
class UnikernelRuntime extends VmRuntime {
  override create({ args: [boot = "", ...args], ...spec }: ContainerSpec): Promise<void> {
    return super.create({ ...spec, args, runtime: "vm", vm: { boot } });
  }
}

function argsOf(program: SuiteProgram): readonly string[] {
  if (program.kind === "missing") return ["/missing"];
  if (program.kind === "exit") return ["/kernel", String(program.code)];
  if (program.kind === "print") return ["/kernel", `w${[...program.lines, ...program.errors].join("\n")}\n`];
  return ["/kernel", "lines" in program ? `r${program.lines.join("\n")}\n` : "w"];
}

async function setup(): Promise<RuntimeHarness> {
  const rig = await makeVmRig();
  const open = () => new UnikernelRuntime({ clock: new SystemClock(), log: silentLogger }, rig.options);
  let runtime = open();
  return {
    runtime,
    argsOf,
    layers: [await buildUnikernel(rig.directory)],
    reopen: async () => {
      await runtime.close();
      return (runtime = open());
    },
    dispose: async () => {
      await runtime.close();
      await rig.dispose();
    },
  };
}

if (process.arch === "x64" && canRun("container runtime contract: unikernel", [...vmPrograms, "as"])) {
  runContainerRuntimeSuite("unikernel", setup, "unikernel");
  runContainerSleepSuite("unikernel", setup, "unikernel");
}
