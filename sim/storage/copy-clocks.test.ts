import { expect, test } from "bun:test";
import type { SimulatedNode } from "../world/world.ts";
import { ask, copiesOf, rolesOf, settlesOn } from "./copy-commands.ts";
import { key, OneVolume, replicatedSpec } from "./one-volume.ts";

const yearMs = 365 * 86_400_000;
const faults = ["ahead", "1970"] as const;
type Fault = (typeof faults)[number];

function setClocks({ world }: OneVolume, nodes: readonly SimulatedNode[], time: Fault | "right"): void {
  for (const node of nodes) node.skewMs = { ahead: yearMs, "1970": -world.clock.wallMs(), right: 0 }[time];
}

async function forget(fleet: OneVolume, { name }: SimulatedNode): Promise<string> {
  return JSON.stringify(
    await ask(fleet, (agent, options) => agent.deployments.forgetData(key, name, options)),
  );
}

/** Has both nodes write their copy's metadata. */
async function checkpoint(fleet: OneVolume): Promise<void> {
  await fleet.write("first");
  await fleet.world.run(12_000);
}

/** Waits between the power cuts, so that the cohort keeps its quorum. */
async function powerOff({ world }: OneVolume, nodes: readonly SimulatedNode[]): Promise<void> {
  for (const node of nodes) {
    world.powerOff(node);
    await world.run(30_000);
  }
}

async function start({ world }: OneVolume, nodes: readonly SimulatedNode[]): Promise<void> {
  for (const node of nodes) await world.startAgent(node);
  await world.run(10_000);
}

/** Lets the leader give up a secondary that is off. */
async function awaitReplacement(fleet: OneVolume): Promise<void> {
  for (let hour = 0; hour < 2; hour++) {
    fleet.world.skip(3_600_000);
    await fleet.world.run(20_000);
  }
}

/**
 * A user abandons both copies, and the replica writes the file `later` to a new lineage. The abandoned machines
 * are off, and their copies have the later times.
 */
async function withTwoLineages(fault: Fault) {
  const fleet = await OneVolume.start(replicatedSpec(), { nodes: 5 });
  const { primary, secondary, world } = fleet;
  const abandoned = [primary, secondary] as const;
  await world.run(10_000);
  if (fault === "ahead") setClocks(fleet, abandoned, fault);
  await fleet.request((agent, options) => agent.deployments.scale(key, 0, options));
  await world.run(5_000);
  await powerOff(fleet, abandoned);
  setClocks(fleet, world.nodes, fault === "1970" ? fault : "right");
  for (const node of abandoned) expect(await forget(fleet, node)).toContain('"ok":true');
  await fleet.request((agent, options) => agent.deployments.scale(key, 1, options));
  await fleet.replaced(undefined);
  await fleet.hasCurrent(2);
  await fleet.write("later");
  return { fleet, abandoned, later: [fleet.primary, fleet.secondary] as const };
}

test.each(faults)("a deployment that is created again waits for the later lineage (%s)", async (fault) => {
  const { fleet, abandoned, later } = await withTwoLineages(fault);
  await using _ = fleet;
  await fleet.delete();
  await start(fleet, abandoned);
  await powerOff(fleet, later);
  await fleet.declare(replicatedSpec());
  expect(await fleet.world.until(() => fleet.replica !== undefined, 20_000)).toBe(false);
  await start(fleet, later);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["later"]);
});

test("volume rm keeps the last copy of the later lineage, which was written in 1970", async () => {
  const { fleet, abandoned, later } = await withTwoLineages("1970");
  await using _ = fleet;
  const remove = async ({ agent }: SimulatedNode): Promise<string | undefined> =>
    agent &&
    fleet.world.settle(
      agent.volumes.remove(key, "data").then(() => "removed", String),
      30_000,
    );
  await fleet.delete();
  await start(fleet, abandoned);
  expect(await remove(later[1])).toBe("removed");
  expect(await remove(later[0])).toContain("has an older copy");
  for (const node of [...abandoned, later[0]]) expect(await remove(node)).toBe("removed");
});

/** A recovery starts a new lineage on the secondary. The former primary is off, and its clock was a year ahead. */
async function recovered() {
  const fleet = await OneVolume.start(replicatedSpec(), { nodes: 2 });
  const [former, survivor] = rolesOf(fleet);
  const { world } = fleet;
  await world.run(10_000);
  setClocks(fleet, [former], "ahead");
  await checkpoint(fleet);
  await powerOff(fleet, [former]);
  setClocks(fleet, [former], "right");
  await fleet.request((agent) => agent.deployments.recover(key, true));
  await settlesOn(fleet, [survivor]);
  await start(fleet, [world.addNode(), world.addNode()]);
  await fleet.hasCurrent(2);
  await fleet.write("later");
  return { fleet, former, survivor };
}

test("volume forget continues from the later lineage", async () => {
  const { fleet, former, survivor } = await recovered();
  await using _ = fleet;
  const { secondary } = fleet;
  await start(fleet, [former]);
  secondary.disks.missing = former.disks.missing = "socat is not installed";
  secondary.disks.killDaemons();
  await fleet.write("lost");
  await powerOff(fleet, [survivor]);
  secondary.disks.missing = former.disks.missing = undefined;
  expect(await forget(fleet, survivor)).toContain(`continues from the copy on ${secondary.name}`);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first", "later"]);
});

test("a recovery continues from the later lineage", async () => {
  const { fleet, former, survivor } = await recovered();
  await using _ = fleet;
  const { secondary, world } = fleet;
  await world.run(15_000);
  for (const node of world.live) if (node !== secondary) world.powerOff(node);
  await start(fleet, [former]);
  await world.run(30_000);
  const response =
    secondary.agent && (await world.settle(secondary.agent.deployments.recover(key, true), 60_000));
  expect(JSON.stringify(response)).toContain(
    `continues from the copy on ${secondary.name}; ${survivor.name}`,
  );
});

test("a new deployment does not wait for a replaced secondary whose clock was ahead", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 4 });
  const { secondary } = fleet;
  setClocks(fleet, [secondary], "ahead");
  secondary.disks.killDaemons();
  await checkpoint(fleet);
  await powerOff(fleet, [secondary]);
  await awaitReplacement(fleet);
  await fleet.hasCurrent(2);
  await fleet.write("second");
  await fleet.delete();
  await fleet.apply(replicatedSpec());
  expect(fleet.files()).toEqual(["first", "second"]);
});

test("volume forget waits for the copy that was outdated last, although the clocks were set back", async () => {
  await using fleet = await OneVolume.start(replicatedSpec(), { nodes: 5 });
  const { primary, secondary: older, world } = fleet;
  const spare = world.nodes.filter((node) => node !== primary && node !== older);
  await powerOff(fleet, [older]);
  await awaitReplacement(fleet);
  await fleet.hasCurrent(2);
  const { secondary: newer } = fleet;
  for (const node of spare) if (node !== newer) node.disks.missing = "socat is not installed";
  setClocks(fleet, world.nodes, "1970");
  await powerOff(fleet, [newer]);
  // The older copy becomes the secondary again, but its resync does not finish.
  world.diskLinks.blocked.add(older.host);
  await start(fleet, [older]);
  await awaitReplacement(fleet);
  expect((await copiesOf(fleet)).copies.find(({ node }) => node === older.id)?.state).toBe("syncing");
  await powerOff(fleet, [primary]);
  expect(await forget(fleet, primary)).toMatch(
    new RegExp(`waits for (${newer.name}|${newer.id.slice(0, 8)}),`),
  );
});

test("old copies keep their order when the clock is set back", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  for (const to of [third, secondary, primary, third]) {
    const from = fleet.primary;
    await fleet.request((agent) => agent.moves.begin({ ...key, to: to.name }, {}));
    await settlesOn(fleet, [to, from]);
    await fleet.world.run(10_000);
    setClocks(fleet, [secondary], "1970");
  }
  const [first, second] = [...secondary.disks.copies.values()].toSorted(
    (a, b) => (a.setAsideMs ?? 0) - (b.setAsideMs ?? 0),
  );
  expect(first?.metadata.generation.number).toBeLessThan(second?.metadata.generation.number ?? 0);
});
