import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { LogReader } from "../checkers/logs.ts";
import { cut, inFleet, spec } from "../cohorts/recovery-fleet.ts";
import { key, OneVolume } from "../storage/one-volume.ts";
import type { SimulatedNode } from "../world/world.ts";
import { RestoredDisk, takeSnapshot } from "./restored-disk.ts";

test("a lost change of voters exempts a cohort only once no member with that change is available", async () => {
  await using fleet = await OneVolume.empty({ seed: 1, nodes: 4 });
  const { world } = fleet;
  const logs = new LogReader(world);
  await world.run(12_000);
  const value = { key: "first", bytes: Buffer.from("first"), secret: false };
  const { stores } = defined(world.node(1).agent, "an agent");
  await world.settle(stores.put(key, value, {}, { requestId: "first" }), 40_000);
  await world.run(2_000);
  const leader = world.live.find(({ agent }) => agent?.cohorts()[0]?.isLeader);
  const followers = world.live.filter((node) => node !== leader && logs.statesOn(node).length > 0);
  const restored = defined(followers[0], "a follower");
  const lagging = defined(followers[1], "a second follower");
  const snapshot = takeSnapshot(world, logs, restored);
  const states = logs.statesOn(restored);
  const member = defined(restored.agent?.cohorts()[0], "a member");

  // The lagging voter stays available, but stores no more entries.
  for (const { id } of world.nodes) if (id !== lagging.id) world.net.cut(id, lagging.id);
  void defined(leader?.agent, "the leader").fleet.availabilities.set(restored.name, "draining");
  while (member.status().voters.includes(restored.id)) await world.run(0.25);
  expect(logs.statesOn(restored)).toEqual(states);
  world.net.healAll();
  const disk = new RestoredDisk(world, logs, snapshot, () => world.powerOff(restored));
  expect(disk.exempt).toEqual([]);

  for (const node of world.live) if (node !== lagging) world.powerOff(node);
  disk.observe();
  expect(disk.exempt).toEqual([...states]);
});

test("entries that only the restored machine had exempt a lineage, although it also stores a newer one", async () => {
  await inFleet(2, async (fleet) => {
    const { world } = fleet;
    const logs = new LogReader(world);
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(2_000);
    const [voter, learner] = await fleet.votersFirst();
    const restored = defined(learner, "a learner");
    const stored = () => logs.statesOn(restored).toSorted((a, b) => a.epoch - b.epoch || a.index - b.index);
    const original = stored().at(-1)?.group;
    cut(world, [restored]);
    await world.run(30_000);
    const rival = defined(stored().at(-1), "a recovered state").group;
    expect(rival).not.toBe(original);
    const snapshot = takeSnapshot(world, logs, restored);
    await fleet.write(4, restored);
    for (const replicas of [5, 6]) await fleet.write(replicas, voter);

    // The original lineage takes precedence, and its new epoch arrives before the rival ends.
    world.net.healAll();
    expect(await world.until(() => stored().at(-1)?.group === original, 30_000, 1)).toBe(true);
    expect(stored().map(({ group }) => group)).toContain(rival);
    const disk = new RestoredDisk(world, logs, snapshot, () => world.powerOff(restored));
    expect(disk.exempt.map(({ group }) => group)).toEqual([rival]);
  });
});

test("a former leader's uncommitted entries do not count as copies of the lost entries", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    const logs = new LogReader(world);
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(2_000);
    const leader = world.live.find(({ agent }) => agent?.cohorts()[0]?.isLeader);
    const indexOn = (node: SimulatedNode) => defined(logs.statesOn(node)[0], "a state").index;
    const former = defined(leader, "a leader");
    const others = world.nodes.filter((node) => node !== former);
    const committed = indexOn(former);
    const snapshot = takeSnapshot(world, logs, defined(others[0], "a follower"));

    // The former leader stores entries that never commit, and its successor uses their indexes.
    cut(world, [former]);
    for (const replicas of [4, 5, 6, 7])
      void former.agent?.deployments.scale(spec, replicas, { requestId: `scale-${replicas}` });
    expect(await world.until(() => others.every((node) => indexOn(node) > committed), 2_500, 1)).toBe(true);
    expect(indexOn(former)).toBeGreaterThanOrEqual(indexOn(snapshot.node));
    world.net.healAll();
    const disk = new RestoredDisk(world, logs, snapshot, () => world.powerOff(snapshot.node));
    expect(disk.exempt).toEqual([]);

    world.powerOff(defined(others[1], "the voter with the entries"));
    disk.observe();
    expect(disk.exempt).toHaveLength(1);
  });
});
