import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World } from "../world/world.ts";
import { containerResourcesDefault, singleContainer } from "../../src/model/deployment/template.ts";

const key = { namespace: "default", name: "web" };
const template = singleContainer({
  image: "web",
  resources: { ...containerResourcesDefault, cpuMillis: 100, memoryBytes: 0 },
});

test("a write succeeds through a relay when its node cannot reach the leader directly", async () => {
  const world = new World({ seed: 11, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const first = defined(world.node(1).agent, "an agent");
    const spec = { ...key, replicas: 3, template };
    const declared = await world.settle(
      first.deployments.declare(spec, { requestId: "r1", createOnly: true }),
      5_000,
    );
    expect(declared?.ok).toBe(true);
    expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
    const view = await world.settle(first.deployments.inspect(key), 5_000);
    const leaderId = view?.ok === true ? view.value.steward : undefined;
    const leader = defined(
      world.nodes.find(({ id }) => id === leaderId),
      "the leader's node",
    );
    const asker = defined(
      world.nodes.find((node) => node !== leader),
      "another node",
    );
    world.net.cut(leader.id, asker.id);
    const before = world.clock.now();
    const agent = defined(asker.agent, "an agent");
    const scaled = await world.settle(agent.deployments.scale(key, 4, { requestId: "r2" }), 5_000);
    expect(scaled?.ok).toBe(true);
    expect(world.clock.now() - before).toBeLessThan(1_950);
  } finally {
    await world.close();
  }
});

test("a leader manages replicas through a relay when it cannot reach their nodes directly", async () => {
  const world = new World({ seed: 12, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const first = defined(world.node(1).agent, "an agent");
    const spec = { ...key, replicas: 4, template };
    await world.settle(first.deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    expect(await world.until(() => world.running().length === 4, 10_000)).toBe(true);
    const view = await world.settle(first.deployments.inspect(key), 5_000);
    const leaderId = view?.ok === true ? view.value.steward : undefined;
    for (const node of world.nodes) if (node.id !== leaderId) world.net.cut(leaderId ?? "", node.id);
    const [friend, ...others] = world.nodes.filter(({ id }) => id !== leaderId);
    world.net.heal(leaderId ?? "", defined(friend, "a third node").id);
    expect(others).toHaveLength(2);
    const agent = defined(others[0]?.agent, "an agent");
    const scaled = await world.settle(agent.deployments.scale(key, 1, { requestId: "r2" }), 5_000);
    expect(scaled?.ok).toBe(true);
    expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
  } finally {
    await world.close();
  }
});
