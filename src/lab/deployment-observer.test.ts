import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../test/memory-node.ts";
import { waitFor } from "../../test/wait-for.ts";
import { runAgainst } from "../cli/testing/cli-harness.ts";
import { MusterClient } from "../client/muster-client.ts";
import { showsKilledVm, sleepsWithoutProcess } from "./deployment-observer.ts";

const node = await createMemoryNode();
afterAll(() => node.close());

test.each([
  { name: "vm", waitsForReport: true, hasNoProcess: true },
  { name: "docker", waitsForReport: false, hasNoProcess: true },
  { name: "containerd", waitsForReport: false, hasNoProcess: false },
])("what a process proves on $name", async ({ name, waitsForReport, hasNoProcess }) => {
  const flags = ["--name", name, "--runtime", name, "--scale-min", "0", "-p", "80"];
  expect(await runAgainst(node.socketPath, ["run", ...flags, "web"], "")).toMatchObject({ code: 0 });
  const inspect = () => new MusterClient(node.socketPath).inspect({ namespace: "default", name });
  const killed = await waitFor("a replica exists", async () => (await inspect()).replicas[0]);
  const view = await inspect();
  expect(sleepsWithoutProcess(view)).toBe(hasNoProcess);
  expect(showsKilledVm(view, killed)).toBe(waitsForReport);
  expect(showsKilledVm({ ...view, replicas: [{ ...killed, restarts: 1 }] }, killed)).toBe(false);
});
