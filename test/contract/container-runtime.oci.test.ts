import { canRun, containerPrograms, ociPrograms } from "../integration/machine-needs.ts";
import { makeOciRig } from "../integration/oci-rig.ts";
import { runContainerRuntimeSuite } from "./container-runtime-suite.ts";
import { runContainerSleepSuite } from "./container-sleep-suite.ts";
import { runContainerStreamsSuite } from "./container-streams-suite.ts";
import { rigHarness } from "./rig-harness.ts";

const setup = (runtimePath: string) => async () => rigHarness(makeOciRig({ runtimePaths: [runtimePath] }));

for (const program of ociPrograms()) {
  const name = `oci, ${program}`;
  if (!canRun(`container runtime contract: ${name}`, [...containerPrograms, program])) continue;
  runContainerRuntimeSuite(name, setup(program));
  runContainerSleepSuite(name, setup(program));
  runContainerStreamsSuite(name, setup(program));
}
