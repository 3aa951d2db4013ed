import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { MusterClient } from "../../../client/muster-client.ts";

const node = await createMemoryNode({ nodes: 3 });
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

test("POST /v1/down refuses an unknown node, and node together with keep", async () => {
  expect(await client.leave("nowhere").catch(String)).toContain("there is no node nowhere");
  const body = JSON.stringify({ node: "n2", keep: true });
  const headers = { "content-type": "application/json" };
  const response = await fetch("http://muster/v1/down", {
    unix: node.socketPath,
    method: "POST",
    headers,
    body,
  });
  expect(await response.text()).toContain("cannot be used with keep or halt");
});

test("a drain names the snapshots that stay on the node", async () => {
  const record = {
    id: "a".repeat(16),
    of: { namespace: "shop", name: "db" },
    name: "old",
    atMs: 0,
    volumes: [],
    bytes: 0,
  };
  const { snapshots } = node.world.node(2).volumes;
  snapshots.set(record.id, { volumes: new Map(), record });
  await waitFor("all nodes are alive", async () => (await client.status()).members.alive === 3);
  const { errors } = await node.muster(`node drain ${node.world.node(2).name}`);
  expect(errors).toContain("cannot be restored without that node: shop/db@old");
});

test("POST /v1/down returns when the given node has left", async () => {
  await waitFor("all nodes are alive", async () => (await client.status()).members.alive === 3);
  const { name, agent } = node.world.node(2);
  await client.leave(name, { forget: true });
  expect((await client.nodes()).map(({ status }) => status)).toEqual(["alive", "left", "alive"]);
  await agent?.closed;
  expect(agent?.shouldForget).toBe(true);
});

test("POST /v1/down fails for a dead node, and does not let the last node forget the fleet", async () => {
  node.world.powerOff(node.world.node(3));
  await waitFor("the node is dead", async () => (await client.status()).members.dead === 1);
  expect(await client.leave(node.world.node(3).name).catch(String)).toContain("has not confirmed");
  expect(await client.leave(node.world.node(1).name, { forget: true }).catch(String)).toContain(
    "no other machine is up",
  );
});
