/** How long a replica with data waits once a quorum and a current copy are back. */
import { expect, test } from "bun:test";
import { expiryWaitMs, leaseMs } from "../../src/model/cohort/lease.ts";
import type { ContainerRuntime } from "../../src/ports/container-runtime.ts";
import type { Store } from "../../src/ports/store.ts";
import { isolate } from "../workloads/exclusive.ts";
import type { SimulatedNode, WorldOptions } from "../world/world.ts";
import { key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";
import { held, startShared, users, usersRun, volume } from "./shared-copies-harness.ts";

/** Covers an election, the check of the silent peer, and a mount. */
const startMs = 7_000;

/** Cuts the power of all machines, and boots all but the primary. Returns the former secondary. */
async function blackOut(fleet: OneVolume): Promise<SimulatedNode> {
  const { world, primary, secondary } = fleet;
  await world.run(5_000);
  for (const node of world.nodes) world.powerOff(node);
  for (const node of world.nodes) if (node !== primary) await world.startAgent(node);
  return secondary;
}

test.each([1, 2, 4])(
  "after a blackout, the secondary waits for the lease and no longer, with a failure timeout factor of %d",
  async (failureTimeoutFactor) => {
    await using fleet = await OneVolume.start(replicatedSpec(), { failureTimeoutFactor });
    await fleet.hasCurrent(2);
    const secondary = await blackOut(fleet);
    const tookMs = await fleet.until("a replica", () => fleet.replica !== undefined, 90_000);
    const waitMs = expiryWaitMs(leaseMs * failureTimeoutFactor);
    expect(tookMs).toBeWithin(waitMs, waitMs + startMs);
    expect(fleet.primary).toBe(secondary);
    expect(fleet.files()).toEqual(["first"]);
  },
);

test("a machine of two that has rebooted recovers the replica after one lease", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 2 });
  await fleet.hasCurrent(2);
  await blackOut(fleet);
  await fleet.world.run(15_000);
  await fleet.request((agent) => agent.deployments.recover(key, true));
  const tookMs = await fleet.until("a replica", () => fleet.replica !== undefined);
  expect(tookMs).toBeLessThan(expiryWaitMs() + startMs);
});

test("after a blackout, the users of a shared volume start with the volume", async () => {
  await using fleet = await startShared([volume(), ...users(held())]);
  const tookMs = await usersRun(fleet, await blackOut(fleet));
  expect(tookMs).toBeLessThan(expiryWaitMs() + startMs);
});

test("a primary that is only cut off from the rebooted machines has stopped before the secondary starts", async () => {
  // The primary's clock is as slow, and the others' as fast, as the leases allow.
  for (const clockRates of [
    [0.9, 1.1, 1.1],
    [1.1, 0.9, 1.1],
    [1.1, 1.1, 0.9],
  ]) {
    await using fleet = await OneVolume.start(replicatedSpec(), { clockRates });
    await fleet.hasCurrent(2);
    const { world, primary, secondary } = fleet;
    isolate(world, primary);
    const others = world.nodes.filter((node) => node !== primary);
    for (const node of others) world.powerOff(node);
    for (const node of others) await world.startAgent(node);
    await fleet.until("the failover", () => world.running().some(({ node }) => node === secondary));
    expect(world.running()).toHaveLength(1);
  }
});

/** Returns the options of a fleet whose runtime creates no container on the nodes in `broken`. */
function withBrokenRuntimes(broken: ReadonlySet<SimulatedNode>): Partial<WorldOptions> {
  const runtime = (real: ContainerRuntime, node: SimulatedNode): ContainerRuntime => ({
    ...real,
    create: (...args) => (broken.has(node) ? Promise.reject(new Error("I/O error")) : real.create(...args)),
  });
  return { doubles: { runtime } };
}

const onlyData: Record<string, (options: Partial<WorldOptions>) => Promise<OneVolume>> = {
  "a plain volume": (options) => OneVolume.start(plainSpec(), options),
  "the only current copy": async (options) => {
    const fleet = await OneVolume.start(replicatedSpec(), options);
    await fleet.hasCurrent(2);
    fleet.world.powerOff(fleet.secondary);
    await fleet.write("alone");
    return fleet;
  },
  "a shared replicated volume": (options) => startShared([volume(), ...users(held())], options),
};

test.each(Object.entries(onlyData))(
  "a node with %s that has given up the replica runs it again within seconds of its repair",
  async (_name, start) => {
    const broken = new Set<SimulatedNode>();
    await using fleet = await start(withBrokenRuntimes(broken));
    const { world, primary } = fleet;
    for (const forMs of [10_000, 40_000, 130_000]) {
      broken.add(primary);
      await fleet.request((agent, options) => agent.deployments.restart(key, options));
      await world.run(forMs);
      expect(fleet.replica).toBeUndefined();
      broken.clear();
      const tookMs = await fleet.until("a replica", () => fleet.replica?.node === primary, 120_000);
      expect(tookMs).toBeLessThan(12_000);
    }
  },
);

test("a replica that its primary has given up starts on the other current copy", async () => {
  const broken = new Set<SimulatedNode>();
  await using fleet = await OneVolume.start(replicatedSpec(), withBrokenRuntimes(broken));
  await fleet.hasCurrent(2);
  const { primary, secondary } = fleet;
  broken.add(primary);
  await fleet.request((agent, options) => agent.deployments.restart(key, options));
  await fleet.until("a replica on the secondary", () => fleet.replica?.node === secondary, 20_000);
});

test("a node whose disk was full for minutes starts the replica with its data within seconds", async () => {
  let isFull = false;
  const store = (real: Store): Store => Object.assign(real, { hasFreeSpace: () => !isFull });
  await using fleet = await OneVolume.start(plainSpec(), { doubles: { store } });
  const { world } = fleet;
  for (const forMs of [65_000, 80_000]) {
    await fleet.declare({ ...plainSpec(), replicas: 0 });
    await fleet.until("the end of the replica", () => fleet.replica === undefined);
    isFull = true;
    await fleet.declare(plainSpec());
    await world.run(forMs);
    expect(fleet.replica).toBeUndefined();
    isFull = false;
    expect(await fleet.until("a replica", () => fleet.replica !== undefined)).toBeLessThan(7_000);
  }
});
