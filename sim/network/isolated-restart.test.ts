import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { pushPullMethod } from "../../src/node/fleet/membership/membership.ts";
import { TransportError, type Transport } from "../../src/ports/transport.ts";
import { NetworkChecker } from "../checkers/network.ts";
import { agentOf } from "../storage/harness.ts";
import { key, OneVolume } from "../storage/one-volume.ts";
import { isolate } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";

test("a restarted agent that is cut off before its first state exchange stops routing to a dead member", async () => {
  let dropsExchanges = false;
  const transport = (real: Transport): Transport => ({
    ...real,
    call: async (to, method, ...rest) => {
      if (dropsExchanges && method === pushPullMethod)
        throw new TransportError("dropped", { code: "unreachable", peer: to.id });
      return real.call(to, method, ...rest);
    },
  });
  await using fleet = await OneVolume.empty({ nodes: 2, doubles: { transport } });
  const { world } = fleet;
  await world.run(12_000);
  await fleet.declare({ ...key, template: templateOf("shop", 0), replicas: 2, place: { perNode: 1 } });
  await world.run(5_000);
  const [other, node] = [world.node(1), world.node(2)];
  const routesToOther = () =>
    node.routes.services.values().some(({ replicas }) => replicas.some((one) => one.node === other.id));
  expect(routesToOther()).toBe(true);
  dropsExchanges = true;
  world.killAgent(node);
  await world.startAgent(node);
  const change = { labels: { disk: "ssd" }, taints: {} };
  await world.settle(agentOf(other).fleet.labelsAndTaints.change(other.name, change), 1_000);
  const statusOfOther = () => agentOf(node).discovery.known(other.id)?.status;
  expect(await world.until(() => statusOfOther() === "alive", 2_000)).toBe(true);
  await world.run(500);
  isolate(world, node);
  expect(await world.until(() => statusOfOther() === "dead", 4_000)).toBe(true);
  expect(await world.until(() => !routesToOther(), 1_000)).toBe(true);
});

test.each([
  ["full", { nodes: 5 }],
  ["partial", { nodes: 16, viewSize: 10 }],
] as const)(
  "a restarted agent without endpoints drops the inherited routes to dead members, with a %s view",
  async (_view, options) => {
    await using fleet = await OneVolume.empty(options);
    const { world } = fleet;
    await world.run(12_000);
    const spec = { ...key, template: templateOf("shop", 0), replicas: 5, place: { perNode: 1 } };
    await fleet.declare({ ...spec, guarantee: "exclusive" });
    await world.until(() => world.running().length === 5, 10_000);
    await world.run(3_000);
    const { node } = defined(world.running()[0], "a replica");
    const targets = () =>
      [...node.routes.services.values()]
        .flatMap(({ replicas }) => replicas)
        .filter((one) => one.node !== node.id);
    expect(targets()).toHaveLength(4);
    const checker = new NetworkChecker(world);
    world.killAgent(node);
    isolate(world, node);
    await world.startAgent(node);
    await world.until(() => (checker.check(), false), 15_000, 250);
    expect(checker.violations).toEqual([]);
    expect(targets()).toEqual([]);
  },
);
