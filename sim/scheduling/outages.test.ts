/** Outages weigh in placement. */
import { afterEach, expect, test } from "bun:test";
import type { NodeView } from "../../src/model/views.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";
import { deploy, keyOf, nodesOf, resultOf } from "./harness.ts";

afterEach(closeWorld);

const viewOf = ({ id }: SimulatedNode): NodeView | undefined =>
  agent()
    .fleet.nodes()
    .find((one) => one.id === id);
const counts = (): number[] => world.nodes.map((node) => viewOf(node)?.outages?.count ?? 0);
const everywhere = { place: { perNode: "1" } };

async function restart(node: SimulatedNode, how: "powerOff" | "killAgent", downMs = 0): Promise<void> {
  await world.run(500);
  world[how](node);
  await world.run(downMs);
  await world.startAgent(node);
  await world.run(6_000);
}

test("a node with three outages gets a tenth of its share at most, and its full share 12 hours later", async () => {
  await bootWorld({ seed: 1, nodes: 5 });
  const flaky = world.node(5);
  const shareOf = (prefix: string): number => nodesOf(prefix).filter((name) => name === flaky.name).length;
  for (const name of ["a", "b"]) await deploy(name, 5, everywhere);
  for (const downMs of [0, 10_000, 0]) await restart(flaky, "powerOff", downMs);
  await restart(flaky, "killAgent");
  expect(viewOf(flaky)).toMatchObject({
    isUnreliable: true,
    outages: { count: 3, score: 3, lastKind: "reboot" },
  });

  for (let index = 0; index < 5; index++) await deploy(`new${index}`, 4);
  expect(
    agentOf(flaky)
      .cohorts()
      .filter(({ record }) => record.name.startsWith("new")),
  ).toEqual([]);
  await deploy("new-large", 80);
  // Rebalancing would have begun within this time.
  await world.run(190_000);
  expect(shareOf("new")).toBe(1);

  await deploy("pinned", 2, { place: { on: ["node=n5"], perNode: "1" } }, 1);
  await world.run(2_000);
  const { why } = await resultOf(agent().deployments.inspect(keyOf("pinned")));
  expect(why?.[0]?.outages).toMatchObject([{ nodeName: "n5", count: 3 }]);

  for (const node of world.nodes) node.skewMs = 12 * 3_600_000;
  expect(await world.until(() => viewOf(flaky)?.isUnreliable === undefined, 65_000, 1_000)).toBe(true);
  await deploy("later", 100);
  expect(shareOf("later")).toBe(20);
});

test("each partition counts once, and only for the node that was cut off", async () => {
  await bootWorld({ seed: 2, nodes: 3, recoverAfterMs: 15_000 });
  for (const name of ["a", "b"]) await deploy(name, 3, everywhere);
  // The second partition is long enough for the isolated node to recover the cohorts.
  for (const [at, cutMs] of [10_000, 40_000].entries()) {
    await world.run(1_000);
    for (const index of [1, 2]) world.net.cut(world.node(3).id, world.node(index).id);
    await world.run(cutMs);
    world.net.healAll();
    await world.run(40_000);
    expect(counts()).toEqual([0, 0, at + 1]);
  }
  expect(viewOf(world.node(3))).toMatchObject({ isUnreliable: true, outages: { lastKind: "dead" } });
});

test("crashing programs, missing images, agent restarts and reboots after a drain are no outages", async () => {
  await bootWorld({ seed: 3, nodes: 3 });
  const [node, place] = [world.node(3), { on: ["node=n3"] }];
  await restart(node, "powerOff");
  await deploy("crashing", 1, { image: "job", command: ["3"], place });
  await deploy("missing", 1, { image: "absent", place }, 0);
  await restart(node, "killAgent", 100);
  await deploy("db", 1, { mounts: ["data:/data"], place });
  await world.settle(agent().fleet.availabilities.set("n3", "draining"), 5_000);
  await restart(node, "powerOff", 10_000);
  expect(counts()).toEqual([0, 0, 0]);
});
