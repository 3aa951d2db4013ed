import { makeDaemonRig, withDaemons } from "../integration/daemon-rig.ts";
import { runContainerRuntimeSuite } from "./container-runtime-suite.ts";
import { runContainerSleepSuite } from "./container-sleep-suite.ts";
import { runContainerStreamsSuite } from "./container-streams-suite.ts";
import { rigHarness } from "./rig-harness.ts";

withDaemons(import.meta.path, /./, () => {
  for (const name of ["containerd", "docker"] as const) {
    const setup = async () => rigHarness(makeDaemonRig(name));
    runContainerRuntimeSuite(name, setup, name);
    runContainerSleepSuite(name, setup, name);
    runContainerStreamsSuite(name, setup, name);
  }
});
