import { expect, test } from "bun:test";
import { withMachineFiles } from "./own-image.ts";

const spec = {
  ...{ id: "c", labels: {}, layers: [], args: [], workingDirectory: "/", user: "", hostname: "web-0" },
  ...{ env: [], cpuMillis: 0, memoryBytes: 0 },
};
const sources = { source: "/usr/lib/node_modules/muster/src", target: "/opt/muster/src" };
const config = { entrypoint: [], command: [], env: [], workingDirectory: "/", user: "" };
const image = { reference: "", digest: "", layers: [], config, sizeBytes: 0, machineFiles: [sources] };

test("the agent's files are mounted read-only, and mounts inside them are rejected", () => {
  const memory = (target: string) => ({
    ...spec,
    mounts: [{ kind: "tmpfs", target, sizeBytes: 0 } as const],
  });
  expect(withMachineFiles(memory("/opt/muster/src2"), image).mounts).toContainEqual({
    kind: "bind",
    ...sources,
    readOnly: true,
  });
  expect(() => withMachineFiles(memory("/opt/muster/src/new"), image)).toThrow("cannot mount");
  const files = [{ path: "/opt/muster/src/new.ts", content: "", mode: 0o644 }];
  expect(() => withMachineFiles({ ...spec, files }, image)).toThrow("cannot mount");
});
