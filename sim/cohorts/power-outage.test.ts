/** Recovery when the agents restart, and most voters stay off. No running agent has seen those voters die. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { Agent } from "../../src/node/agent.ts";
import { key, OneVolume, plainSpec } from "../storage/one-volume.ts";
import type { SimulatedNode, World } from "../world/world.ts";

const recoverAfterMs = 5_000;
const minuteMs = 60_000;
const value = { key: "k", bytes: Uint8Array.of(1), secret: false };

type Kind = "an ordinary deployment" | "an exclusive deployment" | "a store";

async function fleetWith(kind: Kind, nodes: number, viewSize?: number): Promise<OneVolume> {
  const fleet = await OneVolume.empty({ nodes, viewSize, recoverAfterMs });
  await fleet.world.run(12_000);
  if (kind === "a store") await fleet.request(({ stores }, options) => stores.put(key, value, {}, options));
  else if (kind === "an ordinary deployment") await fleet.apply(plainSpec([]));
  else await fleet.apply({ ...plainSpec([]), guarantee: "exclusive" });
  await fleet.world.run(5_000);
  return fleet;
}

function votersOf({ live }: World): readonly SimulatedNode[] {
  return live.filter(({ id, agent }) => agent?.cohorts().some((one) => one.status().voters.includes(id)));
}

function hasLeader({ live }: World): boolean {
  return live.some(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader));
}

function firstAgent({ live }: World): Agent {
  return defined(live[0]?.agent, "an agent");
}

/** Powers off all machines, and starts all but `lost` again. */
async function outage(world: World, lost: readonly SimulatedNode[]): Promise<void> {
  for (const node of world.live) world.powerOff(node);
  for (const node of world.nodes) if (!lost.includes(node)) await world.startAgent(node);
}

async function expectRecoveryAfterFiveMinutes(fleet: OneVolume): Promise<void> {
  const { world } = fleet;
  expect(await world.until(() => hasLeader(world), 5 * minuteMs, 1_000)).toBe(false);
  expect(await world.until(() => hasLeader(world), 20_000)).toBe(true);
  await fleet.until("a replica", () => fleet.replica !== undefined);
}

test.each([
  { nodes: 5, lostVoters: 2 },
  { nodes: 5, lostVoters: 3 },
  { nodes: 3, lostVoters: 2 },
  { nodes: 9, lostVoters: 2, viewSize: 4 },
])("a deployment is recovered five minutes after an outage, and merges later: %j", async (row) => {
  await using fleet = await fleetWith("an ordinary deployment", row.nodes, row.viewSize);
  const { world } = fleet;
  const lost = votersOf(world).slice(0, row.lostVoters);
  await outage(world, lost);
  await expectRecoveryAfterFiveMinutes(fleet);
  for (const node of lost) await world.startAgent(node);
  await world.run(minuteMs);
  expect(new Set(world.live.flatMap(({ agent }) => agent?.cohorts().map(({ id }) => id) ?? [])).size).toBe(1);
  expect(world.running()).toHaveLength(1);
});

test("a deployment is recovered after a restart, although the member list has dropped its voters", async () => {
  await using fleet = await fleetWith("an ordinary deployment", 3);
  const { world } = fleet;
  const lost = votersOf(world).slice(0, 2);
  for (const node of world.nodes) node.neverRecovers = true;
  await outage(world, lost);
  await world.run(62 * minuteMs);
  for (const node of world.nodes) node.neverRecovers = false;
  await outage(world, lost);
  await expectRecoveryAfterFiveMinutes(fleet);
});

test("a user recovers a deployment without the wait after an outage", async () => {
  await using fleet = await fleetWith("an ordinary deployment", 5);
  const { world } = fleet;
  await outage(world, votersOf(world).slice(0, 2));
  await world.run(15_000);
  await fleet.request(({ deployments }) => deployments.recover(key, false));
  expect(await world.until(() => hasLeader(world), 5_000)).toBe(true);
});

test.each(["an exclusive deployment", "a store"] as const)(
  "%s waits after an outage until the lost machines are confirmed to be off",
  async (kind) => {
    await using fleet = await fleetWith(kind, 5);
    const { world } = fleet;
    await outage(world, votersOf(world).slice(0, 2));
    expect(await world.until(() => hasLeader(world), 6 * minuteMs, 1_000)).toBe(false);
    expect(await world.settle(firstAgent(world).fleet.confirmOff(), 30_000)).toMatchObject({ ok: true });
    expect(await world.until(() => hasLeader(world), 10_000)).toBe(true);
  },
);

test("A11: voters without state cause no recovery while a cached machine is missing", async () => {
  await using fleet = await OneVolume.empty({ nodes: 5 });
  const { world } = fleet;
  await world.run(12_000);
  const images = new Map(world.nodes.map((node) => [node, node.disk.image()]));
  await fleet.apply({ ...plainSpec([]), guarantee: "exclusive" });
  await world.run(5_000);
  const voters = votersOf(world);
  const missing = defined(
    world.nodes.find((node) => !voters.includes(node) && node !== fleet.primary),
    "a machine without state",
  );
  for (const node of world.nodes) world.powerOff(node);
  for (const node of voters.slice(0, 2)) node.disk.restore(defined(images.get(node), "an image"));
  await outage(world, [missing]);
  expect(await world.until(() => hasLeader(world), 2 * minuteMs, 1_000)).toBe(false);
  await world.startAgent(missing);
  expect(await world.until(() => hasLeader(world), 2 * minuteMs, 1_000)).toBe(true);
});
