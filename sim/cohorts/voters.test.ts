/** Cohorts keep enough voters during drains, and regain them after restarts. */
import { afterEach, expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import type { Availability } from "../../src/model/fleet/member.ts";
import { directoryChannel } from "../../src/node/fleet/directory/directory.ts";
import { seeds } from "../../test/rounds.ts";
import { missingVoters } from "../checkers/voters.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { injectFault } from "../workloads/exclusive.ts";
import { repairAll } from "../workloads/stores.ts";
import type { Doubles, SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

let requests = 0;

async function isWritable(withinMs = 20_000): Promise<boolean> {
  const requestId = `r${++requests}`;
  const value = { key: "k", bytes: Buffer.from(requestId), secret: false };
  const written = agent().stores.put({ namespace: "shop", name: "web" }, value, {}, { requestId });
  return (await world.settle(written, withinMs))?.ok === true;
}

async function bootWithStore(nodes: number, seed = 1, doubles: Doubles = {}): Promise<void> {
  await bootWorld({ seed, nodes, doubles });
  await world.run(2_000);
  expect(await isWritable()).toBe(true);
  await world.run(2_000);
}

async function setAvailability(node: SimulatedNode, availability: Availability): Promise<void> {
  await world.settle(agentOf(node).fleet.availabilities.set(node.name, availability), 5_000);
  await world.run(5_000);
}

async function leave(node: SimulatedNode): Promise<void> {
  world.leave(node);
  expect(await world.until(() => node.isGone, 7_000)).toBe(true);
}

test.each([1, 2, 3])("with n1 of three nodes drained, a store survives the loss of n%d", async (lost) => {
  await bootWithStore(3);
  await setAvailability(world.node(1), "draining");
  world.powerOff(world.node(lost));
  await world.run(10_000);
  expect(await isWritable()).toBe(true);
});

test.each([
  { drained: [1], leaving: [1, 2] },
  { drained: [1, 2], leaving: [1, 2] },
  { drained: [2, 3], leaving: [1, 2] },
])("with $drained of three nodes drained, $leaving can leave in turn", async ({ drained, leaving }) => {
  await bootWithStore(3);
  for (const index of drained) await setAvailability(world.node(index), "draining");
  for (const index of leaving) await leave(world.node(index));
  await world.run(3_000);
  expect(await isWritable()).toBe(true);
});

test("with two nodes, a write waits until the drained node has it too", async () => {
  await bootWithStore(2);
  await setAvailability(world.node(2), "draining");
  expect(await isWritable(200)).toBe(true);
  world.net.cut(world.node(1).id, world.node(2).id);
  expect(await isWritable(200)).toBe(false);
});

test("a restarted sole voter promotes a learner that caught up while the directory confirmed the leader", async () => {
  await bootWithStore(2, 1, {
    transport: (inner) => ({
      ...inner,
      post: (to, channel, payload) => {
        const delayMs = channel === directoryChannel ? 140 : 0;
        world.clock.at(world.clock.now() + delayMs, () => inner.post(to, channel, payload));
      },
    }),
  });
  world.powerOff(world.node(1));
  await world.run(10_000);
  await world.startAgent(world.node(1));
  await world.run(10_000);
  await leave(world.node(1));
  expect(await isWritable()).toBe(true);
});

test.each(seeds(2, 60))(
  "seed %d: a store has three voters after overlapping drains and faults",
  async (seed) => {
    await bootWithStore(5, seed);
    const rng = createRng(seed * 31);
    for (let round = 0; round < 20; round++) {
      const node = world.node(1 + rng.int(5));
      if (node.agent !== undefined && !node.life.isStopped)
        await setAvailability(node, rng.int(2) === 0 ? "draining" : "open");
      await (round % 4 === 3 ? repairAll(world) : injectFault(world, rng));
    }
    await world.run(60_000);
    expect(missingVoters(world)).toBeUndefined();
    expect(await isWritable()).toBe(true);
  },
);

test("a restarted sole voter replaces a learner that died before the restart", async () => {
  await bootWithStore(2);
  const [voter, learner] = world.nodes.toSorted(
    (a, b) => Number(agentOf(b).cohorts()[0]?.isLeader) - Number(agentOf(a).cohorts()[0]?.isLeader),
  ) as [SimulatedNode, SimulatedNode];
  world.powerOff(learner);
  world.killAgent(voter);
  await world.startAgent(voter);
  for (const node of [world.addNode(), world.addNode()]) await world.startAgent(node);
  await world.until(() => missingVoters(world) === undefined, 60_000);
  expect(missingVoters(world)).toBeUndefined();
});
