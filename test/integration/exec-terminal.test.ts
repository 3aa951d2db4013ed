/** Tests of keystrokes in an exec session, for each OCI runtime. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import { canRun, containerPrograms, ociPrograms } from "./machine-needs.ts";
import { makeOciRig, type OciRig } from "./oci-rig.ts";

const interrupt = Uint8Array.of(3);

for (const program of ociPrograms()) {
  const name = `a terminal inside a container of ${program}`;
  describe.skipIf(!canRun(name, [...containerPrograms, program]))(name, () => {
    let rig: OciRig;
    let runtime: ContainerRuntime;
    beforeAll(async () => {
      rig = makeOciRig({ runtimePaths: [program] });
      runtime = rig.open();
      await runtime.create(rig.spec("box", ["/bin/sh", "-c", "sleep 1000"]));
      await runtime.start("box");
    });
    afterAll(async () => {
      await runtime.close();
      await rig.dispose();
    });

    /** Sends Ctrl-C once the script reports that it is ready. Returns its output and exit code. */
    async function interrupted(script: string): Promise<readonly [string, number]> {
      const args = ["/bin/sh", "-c", script];
      const terminal = { columns: 80, rows: 25 };
      const session = await runtime.exec("box", { args, env: [], terminal });
      let said = "";
      let isSent = false;
      for await (const { data } of session.output) {
        said += new TextDecoder().decode(data);
        if (isSent || !said.includes("ready")) continue;
        isSent = true;
        await session.write(interrupt);
      }
      return [said, await session.exitCode];
    }

    test("Ctrl-C reaches a program that handles it, and kills a program that does not", async () => {
      const handling = "trap 'echo caught; exit 4' INT; echo ready; while :; do sleep 0.1; done";
      expect(await interrupted(handling)).toEqual([expect.stringContaining("caught"), 4]);
      expect(await interrupted("echo ready; exec sleep 1000")).toEqual([expect.any(String), 130]);
    });
  });
}
