/** Disk reservations, and the strategy `pack`. */
import { afterEach, expect, test } from "bun:test";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { deploy, keyOf, nodesOf, resultOf } from "./harness.ts";

afterEach(closeWorld);

const gib = 2 ** 30;
const capacity = { cpuMillis: 4_000, memoryBytes: gib, diskBytes: 10 * gib };
const resources = { diskReservation: "4Gi" };
const packed = { place: { strategy: "pack" }, resources: { memory: "100Mi" } };
const isUpdated =
  (count: number, version = 2) =>
  (): boolean =>
    world.nodes
      .flatMap(({ machine }) => machine.all())
      .filter(({ spec, status }) => status.phase === "running" && spec.env.includes(`V=${version}`))
      .length === count && world.running().length === count;

test("twenty packed replicas use two of ten machines, and stay packed in an update", async () => {
  await bootWorld({ seed: 1, nodes: 10 });
  // Single replicas are placed from a sample of five nodes.
  for (const replicas of [1, 2, 3, 4, 20]) {
    await deploy("web", replicas, packed);
    await world.run(3_000);
  }
  await world.run(190_000);
  expect(new Set(nodesOf("web")).size).toBe(2);
  await deploy("web", 20, { ...packed, env: { V: "1" }, update: { order: "stop-first" } });
  expect(await world.until(isUpdated(20, 1), 120_000, 500)).toBe(true);
  expect(new Set(nodesOf("web")).size).toBe(2);
  await deploy("web", 20, { ...packed, env: { V: "2" } });
  expect(await world.until(isUpdated(20), 120_000, 500)).toBe(true);
  // New replicas start beside the old ones, so the two full machines need up to two more.
  expect(new Set(nodesOf("web")).size).toBeLessThanOrEqual(4);
  await deploy("pairs", 6, { place: { strategy: "pack", perNode: "2" } });
  expect(new Set(nodesOf("pairs")).size).toBe(3);
});

test("a reservation needs both capacity and available space, and a limit needs neither", async () => {
  await bootWorld({ seed: 2, nodes: 2, capacity });
  world.node(2).disk.availableBytes = 3 * gib;
  await deploy("limited", 2, { resources: { disk: "100Gi" } });
  await deploy("web", 3, { resources }, 2);
  await world.run(3_000);
  expect(nodesOf("web")).toEqual(["n1", "n1"]);
  expect(
    agent()
      .fleet.nodes()
      .map(({ free }) => free.diskBytes),
  ).toEqual([2 * gib, 3 * gib]);
  const { why } = await resultOf(agent().deployments.inspect(keyOf("web")));
  expect(why).toMatchObject([{ reason: "disk", needs: 4 * gib, most: 3 * gib }]);
  await deploy("urgent", 1, { resources, place: { priority: "high" } });
  expect([nodesOf("urgent"), nodesOf("web")]).toEqual([["n1"], ["n1"]]);
  world.node(2).disk.availableBytes = 9 * gib;
  expect(await world.until(() => nodesOf("web").length === 3, 40_000)).toBe(true);
});

test("a replica whose own volume has filled the disk can be updated, stopped and started", async () => {
  await bootWorld({ seed: 3, nodes: 1, capacity });
  const db = { resources, mounts: ["data:/data"] };
  await deploy("db", 1, db);
  world.node(1).disk.availableBytes = gib;
  await deploy("db", 1, { ...db, env: { V: "2" } });
  expect(await world.until(isUpdated(1), 30_000)).toBe(true);
  await deploy("db", 0, db);
  await world.run(2_000);
  await deploy("db", 1, db);
});
