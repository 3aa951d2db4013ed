/** A planned agent restart restarts no replica, and keeps the promise of `guarantee: exclusive`. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { expiryWaitMs, leaseMs, leaseWaitMs, restartLeaseMs } from "../../src/model/cohort/lease.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { plannedRestartMs } from "../../src/model/fleet/member.ts";
import { seeds } from "../../test/rounds.ts";
import { ExclusiveChecker } from "../checkers/exclusive.ts";
import { key, OneVolume, plainSpec, replicatedSpec } from "../storage/one-volume.ts";
import { exclusiveStorm, isolate } from "../workloads/exclusive.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { watchRoutes } from "./reboot-harness.ts";

const exclusive = { ...plainSpec([]), guarantee: "exclusive" } as const;
const sigterm = 15;

async function stop(world: World, node: SimulatedNode) {
  return defined(await world.settle(world.stopForRestart(node), 10_000), "the agent's response");
}

function containers(world: World) {
  return world.nodes
    .flatMap(({ machine }) => machine.all())
    .filter(({ status }) => status.phase === "running");
}

function containerIds(world: World): readonly string[] {
  return containers(world).map(({ spec }) => spec.id);
}

async function restartEach(world: World, meanwhile = async () => {}): Promise<void> {
  const before = containerIds(world);
  for (const node of world.nodes) {
    await stop(world, node);
    await world.run(45_000);
    await meanwhile();
    await world.startAgent(node);
    await world.run(12_000);
    expect(containerIds(world)).toEqual(before);
  }
}

async function setFactor(world: World, node: SimulatedNode, factor: number): Promise<void> {
  await stop(world, node);
  node.failureTimeoutFactor = factor;
  await world.startAgent(node);
  await world.run(5_000);
}

function failoverMs(fleet: OneVolume, from: SimulatedNode): Promise<number> {
  return fleet.until("a failover", () => fleet.world.running().some(({ node }) => node !== from), 120_000);
}

test.each([1, 2, 3])(
  "a database on %d machines keeps running and writing while each agent restarts",
  async (nodes) => {
    await using fleet = await OneVolume.start(replicatedSpec(), { nodes });
    await fleet.world.run(5_000);
    const resyncs = fleet.resyncs.length;
    await restartEach(fleet.world, async () => expect(await fleet.write("during")).toBeLessThan(100));
    expect(fleet.resyncs).toHaveLength(resyncs);
  },
);

test("the restart of the only voter extends the lease on the other machine", async () => {
  await using fleet = await OneVolume.declared({ ...exclusive, replicas: 2 }, { nodes: 2 });
  await fleet.world.run(5_000);
  expect(new Set(fleet.world.running().map(({ node }) => node)).size).toBe(2);
  await restartEach(fleet.world);
});

test("a database keeps running while all agents restart together", async () => {
  await using fleet = await OneVolume.start();
  const { world } = fleet;
  const before = containerIds(world);
  await world.settle(Promise.all(world.nodes.map((node) => world.stopForRestart(node))), 10_000);
  await world.run(30_000);
  for (const node of world.nodes) await world.startAgent(node);
  await world.run(60_000);
  expect(containerIds(world)).toEqual(before);
});

test.each([2, 3])("a stateless replica on %d machines stays in place and keeps its routes", async (nodes) => {
  const web = {
    ...plainSpec(),
    template: singleContainer({
      image: "web",
      ports: [{ container: 80, published: 8080, protocol: "tcp" }],
    }),
  };
  await using fleet = await OneVolume.declared(web, { nodes, recoverAfterMs: 5_000 });
  const { world, primary } = fleet;
  await world.run(5_000);
  const before = containerIds(world);
  const routes = Object.assign(watchRoutes(world), { except: primary });
  expect(await stop(world, primary)).toEqual({});
  await world.run(45_000);
  expect(world.live[0]?.agent?.fleet.nodes().find(({ id }) => id === primary.id)?.isRestarting).toBe(true);
  await world.startAgent(primary);
  await world.run(20_000);
  expect([containerIds(world), [...routes.failures]]).toEqual([before, []]);
});

test.each([{ nodes: 2 }, { nodes: 3, behindNat: [3] }])(
  "agents that restart together wait for the slowest one: %j",
  async (options) => {
    await using fleet = await OneVolume.start(replicatedSpec(), { ...options, recoverAfterMs: 5_000 });
    const { world } = fleet;
    await fleet.declare({ ...plainSpec([]), name: "web", replicas: options.nodes });
    await world.run(5_000);
    const before = [containerIds(world), fleet.resyncs];
    for (const slowest of world.nodes) {
      await world.settle(Promise.all(world.nodes.map((node) => world.stopForRestart(node))), 10_000);
      for (const node of world.nodes) if (node !== slowest) await world.startAgent(node);
      await world.run(45_000);
      expect([containerIds(world), fleet.resyncs]).toEqual(before);
      await world.startAgent(slowest);
      await world.run(10_000);
    }
    expect([containerIds(world), fleet.resyncs]).toEqual(before);
  },
);

test.each([0, 100, 1_000])(
  "a restart %d ms after the other agent's return extends the leases again",
  async (gapMs) => {
    await using fleet = await OneVolume.declared({ ...exclusive, replicas: 2 }, { nodes: 2 });
    const { world } = fleet;
    await world.run(5_000);
    const before = containerIds(world);
    for (const node of [...world.nodes, ...world.nodes]) {
      await stop(world, node);
      await world.run(45_000);
      await world.startAgent(node);
      await world.run(gapMs);
    }
    expect(containerIds(world)).toEqual(before);
  },
);

test("replicas behind NAT keep running while their agents and their only relay restart", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { behindNat: [2, 3], recoverAfterMs: 5_000 });
  const { world } = fleet;
  await fleet.declare({ ...plainSpec([]), name: "web", replicas: 3 });
  await world.run(5_000);
  const [before, resyncs] = [containerIds(world), fleet.resyncs];
  await restartEach(world, async () => expect(containerIds(world)).toEqual(before));
  expect(fleet.resyncs).toEqual(resyncs);
});

test("an agent that returns without a quorum takes over the stop from the guard", async () => {
  await using fleet = await OneVolume.declared(exclusive);
  const { world, primary } = fleet;
  await stop(world, primary);
  isolate(world, primary);
  await world.run(50_000);
  await world.startAgent(primary);
  await fleet.until("the stop", () => fleet.replica === undefined, restartLeaseMs - 50_000);
  expect(fleet.lines.filter((line) => line.includes("stopping a container"))).toHaveLength(1);
});

test("a second restart without a quorum reports the rest of the first restart's lease", async () => {
  await using fleet = await OneVolume.declared(exclusive);
  const { world, primary } = fleet;
  await stop(world, primary);
  isolate(world, primary);
  await world.run(20_000);
  await world.startAgent(primary);
  const { leases } = await stop(world, primary);
  const stoppedMs = await fleet.until("the stop", () => fleet.replica === undefined);
  expect(leases?.[0]?.stopsInMs).toBeWithin(stoppedMs - 1_000, stoppedMs);
});

test("the status promises no replacement for a replica whose only volume is on the dead machine", async () => {
  await using fleet = await OneVolume.declared({ ...plainSpec(), guarantee: "exclusive" });
  const { world, primary } = fleet;
  await stop(world, primary);
  world.powerOff(primary);
  await fleet.shows("is dead");
  expect(JSON.stringify(await fleet.view())).not.toContain("is replaced");
});

test("the long lease ends when the agent returns", async () => {
  await using fleet = await OneVolume.declared(exclusive);
  const { world, primary } = fleet;
  const checker = new ExclusiveChecker(world);
  await stop(world, primary);
  await world.startAgent(primary);
  await world.run(5_000);
  isolate(world, primary);
  expect(await failoverMs(fleet, primary)).toBeLessThan(leaseWaitMs + 5_000);
  expect([...checker.violations]).toEqual([]);
});

test("every later leader waits for the long lease of a partitioned machine, and the status says so", async () => {
  await using fleet = await OneVolume.declared(exclusive);
  const { world, primary } = fleet;
  const checker = new ExclusiveChecker(world);
  await stop(world, primary);
  isolate(world, primary);
  const others = world.live;
  for (const node of others) world.powerOff(node);
  for (const node of others) await world.startAgent(node);
  const shownMs = await fleet.shows("is replaced once its lease of");
  expect(shownMs + (await failoverMs(fleet, primary))).toBeWithin(
    restartLeaseMs,
    expiryWaitMs(restartLeaseMs) + 10_000,
  );
  expect([...checker.violations]).toEqual([]);
});

test("a deployment that is deleted and created again waits for the long lease", async () => {
  await using fleet = await OneVolume.declared(exclusive);
  const { world, primary } = fleet;
  await stop(world, primary);
  isolate(world, primary);
  for (let round = 0; round < 2; round++) {
    await world.run(10_000);
    await fleet.request((agent, options) => agent.deployments.delete(key, options));
    await fleet.declare(exclusive);
  }
  await failoverMs(fleet, primary);
  expect(world.running()).toHaveLength(1);
});

test("a deployment whose replica has stopped is created again without a wait for its long lease", async () => {
  await using fleet = await OneVolume.declared(exclusive, { failureTimeoutFactor: 10 });
  await fleet.world.run(5_000);
  await fleet.delete();
  await fleet.declare(exclusive);
  expect(await fleet.replaced(undefined)).toBeLessThan(leaseWaitMs + 5_000);
});

test("a replica whose agent stays away receives its stop signal, and its status names the lease", async () => {
  await using fleet = await OneVolume.declared(exclusive, { nodes: 1 });
  const { world, primary } = fleet;
  const [container] = containers(world);
  const { leases } = await stop(world, primary);
  const stoppedMs = await fleet.until("the stop", () => fleet.replica === undefined, restartLeaseMs);
  for (const ms of [stoppedMs, leases?.[0]?.stopsInMs])
    expect(ms).toBeWithin(plannedRestartMs - 1_000, plannedRestartMs + 1_000);
  expect(container?.signals).toEqual([sigterm]);
  await world.startAgent(primary);
  await fleet.shows("its lease ended: the agent was not running");
  await fleet.replaced(undefined);
});

test("a machine with a higher failure timeout factor survives a stall, and the others wait for its lease", async () => {
  await using fleet = await OneVolume.start();
  const { world, primary } = fleet;
  const checker = new ExclusiveChecker(world);
  const before = containerIds(world);
  await setFactor(world, primary, 3);
  world.stopAgent(primary, 18_000);
  await world.run(60_000);
  expect(containerIds(world)).toEqual(before);
  isolate(world, primary);
  expect(await failoverMs(fleet, primary)).toBeWithin(3 * leaseMs, expiryWaitMs(3 * leaseMs) + 8_000);
  expect([...checker.violations]).toEqual([]);
});

test.each(seeds(3, 40))(
  "seed %d: no replica runs twice in a storm with planned restarts and different factors",
  async (seed) => {
    expect((await exclusiveStorm(seed, { hasLongLeases: true })).problems).toEqual([]);
  },
);
