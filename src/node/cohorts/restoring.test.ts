import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { singleContainer } from "../../model/template.ts";

const key = { namespace: "shop", name: "web" };

test("a deployment of a backup is founded once, in the next epoch, and does not come back after its deletion", async () => {
  const node = await createMemoryNode();
  try {
    const { deployments } = node.agent;
    const saved = { epoch: 4, spec: { ...key, replicas: 2, template: singleContainer({ image: "web" }) } };
    expect(await deployments.restore(saved)).toMatchObject({ ok: true, value: { epoch: 5, desired: 2 } });
    expect(await deployments.restore(saved)).toBeUndefined();
    expect((await deployments.delete(key, { requestId: "d" })).ok).toBe(true);
    expect(await deployments.restore(saved)).toBeUndefined();
  } finally {
    await node.close();
  }
});

test("it is founded where nothing has room for it, unlike what a user declares", async () => {
  const node = await createMemoryNode();
  try {
    const { deployments } = node.agent;
    const resources = { cpuMillis: 10 ** 9, memoryBytes: 1, pids: 1, ephemeralBytes: 1 };
    const spec = { ...key, replicas: 1, template: singleContainer({ image: "web", resources }) };
    const declared = await deployments.declare(spec, { requestId: "a", createOnly: true });
    expect(declared).toMatchObject({ ok: false, error: { code: "unplaceable" } });
    expect(await deployments.restore({ epoch: 1, spec })).toMatchObject({ ok: true });
    expect(await deployments.inspect(key)).toMatchObject({ ok: true, value: { running: 0, desired: 1 } });
  } finally {
    await node.close();
  }
});
