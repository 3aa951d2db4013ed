/** The contract suites' harness for a runtime that runs the busybox image of an `OciRig`. */
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import type { OciRig } from "../integration/oci-rig.ts";
import { shellArgs, type RuntimeHarness } from "./container-runtime-suite.ts";

export function rigHarness(rig: OciRig): RuntimeHarness {
  let runtime = rig.open();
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
      runtime = rig.open();
      return runtime;
    },
    dispose: async () => {
      await runtime.close();
      await rig.dispose();
    },
  };
}
