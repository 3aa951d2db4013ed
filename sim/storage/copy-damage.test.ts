/** Images that are deleted, truncated, damaged or restored. */
import { expect, test } from "bun:test";
import {
  fileSystemErrors,
  superblock,
  type MemoryImage,
} from "../../src/adapters/replicated-disks/memory-image.ts";
import { timing } from "../../src/core/replication/protocol.ts";
import { defined } from "../../src/model/assert.ts";
import { verifyOff } from "../../src/model/storage/verification.ts";
import { oldCopyKeptMs } from "../../src/node/containers/volume-transfers.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  ask,
  copiesOf,
  copyKindsOn,
  copyOn,
  rolesOf,
  settlesOn,
  startWithGate,
  whileStopped,
} from "./copy-commands.ts";
import { key, OneVolume, plainSpec, replicatedSpec, withDiskHook } from "./one-volume.ts";

const damages = {
  deleted: (image: MemoryImage) => (image.file = "deleted"),
  truncated: (image: MemoryImage) => image.overwrite(),
  "without a superblock": (image: MemoryImage) => image.write(superblock, ""),
  "without an inode": (image: MemoryImage) => {
    image.write(fileSystemErrors, "inode");
    image.write("data/first", "");
  },
};

function hasFile({ disks }: SimulatedNode, file: string): boolean {
  return disks.copies.values().some(({ image }) => image.read(`data/${file}`) === "x");
}

/** Gives the copy the metadata of 0.4.0, so that only its revisions can reveal a restore (V11). */
function dropAncestry(node: SimulatedNode): void {
  Reflect.deleteProperty(copyOn(node).metadata, "ancestry");
}

/** Cuts the power of all machines, and restores the primary's copy to a state without the file `later`. */
async function restorePrimary(fleet: OneVolume): Promise<void> {
  const { primary, secondary, world } = fleet;
  const snapshot = { ...copyOn(primary), image: copyOn(primary).image.snapshot() };
  await fleet.write("later");
  await world.run(3_000);
  for (const node of world.nodes) world.powerOff(node);
  dropAncestry(secondary);
  primary.disks.copies.set(snapshot.id, snapshot);
}

async function verify(fleet: OneVolume): Promise<void> {
  await fleet.request((agent, options) => agent.deployments.verifyCopies(key, 0, options));
  await fleet.until("the result", async () => (await copiesOf(fleet)).verification?.isRequested !== true);
}

test.each(Object.entries(damages))(
  "a stopped replica whose image is %s starts on the other copy",
  async (_, damage) => {
    await using fleet = await OneVolume.start();
    const [primary, secondary] = rolesOf(fleet);
    await whileStopped(fleet, () => damage(copyOn(primary).image));
    await settlesOn(fleet, [secondary, primary]);
    expect([fleet.files(), await fleet.failOver()]).toEqual([["first"], ["first"]]);
  },
);

test.each(["deleted", "truncated", "without a superblock"] as const)(
  "an image that is %s in use is rebuilt on either side",
  async (kind) => {
    await using fleet = await OneVolume.start();
    const [primary, secondary] = rolesOf(fleet);
    const { replica } = fleet;
    await fleet.world.run(5_000);
    damages[kind](copyOn(secondary).image);
    await fleet.until("a resync", () => fleet.resyncs.length === 2, 10_000);
    await fleet.world.run(5_000);
    expect(fleet.replica?.promise).toBe(replica?.promise);
    damages[kind](copyOn(primary).image);
    await settlesOn(fleet, [secondary, primary], 15_000);
    expect(fleet.files()).toEqual(["first"]);
  },
);

test("the data survives the deletion of both images while the replica runs", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  for (const node of [primary, secondary]) damages.deleted(copyOn(node).image);
  await settlesOn(fleet, [secondary, primary]);
  expect(fleet.files()).toEqual(["first"]);
});

test("a primary whose image is truncated as its link breaks does not outdate the secondary", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  damages.truncated(copyOn(primary).image);
  secondary.disks.killDaemons();
  await settlesOn(fleet, [secondary, primary]);
  expect(fleet.files()).toEqual(["first"]);
});

test("a damaged copy is not exported while the other one is intact", async () => {
  await using fleet = await OneVolume.start();
  damages["without an inode"](copyOn(fleet.primary).image);
  await fleet.apply(plainSpec());
  expect(fleet.files()).toEqual(["first"]);
});

test.each(["primary", "secondary"] as const)(
  "a new deployment starts on the equal copy if the %s's is damaged",
  async (role) => {
    await using fleet = await OneVolume.start();
    const damaged = fleet[role];
    await fleet.delete();
    damages.truncated(copyOn(damaged).image);
    await fleet.apply(replicatedSpec());
    expect(fleet.files()).toEqual(["first"]);
  },
);

test("a damaged copy is not repaired while the machine of the other copy is down", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  damages["without an inode"](copyOn(secondary).image);
  fleet.world.powerOff(primary);
  await fleet.shows(`--keep ${secondary.name}`);
  await fleet.world.startAgent(primary);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});

test("an outdated copy becomes an old copy when the only current one needed a repair", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  fleet.world.powerOff(secondary);
  await fleet.write("alone");
  await whileStopped(fleet, () => damages["without an inode"](copyOn(primary).image));
  await fleet.world.startAgent(secondary);
  await settlesOn(fleet, [primary, secondary]);
  expect([fleet.files(), hasFile(secondary, "first")]).toEqual([["alone"], true]);
  expect(copyKindsOn(secondary)).toEqual(["copy", "old"]);
  await fleet.shows("was repaired at this start");
});

test.each(["dies", "is truncated"])(
  "a copy keeps its earlier state when the source of its resync %s",
  async (fault) => {
    await using fleet = await startWithGate("resync");
    const [primary, secondary] = rolesOf(fleet);
    await fleet.hold(() => secondary.disks.killDaemons());
    await fleet.write("during");
    if (fault === "dies") fleet.world.powerOff(primary);
    else damages.truncated(copyOn(primary).image);
    fleet.release();
    await fleet.world.run(15_000);
    const forgotten = await ask(fleet, (agent, options) =>
      agent.deployments.forgetData(key, primary.name, options),
    );
    expect(JSON.stringify(forgotten)).toContain(`continues from the copy on ${secondary.name}`);
    await fleet.replaced(undefined);
    expect([fleet.primary.name, fleet.files()]).toEqual([secondary.name, ["first"]]);
  },
);

test("a secondary's image that is replaced by an older one is rebuilt, also without space for an old copy", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  const backup = copyOn(secondary).image.snapshot();
  secondary.disks.capacityBytes = copyOn(secondary).sizeBytes + 1;
  await fleet.write("later");
  await whileStopped(fleet, () => copyOn(secondary).image.overwrite(backup));
  await settlesOn(fleet, [primary, secondary]);
  expect(await fleet.failOver()).toEqual(["first", "later"]);
});

test("a restored primary gives way to a secondary that boots a little later", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await restorePrimary(fleet);
  for (const node of [primary, third]) await fleet.world.startAgent(node);
  await fleet.world.run(8_000);
  await fleet.world.startAgent(secondary);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first", "later"]);
});

test("a restored primary that has started alone does not overwrite the later copy", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await restorePrimary(fleet);
  for (const node of [primary, third]) await fleet.world.startAgent(node);
  await fleet.replaced(undefined);
  await fleet.write("alone");
  await fleet.world.startAgent(secondary);
  await fleet.until("a difference", async () => (await copiesOf(fleet)).difference?.kind === "history");
  await fleet.request((agent, options) =>
    agent.deployments.keepCopy(key, { node: secondary.name, mayLoseWrites: true }, options),
  );
  await settlesOn(fleet, [secondary, primary]);
  expect([fleet.files(), hasFile(primary, "alone")]).toEqual([["first", "later"], true]);
});

test("the later copy is found also when a third machine has replaced it", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await restorePrimary(fleet);
  for (const node of [primary, third]) await fleet.world.startAgent(node);
  await fleet.world.until(() => fleet.resyncs.length === 2, 400_000, 1_000);
  await fleet.world.startAgent(secondary);
  await fleet.until("a difference", async () => (await copiesOf(fleet)).difference?.kind === "history");
  await fleet.world.run(2 * timing.upkeepMs);
  expect(copyKindsOn(secondary)).toEqual(["copy"]);
});

test("the later copy is found also after the restored machine has failed over", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await restorePrimary(fleet);
  for (const node of [primary, third]) await fleet.world.startAgent(node);
  await fleet.world.until(() => fleet.resyncs.length === 2, 400_000, 1_000);
  await settlesOn(fleet, [primary, third]);
  fleet.world.powerOff(primary);
  await fleet.world.startAgent(secondary);
  await fleet.replaced(undefined);
  await fleet.world.startAgent(primary);
  await fleet.world.run(2 * timing.upkeepMs);
  expect([(await copiesOf(fleet)).difference?.kind, copyKindsOn(secondary)]).toEqual(["history", ["copy"]]);
});

test("a new deployment on a restored copy keeps the later copy on a failing disk", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  const snapshot = { ...copyOn(primary), image: copyOn(primary).image.snapshot() };
  await fleet.write("later");
  await fleet.delete();
  primary.disks.copies.set(snapshot.id, snapshot);
  dropAncestry(secondary);
  secondary.disks.failDisk();
  await fleet.apply(replicatedSpec());
  secondary.disks.isDiskFailing = false;
  await fleet.world.run(2 * timing.upkeepMs);
  expect([(await copiesOf(fleet)).difference?.kind, hasFile(secondary, "later")]).toEqual(["history", true]);
});

test("a secondary that is restored during a clean start does not overwrite the later copy", async () => {
  await using fleet = await startWithGate("resync");
  const { primary, secondary, world } = fleet;
  await world.run(3_000);
  const snapshot = { ...copyOn(secondary), image: copyOn(secondary).image.snapshot() };
  await fleet.write("later");
  await fleet.hold(() => whileStopped(fleet, () => {}));
  for (const node of [primary, secondary]) world.powerOff(node);
  fleet.release();
  secondary.disks.copies.set(snapshot.id, snapshot);
  await world.startAgent(secondary);
  await fleet.replaced(undefined);
  await world.startAgent(primary);
  await world.run(20_000);
  expect([(await copiesOf(fleet)).difference?.kind, hasFile(primary, "later")]).toEqual(["history", true]);
});

test("a restore during a move of the second copy is found", async () => {
  await using fleet = await startWithGate("digests");
  await fleet.hold(() =>
    fleet.request((agent) => agent.fleet.availabilities.set(fleet.secondary.name, "draining")),
  );
  await restorePrimary(fleet);
  for (const node of fleet.world.nodes) await fleet.world.startAgent(node);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first", "later"]);
});

test.each(["intact", "damaged"])(
  "a modified image is preferred only to a damaged one (the other is %s)",
  async (other) => {
    await using fleet = await OneVolume.start();
    const [primary, secondary] = rolesOf(fleet);
    await whileStopped(fleet, () => {
      Object.assign(copyOn(primary).metadata, { state: "consistent", isModified: true });
      if (other === "damaged") damages["without an inode"](copyOn(secondary).image);
    });
    await fleet.replaced(undefined);
    expect([fleet.primary.name, fleet.files()]).toEqual([
      (other === "damaged" ? primary : secondary).name,
      ["first"],
    ]);
  },
);

test("copies that differ are not exported, and forget says that one of them is lost", async () => {
  await using fleet = await OneVolume.start();
  const { secondary, world } = fleet;
  copyOn(fleet.primary).image.write("data/first", "changed");
  await verify(fleet);
  await fleet.declare(plainSpec());
  await fleet.shows("before you remove copies");
  world.powerOff(secondary);
  await world.run(15_000);
  const preview = await ask(fleet, (agent, options) =>
    agent.deployments.forgetData(key, secondary.name, { ...options, isDryRun: true }),
  );
  expect(JSON.stringify(preview)).toContain("only that copy has is lost");
});

test("a copy that is known to differ survives a crash of the primary, and a move", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  copyOn(primary).image.write("data/first", "changed");
  await verify(fleet);
  expect((await copiesOf(fleet)).difference).toMatchObject({
    kind: "blocks",
    differingFiles: ["data/first"],
  });
  primary.disks.killDaemons();
  await fleet.shows("is kept until you choose one");
  await fleet.request((agent) => agent.moves.begin({ ...key, to: third.name }, {}));
  await settlesOn(fleet, [third, primary]);
  await fleet.world.run(2_000);
  expect([copyKindsOn(secondary), hasFile(secondary, "first")]).toEqual([["copy"], true]);
});

test("copies that differ both stay current through a swap of their roles", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  copyOn(primary).image.write("data/first", "changed");
  await verify(fleet);
  await fleet.request((agent) => agent.fleet.availabilities.set(primary.name, "draining"));
  await fleet.world.run(15_000);
  await settlesOn(fleet, [secondary, primary], 0);
});

test("a write that a slow link has not delivered yet is no difference", async () => {
  await using fleet = await startWithGate("digests", { ofVerification: true });
  const { primary, world } = fleet;
  await fleet.hold(() => fleet.request((agent, options) => agent.deployments.verifyCopies(key, 0, options)));
  world.diskLinks.blocked.add(primary.host);
  world.clock.at(world.clock.now() + 2_000, () => world.diskLinks.blocked.clear());
  fleet.release();
  await fleet.write("second");
  await fleet.until("the result", async () => (await copiesOf(fleet)).verification?.endedMs !== undefined);
  expect((await copiesOf(fleet)).difference).toBeUndefined();
});

test("the copies are compared without a request at the interval of verifyEvery", async () => {
  await using fleet = await OneVolume.start({ ...replicatedSpec(), verifyEveryMs: 60_000 });
  copyOn(fleet.secondary).image.write("data/first", "changed");
  await fleet.world.run(50_000);
  expect((await copiesOf(fleet)).difference).toBeUndefined();
  await fleet.world.run(20_000);
  expect((await copiesOf(fleet)).difference?.kind).toBe("blocks");
});

test("a replaced copy expires only while two other copies are current", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  const { world } = fleet;
  const sweep = async (): Promise<readonly string[]> => {
    world.killAgent(secondary);
    await world.startAgent(secondary);
    await world.run(15_000);
    return copyKindsOn(secondary);
  };
  await fleet.request((agent) => agent.moves.begin({ ...key, to: third.name }, {}));
  await settlesOn(fleet, [third, primary]);
  secondary.skewMs = 52 * oldCopyKeptMs;
  expect(await sweep()).toEqual(["expiring"]);
  secondary.skewMs = 0;
  world.diskLinks.blocked.add(primary.host);
  await fleet.write("alone");
  world.skip(oldCopyKeptMs);
  await world.run(15_000);
  expect(await sweep()).toEqual(["expiring"]);
  world.diskLinks.blocked.clear();
  await fleet.hasCurrent(2);
  expect(await sweep()).toEqual([]);
});

test("a replaced copy does not expire because other data of its name has two copies", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  const { world } = fleet;
  await fleet.request((agent) => agent.moves.begin({ ...key, to: third.name }, {}));
  await settlesOn(fleet, [third, primary]);
  await fleet.delete();
  for (const { agent } of [primary, third])
    await ask(fleet, () =>
      defined(agent, "an agent")
        .volumes.remove(key, "data")
        .then(() => true),
    );
  await fleet.apply({ ...replicatedSpec(), place: { on: [`node!=${secondary.name}`] } });
  await fleet.hasCurrent(2);
  for (const _sweep of [1, 2]) {
    world.killAgent(secondary);
    await world.startAgent(secondary);
    await world.run(15_000);
    world.skip(oldCopyKeptMs);
    await world.run(15_000);
    await fleet.hasCurrent(2);
  }
  expect(copyKindsOn(secondary)).toEqual(["expiring"]);
});

test("a known difference outlasts a deletion of the deployment", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  copyOn(primary).image.write("data/first", "changed");
  await verify(fleet);
  primary.disks.killDaemons();
  await fleet.shows("is kept until you choose one");
  await fleet.delete();
  await fleet.apply(replicatedSpec());
  await fleet.world.run(10_000);
  expect([(await copiesOf(fleet)).difference?.kind, hasFile(secondary, "first")]).toEqual(["blocks", true]);
});

test("a drain and a move wait for the choice between two copies", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  copyOn(primary).image.write("data/first", "changed");
  await verify(fleet);
  const move = await ask(fleet, (agent) => agent.moves.begin({ ...key, to: third.name }, {}).catch(String));
  expect(JSON.stringify(move)).toContain("a move would outdate one");
  await fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "draining"));
  await fleet.shows("stays until you choose");
  await fleet.world.run(10_000);
  await settlesOn(fleet, [primary, secondary], 0);
  await fleet.request((agent, options) => agent.deployments.keepCopy(key, { node: primary.name }, options));
  await settlesOn(fleet, [primary, third]);
});

test.each(["drain", "move"])("a %s finds silent damage before it replaces the intact copy", async (kind) => {
  await using fleet = await OneVolume.start();
  const [primary, secondary, third] = rolesOf(fleet);
  await verify(fleet);
  copyOn(primary).image.write("data/first", "changed");
  await fleet.request((agent) =>
    kind === "drain"
      ? agent.fleet.availabilities.set(secondary.name, "draining")
      : agent.moves.begin({ ...key, to: third.name }, {}),
  );
  await fleet.world.run(30_000);
  await settlesOn(fleet, [primary, secondary], 0);
  const { difference, moveTo } = await copiesOf(fleet);
  expect([difference?.kind, moveTo, copyKindsOn(third)]).toEqual(["blocks", undefined, []]);
  await fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "open"));
  await fleet.request((agent, options) => agent.deployments.keepCopy(key, { node: secondary.name }, options));
  await settlesOn(fleet, [secondary, primary]);
  expect(copyOn(primary).image.read("data/first")).toBe("x");
});

test.each(["fails", "is off"])("a drain continues if the comparison %s", async (kind) => {
  const spec = { ...replicatedSpec(), ...(kind === "is off" ? { verifyEveryMs: verifyOff } : {}) };
  const options = withDiskHook("digests", async (_, [, , unitBytes]) => {
    if (unitBytes !== undefined) throw new Error("I/O error");
  });
  await using fleet = await OneVolume.start(spec, options);
  const [primary, secondary, third] = rolesOf(fleet);
  await fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "draining"));
  await settlesOn(fleet, [primary, third]);
  expect((await copiesOf(fleet)).verification?.error !== undefined).toBe(kind === "fails");
});

test("a damaged copy is not repaired while the other copy's disk fails", async () => {
  await using fleet = await OneVolume.start();
  const [primary, secondary] = rolesOf(fleet);
  await whileStopped(fleet, () => {
    damages["without an inode"](copyOn(primary).image);
    secondary.disks.failDisk();
  });
  await fleet.world.run(15_000);
  secondary.disks.isDiskFailing = false;
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});

test("an image that is deleted during its mount does not outdate the other copy", async () => {
  await using fleet = await OneVolume.start();
  const { primary, world } = fleet;
  await whileStopped(fleet, () => fleet.declare({ ...plainSpec(), replicas: 0 }));
  expect(await world.until(() => primary.disks.mounts.size > 0, 30_000, 1)).toBe(true);
  damages.deleted(copyOn(primary).image);
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});

/** Creates the deployment again, while one copy is damaged and the disk of the other one fails. */
async function recreateBesideSilentCopy(fleet: OneVolume, spec = replicatedSpec()): Promise<SimulatedNode> {
  const [primary, secondary] = rolesOf(fleet);
  await fleet.delete();
  damages["without an inode"](copyOn(primary).image);
  secondary.disks.failDisk();
  await fleet.declare(spec);
  await fleet.shows(`node forget ${secondary.name}`);
  expect(fleet.replica).toBeUndefined();
  return secondary;
}

test.each([
  ["repairs", replicatedSpec()],
  ["exports", plainSpec()],
])("a new deployment %s no damaged copy while the other copy's node is silent", async (_verb, spec) => {
  await using fleet = await OneVolume.start();
  (await recreateBesideSilentCopy(fleet, spec)).disks.isDiskFailing = false;
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});

test("a new deployment repairs its damaged copy once the other copy's node is forgotten", async () => {
  await using fleet = await OneVolume.start();
  const lost = await recreateBesideSilentCopy(fleet);
  fleet.world.destroy(lost);
  await fleet.world.run(5_000);
  await fleet.request((agent, options) => agent.fleet.forget(lost.name, { ...options, force: true }));
  await fleet.shows("was repaired at this start");
});

test("a volume that returns with less storage is compared in full, and reports its real size", async () => {
  await using fleet = await OneVolume.start();
  const { sizeBytes } = copyOn(fleet.primary);
  await fleet.delete();
  await fleet.apply({ ...replicatedSpec(), storageBytes: 1 });
  await fleet.world.run(10_000);
  copyOn(fleet.primary).image.write("data/first", "changed");
  await verify(fleet);
  const slot = await copiesOf(fleet);
  expect([slot.difference?.kind, slot.imageBytes]).toEqual(["blocks", sizeBytes]);
});
