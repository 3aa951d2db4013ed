import { makeDaemonRig, withDaemons } from "../integration/daemon-rig.ts";
import { isLong } from "../rounds.ts";
import { runContainerRuntimeSuite } from "./container-runtime-suite.ts";
import { runContainerSleepSuite } from "./container-sleep-suite.ts";
import { runContainerStreamsSuite } from "./container-streams-suite.ts";
import { rigHarness } from "./rig-harness.ts";

/** Starts in Docker are expensive, so the quick run has only some of its tests. */
const quick =
  /contract: containerd|rewrite|survive|missing|attach forwards|input reaches|stays frozen|copied in/;

withDaemons(import.meta.path, isLong ? /./ : quick, () => {
  for (const name of ["containerd", "docker"] as const) {
    const setup = async () => rigHarness(makeDaemonRig(name));
    runContainerRuntimeSuite(name, setup, name);
    runContainerSleepSuite(name, setup, name);
    runContainerStreamsSuite(name, setup, name);
  }
});
