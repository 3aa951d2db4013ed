/** A resync keeps the blocks that it overwrites, because its source may have silent damage. */
import { expect, test } from "bun:test";
import type { MemoryImage } from "../../src/adapters/replicated-disks/memory-image.ts";
import { defined } from "../../src/model/assert.ts";
import { oldCopyKeptMs } from "../../src/node/containers/volume-transfers.ts";
import type { SimulatedNode } from "../world/world.ts";
import { key, OneVolume } from "./one-volume.ts";

function imageOn({ disks }: SimulatedNode): MemoryImage {
  return defined(disks.copies.values().next().value, "a copy").image;
}

function savedOn(node: SimulatedNode): string | undefined {
  return imageOn(node).undoLog.get("data/first");
}

/** Cuts the primary's power, and waits until that machine has a current copy again. */
async function failOverAndReturn(fleet: OneVolume): Promise<void> {
  const { primary, world } = fleet;
  await fleet.failOver();
  await world.startAgent(primary);
  await fleet.hasCurrent(2);
  await world.run(3_000);
}

/** Returns the machine whose intact file a resync has overwritten. */
async function copyDamage(fleet: OneVolume): Promise<SimulatedNode> {
  await fleet.hasCurrent(2);
  const { primary, secondary } = fleet;
  imageOn(secondary).corrupt("data/first", "damaged");
  await failOverAndReturn(fleet);
  expect(imageOn(primary).read("data/first")).toBe("damaged");
  return primary;
}

test("a file that a resync overwrites with damage stays for a week, through failovers and a verification", async () => {
  await using fleet = await OneVolume.start();
  const { world } = fleet;
  const node = await copyDamage(fleet);
  await failOverAndReturn(fleet);
  await failOverAndReturn(fleet);
  await fleet.request((agent, options) => agent.deployments.verifyCopies(key, undefined, options));
  node.skewMs += 365 * 86_400_000;
  await world.run(15_000);
  await world.skip(oldCopyKeptMs - 3_600_000);
  await world.run(15_000);
  expect(savedOn(node)).toBe("x");
  await world.skip(3_600_000);
  await fleet.until("the expiry", () => node.disks.overwrittenBlocks.length === 0);
});

test("a secondary keeps its intact file when a damaged primary restarts after a power cut", async () => {
  await using fleet = await OneVolume.start();
  await fleet.hasCurrent(2);
  const { primary, secondary, world } = fleet;
  await fleet.write("second");
  imageOn(primary).corrupt("data/first", "damaged");
  world.powerOff(secondary);
  await fleet.write("alone");
  world.powerOff(primary);
  for (const node of [primary, secondary]) await world.startAgent(node);
  await fleet.until("the resync", () => imageOn(secondary).keptLogs.size > 0);
  expect([imageOn(secondary).read("data/first"), savedOn(secondary)]).toEqual(["damaged", "x"]);
});

test("overwritten blocks leave a full disk within seconds, and the log says so", async () => {
  await using fleet = await OneVolume.start();
  const { disks } = await copyDamage(fleet);
  expect(disks.overwrittenBlocks).toHaveLength(1);
  disks.capacityBytes -= disks.freeBytes;
  await fleet.until("the log line", () => fleet.world.logged("overwritten-removed").length > 0, 11_000);
  expect(disks.overwrittenBlocks).toEqual([]);
});

test("a copy's overwritten blocks take no more space than the copy, and the oldest are removed first", async () => {
  await using fleet = await OneVolume.start();
  const node = await copyDamage(fleet);
  const { disks } = node;
  const first = defined(disks.overwrittenBlocks[0], "the overwritten blocks");
  const copy = defined(disks.copies.get(first.copy), "the copy");
  for (const later of [1, 2])
    copy.image.keptLogs.set(first.atMs + later, new Map(copy.image.keptLogs.get(first.atMs)));
  disks.copies.set(copy.id, { ...copy, sizeBytes: 2 * first.bytes });
  await fleet.until("a removal", () => disks.overwrittenBlocks.length < 3, 11_000);
  expect(disks.overwrittenBlocks.map(({ atMs }) => atMs - first.atMs)).toEqual([1, 2]);
});
