/** Restarts, drains and moves keep two current copies. */
import { expect, test } from "bun:test";
import type { SimulatedNode } from "../world/world.ts";
import { copyKindsOn, copyOn, rolesOf, settlesOn, startWithGate, whileStopped } from "./copy-commands.ts";
import { key, OneVolume } from "./one-volume.ts";

function drain(fleet: OneVolume, { name }: SimulatedNode): Promise<void> {
  return fleet.request((agent) => agent.fleet.availabilities.set(name, "draining"));
}

test.each(["digests", "resync"] as const)(
  "a drained secondary takes over if the primary dies during %s",
  async (step) => {
    await using fleet = await startWithGate(step);
    const { secondary } = fleet;
    await fleet.hold(() => drain(fleet, secondary));
    await fleet.write("during");
    expect([await fleet.failOver(), fleet.primary.name]).toEqual([["during", "first"], secondary.name]);
  },
);

test("a drained secondary stays current when its replacement dies", async () => {
  await using fleet = await startWithGate("resync");
  const [primary, secondary, third] = rolesOf(fleet);
  await fleet.hold(() => drain(fleet, secondary));
  fleet.world.powerOff(third);
  await fleet.write("during");
  await settlesOn(fleet, [primary, secondary], 0);
  fleet.release();
  await fleet.world.startAgent(third);
  await settlesOn(fleet, [primary, third]);
  expect(await fleet.failOver()).toEqual(["during", "first"]);
});

test("a second copy moves back to a machine that has space for only one image", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  secondary.disks.capacityBytes = copyOn(secondary).sizeBytes + 1;
  await drain(fleet, secondary);
  await fleet.until("the old copy", () => copyKindsOn(secondary).join() === "expiring");
  await fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "open"));
  await drain(fleet, third);
  await settlesOn(fleet, [primary, secondary]);
  expect(copyKindsOn(secondary)).toEqual(["copy"]);
});

test("an old copy that an operator has renamed can be kept, and both later copies stay", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  const copy = { ...copyOn(secondary) };
  await drain(fleet, secondary);
  await fleet.until("the old copy", () => copyKindsOn(secondary).join() === "expiring");
  await fleet.write("later");
  await fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "open"));
  await whileStopped(fleet, () => {
    secondary.disks.copies.clear();
    secondary.disks.copies.set(copy.id, copy);
    const choice = { node: secondary.name, mayLoseWrites: true };
    return fleet.request((agent, options) => agent.deployments.keepCopy(key, choice, options));
  });
  await settlesOn(fleet, [secondary, primary]);
  await fleet.world.run(30_000);
  expect([fleet.files(), copyKindsOn(primary), copyKindsOn(third)]).toEqual([
    ["first"],
    ["copy", "old"],
    ["old"],
  ]);
});

test("the secondary takes over if the primary dies during a clean start", async () => {
  await using fleet = await startWithGate("resync");
  const [primary, secondary] = rolesOf(fleet);
  await fleet.hold(() => whileStopped(fleet, () => {}));
  fleet.world.powerOff(primary);
  await fleet.replaced(undefined);
  expect([fleet.primary.name, fleet.files()]).toEqual([secondary.name, ["first"]]);
});

test.each([false, true])(
  "a clean start outdates a late secondary before the replica runs (new agent: %p)",
  async (restarts) => {
    await using fleet = await startWithGate("resync");
    const { primary, world } = fleet;
    await fleet.hold(() => whileStopped(fleet, () => {}));
    if (restarts) {
      world.killAgent(primary);
      // A slow disk delays the next generation, but not the start of a container.
      primary.disks.flushMs = 3_000;
      await world.startAgent(primary);
    }
    await fleet.replaced(undefined);
    expect((await fleet.view())?.copies?.[0]?.copies.map(({ state }) => state)).toEqual([
      "current",
      "syncing",
    ]);
  },
);
