import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { canRun } from "../integration/machine-needs.ts";
import { execShell, makeVmRig, untilLogged, vmPrograms } from "../integration/vm-rig.ts";
import { isLong } from "../rounds.ts";
import { runContainerRuntimeSuite, shellArgs, type RuntimeHarness } from "./container-runtime-suite.ts";
import { runContainerSleepSuite } from "./container-sleep-suite.ts";
import { runContainerStreamsSuite } from "./container-streams-suite.ts";

async function setup(): Promise<RuntimeHarness> {
  const rig = await makeVmRig();
  let runtime = rig.open();
  return {
    runtime,
    argsOf: shellArgs,
    layers: [rig.layer],
    fileOf: async (present: ContainerRuntime, id, path) =>
      (await execShell(present, id, `cat ${path}`)).stdout,
    ignoresTerm: (id) => untilLogged(runtime, id, "ignoring"),
    reopen: async () => {
      await runtime.close();
      return (runtime = rig.open());
    },
    dispose: async () => {
      await runtime.close();
      await rig.dispose();
    },
  };
}

// Every test boots a guest. The normal run has integration/vm-runtime.test.ts, whose tests share a few.
if (isLong && canRun("container runtime contract: vm", vmPrograms)) {
  runContainerRuntimeSuite("vm", setup, "vm");
  runContainerSleepSuite("vm", setup, "vm");
  runContainerStreamsSuite("vm", setup, "vm");
}
