/** Disks that are slow, or that fail only in part. */
import { expect, test } from "bun:test";
import { pause } from "../../src/ports/clock.ts";
import type { SimulatedNode } from "../world/world.ts";
import { key, OneVolume, replicatedSpec, withDiskHook } from "./one-volume.ts";

test("a resync of more than five minutes keeps its secondary", async () => {
  let delayMs = 0;
  const options = withDiskHook("resync", ({ disks }) => pause(disks.network.clock, delayMs));
  await using fleet = await OneVolume.start(replicatedSpec(), options);
  await fleet.hasCurrent(2);
  const { secondary, world } = fleet;
  delayMs = 400_000;
  secondary.disks.killDaemons();
  await fleet.write("second");
  await world.run(delayMs + 10_000);
  expect([await fleet.failOver(), fleet.primary.name]).toEqual([["first", "second"], secondary.name]);
});

test("a disk that needs 8 s for each flush keeps a second copy, and a dead secondary costs no more", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary, world } = fleet;
  primary.disks.flushMs = 8_000;
  for (let count = 0; count < 8; count++) await fleet.write("second");
  const resyncCount = fleet.resyncs.length;
  for (let count = 0; count < 8; count++) await fleet.write("second");
  await fleet.hasCurrent(2, 0);
  expect(fleet.resyncs).toHaveLength(resyncCount);
  primary.disks.flushMs = 0;
  world.powerOff(secondary);
  expect(await fleet.write("third")).toBeLessThan(6_000);
});

test("an only current copy that cannot be mounted can be abandoned for the outdated one", async () => {
  let damaged: SimulatedNode | undefined;
  const options = withDiskHook("mount", async (node) => {
    if (node === damaged) throw new Error("the file system needs a manual e2fsck");
  });
  await using fleet = await OneVolume.start(replicatedSpec(), options);
  const { name } = (damaged = fleet.primary);
  fleet.world.diskLinks.blocked.add(damaged.host);
  await fleet.write("alone");
  damaged.disks.killDaemons();
  await fleet.shows("abandon it with muster volume forget");
  await fleet.world.run(20_000);
  await fleet.request((agent, request) => agent.deployments.forgetData(key, name, request));
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});
