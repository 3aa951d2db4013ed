import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { pastSeries, type PastUsageQuery } from "../../src/model/usage/past-usage.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World } from "../world/world.ts";

test("past usage is correct despite a skewed clock, and includes a deleted deployment", async () => {
  const world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  const agent = defined(world.node(1).agent, "an agent");
  const past = async (query: PastUsageQuery, within?: readonly string[]) =>
    world.settle(agent.containers.pastUsage(query, within), 5_000);
  const containers = async (query: PastUsageQuery, within?: readonly string[]) =>
    (await past(query, within))?.nodes.flatMap((node) => node.containers);
  try {
    const web = { namespace: "shop", name: "web" };
    const spec = { ...web, replicas: 3, template: singleContainer({ image: "web" }) };
    await world.settle(agent.deployments.declare(spec, { requestId: "1", createOnly: false }), 10_000);
    await world.run(30_000);
    world.node(2).skewMs = 86_400_000;
    await world.settle(agent.deployments.delete(web, { requestId: "2" }), 10_000);
    await world.run(30_000);

    const view = defined(await past({}), "an answer");
    expect(view).toMatchObject({ nodes: [{}, {}, {}], unreachable: [], lacking: [] });
    expect([...world.node(1).traffic.methods]).toContain("node.past-usage");
    for (const { untilMs, machine } of view.nodes) {
      expect(Math.abs(untilMs - defined(view.nodes[0], "a node").untilMs)).toBeLessThan(10_000);
      expect(machine.cpuMillis.slice(-5)).toEqual([500, 500, 500, 500, 500]);
    }
    const memory = pastSeries(view, web)?.memoryBytes;
    expect(memory).toContain(0);
    expect(memory?.at(-1)).toBeNull();
    expect(await containers({}, ["shop"])).toHaveLength(3);
    expect(await containers({}, ["bank"])).toEqual([]);
    expect(await containers({ containers: false })).toEqual([]);
    expect(await containers({ steps: 1 })).toEqual([]);
    expect(await past({ scope: "node" })).toMatchObject({ nodes: [{}], lacking: [] });
  } finally {
    await world.close();
  }
  expect(world.failures).toEqual([]);
});
