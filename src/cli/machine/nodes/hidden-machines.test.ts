/** In a wide partition, lists omit machines, and also the deployments whose directory nodes are cut off. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode({ nodes: 3, viewSize: 10 });
});
afterEach(() => node.close());

function hide(machine?: string): void {
  const { fleet, deployments } = node.agent;
  const listNodes = fleet.listNodes.bind(fleet);
  spyOn(deployments, "list").mockResolvedValue([]);
  spyOn(fleet, "listNodes").mockImplementation(async (query) => ({
    nodes: (await listNodes(query)).nodes.filter(({ name }) => name !== machine),
    coverage: 0.5,
  }));
}

test.each([
  ["--timeout 1ms", "still has replicas"],
  ["--timeout 1ms --move-data", "its data cannot move"],
])("a drain with %s does not overlook an unlisted deployment", async (flags, error) => {
  const manifest = "{name: db, image: web, place: {on: [node=n2]}, mounts: [{volume: data, target: /data}]}";
  expect(await node.muster("apply -f - --wait", manifest)).toMatchObject({ code: 0 });
  hide();
  expect(await node.muster(`node drain n2 ${flags}`)).toMatchObject({
    out: "",
    errors: expect.stringContaining(error),
  });
});

test("the preview of node forget does not rule out a loss", async () => {
  node.world.powerOff(node.world.node(3));
  await waitFor("n3 is dead", () => node.agent.fleet.status().members.dead === 1);
  hide();
  expect((await node.muster("node forget n3 --force")).errors).toContain("may lose data");
});
