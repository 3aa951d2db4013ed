/** A replica on a network volume, and each replica with `ordinals`, never runs twice. */
import { expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { seeds } from "../../test/rounds.ts";
import { isolate } from "../workloads/exclusive.ts";
import { musterIn } from "./command-line.ts";
import type { SimulatedNode } from "../world/world.ts";
import { data, key, OneVolume, plainSpec } from "./one-volume.ts";

const mounts = [{ ...data, remote: { type: "nfs", device: "10.0.0.9:/db" } }] as const;
const writer = plainSpec(mounts);
const updated = { ...writer, template: singleContainer({ image: "web", env: { VERSION: "2" }, mounts }) };
const numbered: DeploymentSpec = { ...plainSpec([]), replicas: 3, ordinals: "stable" };

async function start(spec: DeploymentSpec, nodes = 3, seed = 1): Promise<OneVolume> {
  const fleet = await OneVolume.empty({ nodes, seed, recoverAfterMs: 5_000 });
  await fleet.world.run(12_000);
  await fleet.apply(spec);
  await fleet.world.run(15_000);
  return fleet;
}

/** Returns the most instances that run at a time. */
async function mostWithin({ world }: OneVolume, ms: number): Promise<number> {
  let most = 0;
  await world.until(() => (most = Math.max(most, world.running().length)) < 0, ms);
  return most;
}

const promises = ({ world }: OneVolume) => world.running().map(({ promise }) => promise);
const agentOf = (node: SimulatedNode) => defined(node.agent, "an agent");
const otherThan = ({ world }: OneVolume, node: SimulatedNode) =>
  defined(
    world.live.find((one) => one !== node),
    "another node",
  );

let requests = 0;
async function declareOn({ world }: OneVolume, node: SimulatedNode, spec: DeploymentSpec): Promise<void> {
  const options = { requestId: `w${++requests}`, createOnly: false };
  const response = await world.settle(agentOf(node).deployments.declare(spec, options), 30_000);
  expect(response).toMatchObject({ ok: true });
}

async function confirm({ world }: OneVolume): Promise<void> {
  const response = await world.settle(agentOf(defined(world.live[0], "a node")).fleet.confirmOff(), 30_000);
  expect(response).toMatchObject({ ok: true });
}

for (const [name, spec, nodes] of [
  ["a writer", writer, 3],
  ["a writer among five machines", writer, 5],
  ["numbered replicas", numbered, 3],
] as const)
  test(`whichever machine is cut off, the instances of ${name} stay the same`, async () => {
    await using fleet = await start(spec, nodes);
    const before = promises(fleet);
    for (const node of fleet.world.nodes) {
      isolate(fleet.world, node);
      expect(await mostWithin(fleet, 25_000)).toBe(spec.replicas);
      fleet.world.net.healAll();
      expect(await mostWithin(fleet, 40_000)).toBe(spec.replicas);
      expect(promises(fleet)).toEqual(before);
    }
    const fromRecord = fleet.lines.some((line) => /recovered after quorum loss.*record/.test(line));
    expect(fromRecord).toBe(nodes === 5);
  });

test("no change starts a second writer while the first one's machine is silent", async () => {
  await using fleet = await start(writer);
  const { node, promise } = defined(fleet.replica, "the writer");
  isolate(fleet.world, node);
  await fleet.world.run(15_000);
  for (const spec of [updated, { ...updated, replicas: 0 }, updated]) {
    await declareOn(fleet, otherThan(fleet, node), spec);
    expect(await mostWithin(fleet, 10_000)).toBe(1);
    expect(promises(fleet)).toEqual([promise]);
  }
  const deletion = agentOf(otherThan(fleet, node)).deployments.delete(key, { requestId: "delete" });
  expect(await fleet.world.settle(deletion, 30_000)).toMatchObject({
    error: { message: expect.stringContaining(`may still be running on ${node.name}`) },
  });
  fleet.world.net.healAll();
  expect(await mostWithin(fleet, 60_000)).toBe(1);
  expect(promises(fleet)).toHaveLength(1);
  expect(promises(fleet)).not.toEqual([promise]);
});

test("a machine that was cut off during an update starts no second writer as it returns", async () => {
  await using fleet = await start(writer);
  const { primary } = fleet;
  isolate(fleet.world, otherThan(fleet, primary));
  await fleet.world.run(15_000);
  await declareOn(fleet, primary, updated);
  expect(await mostWithin(fleet, 20_000)).toBe(1);
  const before = promises(fleet);
  fleet.world.net.healAll();
  expect(await mostWithin(fleet, 60_000)).toBe(1);
  expect(promises(fleet)).toEqual(before);
});

test("a writer waits for its dead machine until the confirmation, and does not restart when that machine boots", async () => {
  await using fleet = await start(writer);
  const { primary } = fleet;
  fleet.world.powerOff(primary);
  expect(await mostWithin(fleet, 30_000)).toBe(0);
  expect((await fleet.view())?.unplaced.join()).toContain(
    `replica 0 waits for ${primary.name}, because an earlier instance may still run; start ${primary.name} again or, if the lost machines are off, run muster recover --lost-are-off`,
  );
  await confirm(fleet);
  expect(await fleet.replaced(undefined)).toBeLessThan(3_000);
  const before = promises(fleet);
  isolate(fleet.world, primary);
  await fleet.world.startAgent(primary);
  expect(await mostWithin(fleet, 10_000)).toBe(1);
  fleet.world.net.healAll();
  expect(await mostWithin(fleet, 30_000)).toBe(1);
  expect(promises(fleet)).toEqual(before);
});

test("a writer starts again on its rebooted machine", async () => {
  await using fleet = await start(writer);
  const { node, promise } = defined(fleet.replica, "the writer");
  fleet.world.powerOff(node);
  await fleet.world.run(20_000);
  await fleet.world.startAgent(node);
  expect(await fleet.replaced(undefined)).toBeLessThan(8_000);
  expect(promises(fleet)).toEqual([promise]);
});

test("a replaced writer's dead machine does not block an update after the confirmation has ended", async () => {
  await using fleet = await start(writer, 5);
  const other = otherThan(fleet, fleet.primary);
  for (const node of [fleet.primary, other]) fleet.world.powerOff(node);
  await confirm(fleet);
  await fleet.replaced(undefined);
  await fleet.world.startAgent(other);
  await fleet.world.run(10_000);
  await fleet.apply(updated);
  expect(promises(fleet)).toHaveLength(1);
  await fleet.delete();
});

test.each([2, 3])(
  "a clean shutdown of one of %d machines moves a writer, which stops first",
  async (nodes) => {
    await using fleet = await start(writer, nodes);
    const { primary } = fleet;
    const shutdown = fleet.world.shutDown(primary);
    expect(await mostWithin(fleet, 20_000)).toBe(1);
    await fleet.world.settle(shutdown, 100_000);
    expect(fleet.primary).not.toBe(primary);
  },
);

test.each([1, 2])("seed %d: two machines that reboot into a partition run no second writer", async (seed) => {
  await using fleet = await start(writer, 3, seed);
  const { world } = fleet;
  const last = otherThan(fleet, fleet.primary);
  const rebooted = world.nodes.filter((node) => node !== last);
  // The last machine receives the announcements, but no later log entry.
  const shutdowns = Promise.all(rebooted.map((node) => world.shutDown(node)));
  await world.run(10 * seed);
  isolate(world, last);
  await world.settle(shutdowns, 200_000);
  await world.run(30_000);
  for (const node of rebooted) await world.startAgent(node);
  expect(await mostWithin(fleet, 40_000)).toBeLessThanOrEqual(1);
  world.net.healAll();
  expect(await mostWithin(fleet, 60_000)).toBe(1);
});

test.each(["heal", "confirmation"])(
  "an award that a cut-off leader could not commit waits for the %s",
  async (end) => {
    await using fleet = await start(writer, 3, 2);
    const { world } = fleet;
    const leader = defined(
      world.nodes.find((node) =>
        agentOf(node)
          .cohorts()
          .some(({ isLeader }) => isLeader),
      ),
      "a leader",
    );
    await declareOn(fleet, leader, { ...writer, replicas: 0 });
    await world.run(5_000);
    const awardedTo = () =>
      agentOf(leader).cohorts()[0]?.remains()?.state.promises.values().next().value?.node;
    world.afterEvent = () => {
      if (awardedTo() !== leader.id) return;
      isolate(world, leader);
      world.afterEvent = () => {};
    };
    await declareOn(fleet, leader, writer);
    expect(await mostWithin(fleet, 20_000)).toBe(1);
    const { out, errors } = await musterIn({ world, agent: agentOf(leader) }, "ps");
    expect(out + errors).toContain("because an earlier instance may still run");
    if (end === "heal") world.net.healAll();
    else {
      for (const node of world.nodes) if (node !== leader) world.powerOff(node);
      await confirm(fleet);
    }
    expect(await mostWithin(fleet, 40_000)).toBe(1);
    expect(promises(fleet)).toHaveLength(1);
  },
);

test("a writer's wait is still explained once the member list has dropped its machine", async () => {
  await using fleet = await start(writer, 5);
  fleet.world.powerOff(fleet.primary);
  await fleet.world.run(20_000);
  fleet.world.skip(3_700_000);
  await fleet.world.run(20_000);
  expect((await fleet.view())?.unplaced.join()).toContain("muster recover --lost-are-off");
});

test("a deletion during the restart of a writer's agent advises a retry", async () => {
  await using fleet = await start(writer);
  const { world, primary } = fleet;
  await world.settle(world.stopForRestart(primary), 60_000);
  await world.run(3_000);
  const deletion = agentOf(otherThan(fleet, primary)).deployments.delete(key, { requestId: "delete" });
  expect(await world.settle(deletion, 30_000)).toMatchObject({
    error: { next: `try again once ${primary.name} responds` },
  });
});

test("a replica that starts first in updates still fails over", async () => {
  await using fleet = await start({ ...writer, update: { order: "start-first" } });
  fleet.world.powerOff(fleet.primary);
  expect(await fleet.replaced(undefined)).toBeLessThan(10_000);
});

test.each(seeds(2, 40))("seed %d: no slot runs twice during random faults and changes", async (seed) => {
  const rng = createRng(seed);
  const spec = seed % 2 === 0 ? writer : numbered;
  await using fleet = await start(spec, 2 + rng.int(5), seed);
  const { world } = fleet;
  const twice = new Set<string>();
  world.afterEvent = () => {
    const slots = world.running().map(({ replica }) => (spec === writer ? 0 : replica));
    if (new Set(slots).size < slots.length) twice.add(promises(fleet).join());
  };
  const any = (): SimulatedNode => world.node(1 + rng.int(world.nodes.length));
  const repair = async (): Promise<void> => {
    world.net.healAll();
    for (const node of world.nodes) if (node.agent === undefined) await world.startAgent(node);
  };
  const declare = async (replicas: number): Promise<void> => {
    const env = { VERSION: `${rng.int(100)}` };
    const template = singleContainer({ image: "web", env, mounts: spec === writer ? mounts : [] });
    const options = { requestId: `w${++requests}`, createOnly: false };
    const request = any().agent?.deployments.declare({ ...spec, replicas, template }, options);
    if (request !== undefined) await world.settle(request.catch(String), 10_000);
  };
  const steps = [
    () => isolate(world, any()),
    () => {
      const node = any();
      if (node.isPowered) world.powerOff(node);
    },
    () => declare(spec.replicas),
    () => declare(rng.int(2) * spec.replicas),
    repair,
  ];
  for (let step = 0; step < 14; step++) {
    await steps[rng.int(steps.length)]?.();
    await world.run(rng.int(15_000));
  }
  await repair();
  await world.run(30_000);
  await declareOn(fleet, any(), spec);
  await fleet.until("all replicas", () => world.running().length === spec.replicas);
  expect([...twice]).toEqual([]);
});

test("ps says that a writer stops with its machine, and then how to end the wait", async () => {
  await using fleet = await start(writer);
  const { world, primary } = fleet;
  const agent = agentOf(otherThan(fleet, primary));
  const ps = async (): Promise<string> => {
    const { out, errors } = await musterIn({ world, agent }, "ps");
    return out + errors;
  };
  expect(await ps()).toContain("until its machine is known to be off, because only one may write to data");
  world.powerOff(primary);
  await world.run(10_000);
  const waiting = await ps();
  expect(waiting).toContain(`waits for ${primary.name}, because an earlier instance may still run`);
  expect(waiting).toContain("muster recover --lost-are-off");
});
