import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { canRun, containerPrograms, ociPrograms } from "../integration/machine-needs.ts";
import { makeOciRig } from "../integration/oci-rig.ts";
import { runContainerRuntimeSuite, shellArgs } from "./container-runtime-suite.ts";
import { runContainerSleepSuite } from "./container-sleep-suite.ts";
import { runContainerStreamsSuite } from "./container-streams-suite.ts";

const setup = (runtimePath: string) => async () => {
  const rig = makeOciRig({ runtimePaths: [runtimePath] });
  const runtime = rig.open();
  return {
    runtime,
    argsOf: shellArgs,
    layers: [rig.layer],
    fileOf: async (present: ContainerRuntime, id: string, path: string) => {
      const session = await present.exec(id, {
        args: ["/bin/sh", "-c", 'cat "$0"', path],
        env: ["PATH=/bin"],
      });
      return Buffer.concat((await Array.fromAsync(session.output)).map(({ data }) => data)).toString();
    },
    ignoresTerm: async (id: string) => {
      const options = { follow: true, signal: new AbortController().signal };
      for await (const { text } of runtime.logs(id, options)) if (text === "ignoring") return;
    },
    reopen: async () => {
      await runtime.close();
      return rig.open();
    },
    dispose: async () => {
      await runtime.close();
      await rig.dispose();
    },
  };
};

for (const program of ociPrograms()) {
  const name = `oci, ${program}`;
  if (!canRun(`container runtime contract: ${name}`, [...containerPrograms, program])) continue;
  runContainerRuntimeSuite(name, setup(program));
  runContainerSleepSuite(name, setup(program));
  runContainerStreamsSuite(name, setup(program));
}
