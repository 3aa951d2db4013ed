import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { unenforcedLimit } from "../../model/quota/enforcement.ts";

const node = await createMemoryNode({ nodes: 3 });
const client = new MusterClient(node.socketPath);
const weak = node.world.node(3);
afterAll(() => node.close());

const resources = { cpu: "10m", memory: "8Mi" };
const onWeak = { place: { on: [`node=${weak.name}`] } };
const apply = (namespace: string, name: string, fields: object, flags = " --wait") =>
  node.muster(`apply -f -${flags}`, JSON.stringify({ namespace, name, image: "web", resources, ...fields }));
const replicasOf = async (namespace: string, name: string) =>
  (await client.inspect({ namespace, name })).replicas;
const cause = "the kernel cannot enforce the memory limit of the namespace's quota";

beforeAll(async () => {
  await node.muster("namespace quota shop --memory 1Gi");
  for (const namespace of ["shop", "blog"])
    expect(await apply(namespace, "old", onWeak)).toMatchObject({ code: 0 });
  node.world.killAgent(weak);
  weak.readers = { missingCgroupFeatures: ["memory"] };
  await node.world.startAgent(weak);
  await waitFor("the missing controller is known", async () =>
    (await client.nodes()).some(({ warnings }) => warnings !== undefined),
  );
});

test("replicas under a memory quota avoid a machine without the memory controller", async () => {
  expect(await apply("shop", "web", { replicas: 6 })).toMatchObject({ code: 0 });
  expect((await replicasOf("shop", "web")).map(({ nodeName }) => nodeName)).not.toContain(weak.name);
  for (const fields of [{}, { job: {} }])
    expect((await apply("shop", "tied", { ...onWeak, ...fields }, "")).errors).toContain(cause);
});

test("a running replica stays on such a machine, and a further one waits with the cause", async () => {
  await node.muster("scale shop/old 2");
  await waitFor("ps shows the cause", async () => (await node.muster("ps -n shop")).out.includes(cause));
  expect(await replicasOf("shop", "old")).toMatchObject([{ phase: "running", restarts: 0 }]);
});

test("such a machine runs an operator-only replica", async () => {
  expect(await apply("shop", "admin", { ...onWeak, privileged: true })).toMatchObject({ code: 0 });
});

test("a new limit is refused until no replica runs where the kernel cannot enforce it", async () => {
  for (const selector of ["blog", "bl*"])
    expect((await node.muster(`namespace quota ${selector} --memory 1Gi`)).errors).toContain(
      `blog/old runs on ${weak.name}, where ${cause}`,
    );
  for (const command of ["shop --memory 2Gi", "blog --cpu 1"])
    expect(await node.muster(`namespace quota ${command}`)).toMatchObject({ code: 0 });
  await node.muster("stop blog/old --wait");
  expect(await node.muster("namespace quota blog --memory 1Gi")).toMatchObject({ code: 0 });
});

test.each([
  [{ cpuMillis: 1 }, "cpu", undefined, "CPU"],
  [{ cpuMillis: 1 }, "cpu-quota", "vm", "CPU"],
  [{ memoryBytes: 1 }, "memory", "wasm", "memory"],
  [{ memoryBytes: 1 }, "memory", "vm", undefined],
  [{ replicas: 1 }, "memory", undefined, undefined],
  [{ cpuMillis: 1, memoryBytes: 1 }, "pids", undefined, undefined],
] as const)(
  "the quota %j without the feature %s, under %s, leaves %s unenforced",
  (quota, missing, runtime, resource) => {
    const found = unenforcedLimit(quota, [missing], runtime === undefined ? {} : { runtime });
    expect(found?.match(/the (\w+) limit/)?.[1]).toBe(resource);
  },
);

test("after a reboot, such a machine does not start a replica under the quota again", async () => {
  node.world.powerOff(weak);
  await node.world.startAgent(weak);
  await waitFor("the start has failed", async () =>
    JSON.stringify(await replicasOf("shop", "old")).includes(cause),
  );
  const running = () => node.world.running().flatMap((one) => (one.node === weak ? one.deployment : []));
  await waitFor("the operator-only replica runs again", () => running().length > 0);
  expect(running()).toEqual(["shop/admin"]);
});
