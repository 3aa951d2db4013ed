/** Disks that are slow, full or hung, or that fail only in part. */
import { expect, test } from "bun:test";
import { timing } from "../../src/core/replication/protocol.ts";
import { pause } from "../../src/ports/clock.ts";
import { isLong } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import { copiesOf, rolesOf, settlesOn, whileStopped } from "./copy-commands.ts";
import { key, OneVolume, replicatedSpec, withDiskHook } from "./one-volume.ts";

test.if(isLong)("a resync of more than five minutes keeps its secondary", async () => {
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

test.each(["disk", "daemon"])(
  "a primary whose %s hangs hands over, and gets its copy back later",
  async (part) => {
    await using fleet = await OneVolume.start();
    const [primary, secondary] = rolesOf(fleet);
    primary.disks.isDiskHung = part === "disk";
    for (const mount of primary.disks.mounts.values()) {
      mount.isHung = true;
      void mount.flush();
    }
    await settlesOn(fleet, [secondary], 35_000);
    primary.disks.isDiskHung = false;
    await settlesOn(fleet, [secondary, primary]);
    expect(await fleet.failOver()).toEqual(["first"]);
  },
);

test.each(["isDiskHung", "failsMounts"] as const)(
  "a machine that cannot mount hands over (%s)",
  async (fault) => {
    await using fleet = await OneVolume.start();
    const [primary, secondary] = rolesOf(fleet);
    await whileStopped(fleet, () => (primary.disks[fault] = true));
    await fleet.replaced(undefined);
    expect([fleet.primary.name, fleet.files()]).toEqual([secondary.name, ["first"]]);
  },
);

// The delay decides whether the probe ends before the agent reads the status of the mount again.
test.each([5_000, 5_130, 5_260, 5_390])(
  "a hung daemon that dies during its probe (%d ms) does not outdate the other copy",
  async (delayMs) => {
    await using fleet = await OneVolume.start();
    const [primary, secondary] = rolesOf(fleet);
    await fleet.world.run(5_000);
    for (const mount of primary.disks.mounts.values()) mount.isHung = true;
    secondary.disks.killDaemons();
    await fleet.world.run(delayMs);
    primary.disks.failsMounts = true;
    primary.disks.killDaemons();
    await settlesOn(fleet, [secondary, primary]);
    expect(fleet.files()).toEqual(["first"]);
  },
);

test("a primary whose daemon dies again soon hands over", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  for (const afterMs of [timing.repeatedFailureMs, 15_000]) {
    primary.disks.killDaemons();
    await fleet.world.run(afterMs + 1_000);
    await settlesOn(fleet, [primary, secondary], 0);
  }
  primary.disks.killDaemons();
  await settlesOn(fleet, [secondary, primary]);
  expect(fleet.files()).toEqual(["first"]);
});

test("two machines that cannot mount keep both copies current, and take few turns", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  await whileStopped(fleet, () => (primary.disks.failsMounts = secondary.disks.failsMounts = true));
  await fleet.world.run(20_000);
  expect(fleet.lines.filter((line) => line.includes("replica admitted")).length).toBeLessThan(6);
  expect((await copiesOf(fleet)).stopsWithout).toHaveLength(1);
  primary.disks.failsMounts = false;
  await settlesOn(fleet, [primary, secondary], 90_000);
});

test.each([0, 8_000, 30_000])(
  "a hang of the primary's disk, of the secondary's or of both restarts nothing (%d ms)",
  async (primaryMs) => {
    await using fleet = await OneVolume.start();
    const { primary, secondary, world } = fleet;
    const [mount] = primary.disks.mounts.values();
    // The primary would hand over to a secondary that recovers first.
    const secondaryMs = primaryMs === 8_000 ? 0 : 31_000;
    for (const [{ disks }, forMs] of [
      [primary, primaryMs],
      [secondary, secondaryMs],
    ] as const) {
      disks.isDiskHung = true;
      world.clock.at(world.clock.now() + forMs, () => (disks.isDiskHung = false));
    }
    expect(await fleet.write("second")).toBeLessThan(primaryMs + 6_000);
    await world.run(5_000);
    await fleet.hasCurrent(2);
    if (secondaryMs === 0) expect(fleet.resyncs).toHaveLength(1);
    expect(mount?.failure).toBeUndefined();
  },
);

test.each(["primary", "secondary"] as const)(
  "a warning names the slow %s until it is fast again",
  async (role) => {
    await using fleet = await OneVolume.start();
    const { disks, name } = fleet[role];
    disks.flushMs = 1_500;
    for (let count = 0; count < 20; count++) await fleet.write("second");
    expect((await copiesOf(fleet)).warnings).toEqual([
      { kind: "slow", message: expect.stringContaining(name) },
    ]);
    await fleet.world.run(45_000);
    expect((await copiesOf(fleet)).warnings).toBeUndefined();
  },
);

test("a volume without free inodes has a warning", async () => {
  await using fleet = await OneVolume.start();
  for (const mount of fleet.primary.disks.mounts.values()) mount.freeInodes = 0;
  await fleet.write("second");
  await fleet.world.run(15_000);
  expect((await copiesOf(fleet)).warnings).toMatchObject([{ kind: "full" }]);
});

test("a new agent still reports that the file system has not grown, also without a secondary", async () => {
  await using fleet = await OneVolume.start();
  const { primary, world } = fleet;
  primary.disks.canGrowMounted = false;
  await fleet.declare({ ...replicatedSpec(), storageBytes: 2 ** 35 });
  await fleet.shows("cannot grow");
  world.killAgent(primary);
  await world.startAgent(primary);
  await world.run(5_000);
  world.powerOff(fleet.secondary);
  await world.run(25_000);
  expect((await copiesOf(fleet)).growthProblem).toBeDefined();
});

test("a move to a machine that has failed to mount tries that machine again", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  await whileStopped(fleet, () => (primary.disks.failsMounts = secondary.disks.failsMounts = true));
  await fleet.world.run(5_000);
  secondary.disks.failsMounts = false;
  await fleet.request((agent) => agent.moves.begin({ ...key, to: secondary.name }, {}));
  await settlesOn(fleet, [secondary, primary], 15_000);
});

test("a new agent that finds the only current copy's disk hung restarts the replica afterwards", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary, world } = fleet;
  world.powerOff(secondary);
  await fleet.write("alone");
  const [container] = primary.machine.all();
  primary.disks.isDiskHung = true;
  world.killAgent(primary);
  await world.startAgent(primary);
  await world.run(25_000);
  primary.disks.isDiskHung = false;
  await world.run(30_000);
  expect([container?.status.phase, fleet.files()]).toEqual(["exited", ["alone", "first"]]);
});

test.each([0, 1])(
  "a disk that hangs while the container is created hands over, after %d calls",
  async (calls) => {
    let hung: SimulatedNode | undefined;
    // The first call follows the mount, and the second one is for the container.
    const options = withDiskHook(
      "directory",
      async (node) => void (node.disks.isDiskHung = node === hung && calls-- <= 0),
    );
    await using fleet = await OneVolume.start(replicatedSpec(), options);
    const [primary, secondary] = rolesOf(fleet);
    await whileStopped(fleet, () => (hung = primary));
    await settlesOn(fleet, [secondary]);
  },
);
