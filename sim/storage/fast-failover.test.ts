/** Tests `failover: fast`: F1 to F4 of docs/internals/protocols/replication.md, and planned work. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { isCause } from "../../src/model/causes/parse.ts";
import { leaseMs } from "../../src/model/cohort/lease.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { timeShutdown } from "../fleet/reboot-harness.ts";
import { isolate } from "../workloads/exclusive.ts";
import type { SimulatedNode, WorldOptions } from "../world/world.ts";
import { copiesOf, copyOn, rolesOf, settlesOn } from "./copy-commands.ts";
import { key, OneVolume, replicatedSpec } from "./one-volume.ts";

const fast: DeploymentSpec = { ...replicatedSpec(), failover: "fast" };
const failoverMsMax = 2_500;

const leads = ({ agent }: SimulatedNode): boolean => agent?.cohorts()[0]?.isLeader === true;

async function start(options: Partial<WorldOptions> = {}, primaryLeads?: boolean): Promise<OneVolume> {
  const fleet = await OneVolume.start(fast, options);
  await fleet.world.run(5_000);
  if (primaryLeads === undefined || leads(fleet.primary) === primaryLeads) return fleet;
  const to = primaryLeads ? defined(fleet.world.nodes.find(leads), "a leader") : fleet.secondary;
  const from = fleet.primary;
  await fleet.request((agent) => agent.moves.begin({ ...key, replica: 0, to: to.name }, {}));
  await settlesOn(fleet, [to, from]);
  await fleet.world.run(5_000);
  expect(leads(to)).toBe(primaryLeads);
  return fleet;
}

function startsOn(fleet: OneVolume, node: SimulatedNode): Promise<number> {
  return fleet.until(`an instance on ${node.name}`, () =>
    fleet.world.running().some((one) => one.node === node),
  );
}

/** Counts the fast failovers in the longest history that a node has. */
function fastFailovers({ world }: OneVolume): number {
  const histories = world.live.map(({ agent }) => agent?.cohorts()[0]?.state?.history ?? []);
  return Math.max(
    ...histories.map((all) => all.filter(({ cause }) => isCause(cause, "fast-failover")).length),
  );
}

async function cutOff({ world }: OneVolume, node: SimulatedNode, forMs: number): Promise<void> {
  isolate(world, node);
  await world.run(forMs);
  world.net.healAll();
}

async function expectSameInstance(fleet: OneVolume, act: () => Promise<unknown>): Promise<void> {
  const { machine } = fleet.primary;
  const containers = () => machine.all().map(({ spec, status }) => `${spec.id} ${status.phase}`);
  const before = containers();
  await act();
  await fleet.world.run(2 * leaseMs);
  expect(containers()).toEqual(before);
  expect(fastFailovers(fleet)).toBe(0);
  await fleet.write("later");
}

test.each([false, true])(
  "the secondary starts without a timeout's delay (primary leads: %p)",
  async (isLeader) => {
    for (const seed of [1, 2, 3]) {
      await using fleet = await start({ seed }, isLeader);
      const [primary, secondary] = rolesOf(fleet);
      fleet.world.powerOff(primary);
      expect(await startsOn(fleet, secondary)).toBeLessThan(failoverMsMax);
      expect(await fleet.write("second")).toBeLessThan(100);
      expect(fleet.files()).toEqual(["first", "second"]);
      expect(fastFailovers(fleet)).toBe(1);
    }
  },
);

test.each([false, true])(
  "F1: an old primary that returns at once syncs nothing (it led: %p)",
  async (isLeader) => {
    await using fleet = await start({}, isLeader);
    const { world, primary, secondary } = fleet;
    const mount = defined([...primary.disks.mounts.values()][0], "a mount");
    isolate(world, primary);
    await startsOn(fleet, secondary);
    expect(world.running()).toHaveLength(2);
    const synced = mount.write("data/stale", "x").then((isWritten) => isWritten && mount.flush());
    world.net.healAll();
    expect(await world.settle(synced, leaseMs)).toBe(false);
    await settlesOn(fleet, [secondary, primary], leaseMs);
    expect(await fleet.failOver()).toEqual(["first"]);
  },
);

test("a secondary that is no voter sends no request to the dead voter", async () => {
  for (const seed of [1, 2, 3, 4]) {
    await using fleet = await start({ nodes: 7, seed });
    const [primary, secondary] = rolesOf(fleet);
    fleet.world.powerOff(primary);
    await fleet.until("the break", () => fastFailovers(fleet) === 1);
    expect(await startsOn(fleet, secondary)).toBeLessThan(700);
  }
});

test("the lease ends an old instance that stays cut off", async () => {
  await using fleet = await start();
  const [primary, secondary] = rolesOf(fleet);
  await cutOff(fleet, primary, leaseMs);
  expect(fleet.world.running().map(({ node }) => node.name)).toEqual([secondary.name]);
});

test("F2: an early break that follows the primary's begin in the log restarts nothing", async () => {
  await using fleet = await start({}, false);
  const { world, primary } = fleet;
  const { syncMs } = primary;
  await expectSameInstance(fleet, async () => {
    // The `begin` is still uncommitted when the leader learns of the death.
    for (const node of world.nodes) if (leads(node) || node === primary) node.syncMs = [1_500, 1_500];
    primary.disks.mounts.forEach(({ link }) => link?.reset());
    await world.run(300);
    for (const node of world.nodes) node.syncMs = syncMs;
    await cutOff(fleet, primary, 2_500);
  });
});

test("F3: the only current copy keeps its replica through a short cut", async () => {
  await using fleet = await start();
  fleet.world.diskLinks.blocked.add(fleet.secondary.host);
  await fleet.write("alone");
  await expectSameInstance(fleet, () => cutOff(fleet, fleet.primary, 2_500));
});

test("F3: an outdated copy never takes over, and the wait adds nothing to the log", async () => {
  await using fleet = await start();
  const [primary, secondary, third] = rolesOf(fleet);
  const { world } = fleet;
  world.powerOff(secondary);
  await fleet.write("alone");
  world.powerOff(primary);
  await world.startAgent(secondary);
  await world.run(90_000);
  const index = () => defined(third.agent?.cohorts()[0]?.state, "a state").index;
  const before = index();
  await world.run(60_000);
  expect([fleet.replica, index()]).toEqual([undefined, before]);
  await world.startAgent(primary);
  await startsOn(fleet, primary);
  expect(fleet.files()).toEqual(["alone", "first"]);
});

test("F3: a cut between two machines restarts nothing", async () => {
  await using fleet = await start({ nodes: 2 });
  await expectSameInstance(fleet, () => cutOff(fleet, fleet.primary, 20_000));
});

test.each([false, true])(
  "F4: without fast, the next instance awaits the old lease (new leader: %p)",
  async (elects) => {
    await using fleet = await start({ nodes: 5, failureTimeoutFactor: 3 }, false);
    const { world, primary, secondary } = fleet;
    isolate(world, primary);
    await startsOn(fleet, secondary);
    const known = world.running().map(({ promise }) => promise);
    const spec = replicatedSpec();
    const updated = { ...spec, template: { ...spec.template, stopTimeoutMs: 1_234 } };
    const { deployments } = defined(secondary.agent, "an agent");
    await world.settle(deployments.declare(updated, { requestId: "lease", createOnly: false }), 5_000);
    if (elects) {
      const leader = defined(world.nodes.find(leads), "a leader");
      world.killAgent(leader);
      await world.startAgent(leader);
    }
    await fleet.until("the next instance", () =>
      world.running().some(({ promise }) => !known.includes(promise)),
    );
    expect(world.running()).toHaveLength(1);
  },
);

test("removing and adding fast restarts nothing, and the default waits for the lease", async () => {
  await using fleet = await start();
  await expectSameInstance(fleet, async () => {
    for (const spec of [replicatedSpec(), fast, replicatedSpec()]) await fleet.declare(spec);
  });
  const [primary, secondary] = rolesOf(fleet);
  isolate(fleet.world, primary);
  expect(await startsOn(fleet, secondary)).toBeGreaterThan(leaseMs);
});

test("a planned restart of the agent restarts nothing, even with a cut, and fast applies afterwards", async () => {
  await using fleet = await start();
  const { world, primary, secondary } = fleet;
  await expectSameInstance(fleet, async () => {
    await world.settle(world.stopForRestart(primary), leaseMs);
    await world.run(20_000);
    await cutOff(fleet, primary, 5_000);
    await world.run(20_000);
    await world.startAgent(primary);
  });
  await fleet.hasCurrent(2);
  world.powerOff(primary);
  expect(await startsOn(fleet, secondary)).toBeLessThan(failoverMsMax);
});

test("an agent that crashes or pauses briefly keeps its replica", async () => {
  await using fleet = await start();
  const { world, primary } = fleet;
  await expectSameInstance(fleet, async () => world.stopAgent(primary, 3_000));
  await expectSameInstance(fleet, async () => {
    world.killAgent(primary);
    await world.run(2_000);
    await world.startAgent(primary);
  });
});

test("a reboot hands over without a failover, and resyncs incrementally", async () => {
  await using fleet = await start();
  const { world, primary, secondary, resyncs } = fleet;
  await timeShutdown(world, primary);
  await world.run(30_000);
  await world.startAgent(primary);
  await settlesOn(fleet, [secondary, primary]);
  expect(new Set(fleet.resyncs.slice(resyncs.length))).toEqual(new Set(["incremental"]));
  expect(fastFailovers(fleet)).toBe(0);
});

test("a failure timeout factor tolerates a longer cut, and the failover still skips the lease", async () => {
  await using fleet = await start({ failureTimeoutFactor: 5 });
  const [primary, secondary] = rolesOf(fleet);
  await expectSameInstance(fleet, () => cutOff(fleet, primary, 2_500));
  fleet.world.powerOff(primary);
  expect(await startsOn(fleet, secondary)).toBeLessThan(5 * failoverMsMax);
});

test.each([1, 2])("the loss of another machine (role %d) restarts nothing", async (role) => {
  await using fleet = await start({}, false);
  await expectSameInstance(fleet, async () => fleet.world.powerOff(defined(rolesOf(fleet)[role], "a node")));
});

test("a cut between the two copies alone restarts nothing", async () => {
  await using fleet = await start({}, false);
  const { world, primary, secondary } = fleet;
  await expectSameInstance(fleet, async () => world.net.cut(primary.id, secondary.id));
});

test.each(["lost", "unmountable"])("the old primary continues if the other copy proves %s", async (fault) => {
  await using fleet = await start();
  const [primary, secondary] = rolesOf(fleet);
  if (fault === "lost") secondary.disks.copies.clear();
  else secondary.disks.failsMounts = true;
  const promise = fleet.replica?.promise;
  await cutOff(fleet, primary, 4_000);
  expect(await fleet.replaced(promise)).toBeLessThan(leaseMs);
  expect([fastFailovers(fleet), fleet.primary.name, fleet.files()]).toEqual([1, primary.name, ["first"]]);
});

test("a short cut does not choose between copies that are known to differ", async () => {
  await using fleet = await start();
  copyOn(fleet.secondary).image.write("data/first", "damaged");
  await fleet.request((agent, options) => agent.deployments.verifyCopies(key, undefined, options));
  await fleet.until("a difference", async () => (await copiesOf(fleet)).difference !== undefined);
  await expectSameInstance(fleet, () => cutOff(fleet, fleet.primary, 2_500));
});
