/** Sequences that once lost data or stopped a replica for good, and that are too rare for a few storms. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { dateByLastWrite } from "../storage/copy-commands.ts";
import type { SimulatedNode } from "../world/world.ts";
import { converge } from "./convergence.ts";
import { powerOff } from "./faults.ts";
import { Fleet } from "./fleet.ts";
import { key, User } from "./user.ts";

async function expectConverged(fleet: Fleet): Promise<void> {
  await converge(fleet);
  expect([...fleet.checker.violations, ...fleet.world.failures]).toEqual([]);
}

/** Starts the database. The secondary's clock is ahead, so the directory lists its copy as the newest data. */
async function start(fleet: Fleet) {
  const user = new User(fleet, false);
  await fleet.world.boot();
  await user.declare();
  await expectConverged(fleet);
  const [primary, secondary] = [fleet.pick(fleet.primaries), fleet.pick(fleet.secondaries)];
  secondary.skewMs = 3_600_000;
  secondary.disks.killDaemons();
  await expectConverged(fleet);
  const third = defined(
    fleet.world.nodes.find((node) => node !== primary && node !== secondary),
    "a third node",
  );
  return { user, primary, secondary, third };
}

async function deleteDeployment(fleet: Fleet, user: User): Promise<void> {
  expect(await user.request((agent, requestId) => agent.deployments.delete(key, { requestId }))).toBe(true);
  await fleet.run(3_000);
}

test("a new deployment without copies does not start empty on a node whose copy is gone", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const { user, secondary } = await start(fleet);
  await deleteDeployment(fleet, user);
  secondary.disks.copies.clear();
  await user.actions["add or remove copies"]();
  await fleet.run(20_000);
  expect(fleet.checker.violations).toEqual([]);
  await user.request((agent, requestId) => agent.deployments.forgetData(key, secondary.name, { requestId }));
  await expectConverged(fleet);
});

test("late requests of an export do not bring the slot's record back", async () => {
  for (const seed of [1, 2, 3]) {
    await using fleet = new Fleet({ seed, nodes: 5 });
    const { user } = await start(fleet);
    await deleteDeployment(fleet, user);
    fleet.lateCalls = 1;
    await user.actions["add or remove copies"]();
    await expectConverged(fleet);
    expect(await fleet.run(10_000, () => fleet.state?.copies.size === 1)).toBe(false);
  }
});

test("an outdated copy with a later timestamp does not replace volumes that were exported and moved", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const { user, secondary, third } = await start(fleet);
  powerOff(fleet, secondary, Infinity);
  dateByLastWrite(secondary);
  await fleet.run(5_000);
  await user.actions["add or remove copies"]();
  await expectConverged(fleet);
  await user.request((agent) => agent.moves.begin({ ...key, to: third.name }, {}));
  expect(await fleet.run(60_000, () => fleet.world.running()[0]?.node === third)).toBe(true);
  await expectConverged(fleet);
  await deleteDeployment(fleet, user);
  fleet.restarts.clear();
  await user.actions["add or remove copies"]();
  await expectConverged(fleet);
});

test("a new copy counts although the node's clock is behind the removal of its earlier copy", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const { user, secondary, third } = await start(fleet);
  const moveTo = async ({ name }: SimulatedNode): Promise<void> => {
    await user.request((agent) => agent.moves.begin({ ...key, to: name }, {}));
    expect(await fleet.run(60_000, () => fleet.world.running()[0]?.node.name === name)).toBe(true);
    await expectConverged(fleet);
  };
  await moveTo(third);
  expect(fleet.copyOn(secondary, 0)).toBeUndefined();
  secondary.skewMs = 0;
  await moveTo(secondary);
  powerOff(fleet, third, 8_000);
  await fleet.run(7_000);
  powerOff(fleet, secondary, 45_000);
  await fleet.run(5_000);
  await user.actions["delete and create"]();
  await expectConverged(fleet);
});

function runsOn(fleet: Fleet, node: SimulatedNode): Promise<boolean> {
  return fleet.run(60_000, () => fleet.world.running().some((one) => one.node === node));
}

test("a replica whose disk hangs while it stops for an update starts on the other copy", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const { user, primary, secondary } = await start(fleet);
  fleet.onDiskCall = (method) => void (primary.disks.isDiskHung ||= method === "unmount");
  await user.actions.update();
  expect(await runsOn(fleet, secondary)).toBe(true);
});

test.each(["mount", "serve"])(
  "a stop during the %s of a clean start keeps both copies current",
  async (step) => {
    await using fleet = new Fleet({ seed: 1, nodes: 3 });
    const { user, primary } = await start(fleet);
    fleet.availability.expectsTwoCopies = true;
    fleet.onDiskCall = (method, { disks }) => {
      if (method !== step) return;
      fleet.onDiskCall = () => {};
      disks.isDiskHung = true;
      fleet.after(300, () => (disks.isDiskHung = false));
      void primary.agent?.deployments.scale(key, 0, { requestId: "stop" });
    };
    await user.actions.restart();
    await fleet.run(5_000);
    expect(fleet.world.running()).toHaveLength(0);
    await user.declare();
    await expectConverged(fleet);
  },
);

test("a secondary takes over although the plain volumes once moved away from its node", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 2 });
  const user = new User(fleet, false);
  await fleet.world.boot();
  await user.actions["add or remove copies"]();
  await expectConverged(fleet);
  const { node: source } = fleet.pick(fleet.world.running());
  const target = fleet.pick(fleet.world.nodes.filter((node) => node !== source));
  await user.request((agent) => agent.moves.begin({ ...key, to: target.name }, {}));
  expect(await runsOn(fleet, target)).toBe(true);
  await user.actions["add or remove copies"]();
  await expectConverged(fleet);
  target.disks.failDisk();
  expect(await runsOn(fleet, source)).toBe(true);
});

test("the copy with the later writes does not expire after a restored copy is exported", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const { user, primary, secondary } = await start(fleet);
  await fleet.run(15_000);
  fleet.damage.inject("restored machine", secondary, 0);
  powerOff(fleet, primary, Infinity);
  expect(await runsOn(fleet, secondary)).toBe(true);
  await user.actions["add or remove copies"]();
  await expectConverged(fleet);
  fleet.restarts.clear();
  await fleet.run(5_000);
  // A new agent repeats the request to discard the other copies.
  fleet.world.killAgent(secondary);
  await fleet.run(15_000);
  expect([...primary.disks.copies.values()].map(({ expires = false }) => expires)).toEqual([false]);
});

test("a restart just before a new secondary replaces the old one keeps two copies current", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const { user, primary, third } = await start(fleet);
  fleet.availability.expectsTwoCopies = true;
  fleet.onDiskCall = (method, node) => {
    if (method !== "writeMetadata" || node !== third || third.disks.servers.size === 0) return;
    fleet.onDiskCall = () => {};
    fleet.world.stopAgent(third, 700);
    void primary.agent?.deployments.restart(key, { requestId: "restart" });
  };
  await user.request((agent) => agent.moves.begin({ ...key, to: third.name }, {}));
  expect(await runsOn(fleet, third)).toBe(true);
  await expectConverged(fleet);
});

/** Calls `inject` just before the agent syncs a served copy in `state`, and returns its progress before and after. */
async function syncWithFault(state: string, inject: (node: SimulatedNode) => void) {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const { secondary } = await start(fleet);
  const stored = () => defined([...secondary.disks.copies.values()][0], "the copy").metadata;
  const seen: ReturnType<typeof stored>[] = [];
  if (state === "inconsistent") secondary.disks.killDaemons();
  fleet.onDiskCall = (method, node) => {
    if (node !== secondary) return;
    if (seen.length === 1 && method === "stopServing") seen.push(stored());
    if (seen.length > 0 || method !== "writeMetadata") return;
    if (stored().state !== state || node.disks.servers.size === 0) return;
    seen.push(stored());
    inject(node);
  };
  expect(await fleet.run(30_000, () => seen.length === 2)).toBe(true);
  await expectConverged(fleet);
  return seen.map((metadata) => [metadata.state, metadata.checkpoint]);
}

for (const [step, state] of [
  ["checkpoint", "consistent"],
  ["end of a resync", "inconsistent"],
] as const)
  test.each(["agent", "server"])(
    `the secondary stores no ${step} after a disk error that only its %s sees`,
    async (observer) => {
      const [before, after] = await syncWithFault(state, ({ disks }) => {
        disks.failDisk();
        disks.isDiskFailing = false;
        if (observer === "server") disks.killDaemons();
      });
      expect(after).toEqual(before);
    },
  );

test("the empty copy of a start that another node has taken over does not count as data", async () => {
  await using fleet = new Fleet({ seed: 1, nodes: 3 });
  const user = new User(fleet, false);
  await fleet.world.boot();
  let paused: SimulatedNode | undefined;
  fleet.onDiskCall = (method, node) => {
    if (method === "create" && paused === undefined) fleet.world.stopAgent((paused = node), 50_000);
  };
  await user.declare();
  await fleet.run(60_000);
  const copies = [...defined(paused, "the first node").disks.copies.values()];
  expect(copies).toMatchObject([{ metadata: { generation: { number: 0 } } }]);
  await expectConverged(fleet);
  await deleteDeployment(fleet, user);
  await user.declare();
  await expectConverged(fleet);
});
