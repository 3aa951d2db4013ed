import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { pause } from "../../src/ports/clock.ts";
import type { ReplicatedDisks } from "../../src/ports/replicated-disks.ts";
import type { Transport } from "../../src/ports/transport.ts";
import type { SimulatedNode } from "../world/world.ts";
import { copyKindsOn } from "./copy-commands.ts";
import { key, OneVolume, replicatedSpec } from "./one-volume.ts";

const copyOn = ({ disks }: SimulatedNode) => defined([...disks.copies.values()][0], "a copy");

test("a new replica starts with two current copies, and fails over with its data", async () => {
  await using fleet = await OneVolume.start();
  expect(await fleet.failOver()).toEqual(["first"]);
});

test("a lost secondary pauses writes under 5 s, and is current within 5 s of its return", async () => {
  await using fleet = await OneVolume.start();
  const { secondary, world } = fleet;
  world.powerOff(secondary);
  expect(await fleet.write("second")).toBeLessThan(5_000);
  await world.run(10_000);
  await world.startAgent(secondary);
  expect(await fleet.hasCurrent(2)).toBeLessThan(5_000);
  expect(fleet.resyncs).toEqual(["full", "incremental"]);
  expect(await fleet.failOver()).toEqual(["first", "second"]);
});

test("a copy keeps all synced writes if the power fails as soon as its resync has made it consistent", async () => {
  await using fleet = await OneVolume.start();
  const { secondary, world } = fleet;
  world.powerOff(secondary);
  await fleet.write("second");
  await world.startAgent(secondary);
  for (const state of ["inconsistent", "consistent"])
    expect(await world.until(() => copyOn(secondary).metadata.state === state, 10_000, 0.5)).toBe(true);
  // A power cut keeps a random part of the unsynced writes. Make it keep none.
  const { image } = copyOn(secondary);
  image.overwrite(image.snapshot());
  world.powerOff(secondary);
  expect(copyOn(secondary).metadata.state).toBe("consistent");
  expect([...image.filesOf("data").keys()]).toEqual(["first", "second"]);
});

test("a secondary that dies or reboots while the volume is idle does not stay current", async () => {
  await using fleet = await OneVolume.start();
  const { secondary, world } = fleet;
  world.powerOff(secondary);
  await world.startAgent(secondary);
  expect(await fleet.until("a resync", () => fleet.resyncs.length === 2)).toBeLessThan(5_000);
  await fleet.hasCurrent(2);
  world.powerOff(secondary);
  expect(await fleet.hasCurrent(1)).toBeLessThan(25_000);
});

test.each(["primary", "secondary"] as const)("a new agent on the %s adopts the link", async (role) => {
  await using fleet = await OneVolume.start();
  const { world, [role]: node } = fleet;
  world.killAgent(node);
  await world.run(2_000);
  expect(await fleet.write("second")).toBeLessThan(100);
  await world.startAgent(node);
  await world.run(25_000);
  expect(fleet.resyncs).toEqual(["full"]);
  expect([...fleet.primary.disks.mounts.values()][0]?.status.checkpoints).toHaveLength(1);
  expect(await fleet.failOver()).toEqual(["first", "second"]);
});

test("a clean restart and a swap of roles compare no images", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary, replica, world } = fleet;
  await fleet.request((agent, options) => agent.deployments.restart(key, options));
  await fleet.replaced(replica?.promise);
  expect(fleet.resyncs).toEqual(["full", "incremental"]);
  await world.run(15_000);
  const move = { ...key, to: secondary.name };
  await fleet.request((agent) => agent.moves.begin(move, {}));
  await fleet.replaced(fleet.replica?.promise);
  expect([fleet.primary.name, fleet.secondary.name]).toEqual([secondary.name, primary.name]);
  expect(fleet.resyncs).toEqual(["full", "incremental", "incremental"]);
});

test("a replica restarts while its secondary is silent", async () => {
  await using fleet = await OneVolume.start();
  const { secondary, replica, world } = fleet;
  world.powerOff(secondary);
  await fleet.request((agent, options) => agent.deployments.restart(key, options));
  expect(await fleet.replaced(replica?.promise)).toBeLessThan(10_000);
  expect(fleet.files()).toEqual(["first"]);
});

test("a link that keeps failing adds nothing to the log, and repeats no comparison", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary, world } = fleet;
  const index = (): number =>
    Math.max(...(primary.agent?.cohorts() ?? []).map(({ state }) => state?.index ?? 0));
  world.diskLinks.blocked.add(secondary.disks.name);
  await fleet.write("second");
  await fleet.shows("TCP port");
  await world.run(20_000);
  const before = index();
  await world.run(120_000);
  expect(index()).toBe(before);
  world.diskLinks.blocked.clear();
  await fleet.hasCurrent(2, 70_000);
  expect(fleet.resyncs).toEqual(["full", "incremental"]);
  for (const { target } of world.diskLinks.servers) expect(fleet.lines.join()).not.toContain(target.key);
});

test("late duplicates of all earlier calls leave a current copy as it is", async () => {
  const calls: (() => Promise<unknown>)[] = [];
  const transport = (inner: Transport): Transport => ({
    ...inner,
    call: (...args) => {
      if (args[1].startsWith("copy.")) calls.push(() => inner.call(...args));
      return inner.call(...args);
    },
  });
  await using fleet = await OneVolume.start(replicatedSpec(), { doubles: { transport } });
  const { secondary, replica, world } = fleet;
  await fleet.request((agent, options) => agent.deployments.restart(key, options));
  await fleet.replaced(replica?.promise);
  await fleet.write("second");
  for (const call of calls.slice()) {
    await world.settle(call(), 5_000);
    expect([copyOn(secondary).metadata.state, secondary.disks.servers.size]).toEqual(["consistent", 1]);
  }
  expect(copyOn(secondary).image.blocks).toEqual(copyOn(fleet.primary).image.blocks);
});

test("a failed disk moves the replica to the other copy, and a failed daemon restarts it in place", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary, replica } = fleet;
  primary.disks.killDaemons();
  await fleet.until("a resync", () => fleet.resyncs.length === 2 && fleet.replica !== undefined);
  await fleet.hasCurrent(2);
  expect(fleet.primary.name).toBe(primary.name);
  primary.disks.failDisk();
  await fleet.replaced(replica?.promise);
  expect([fleet.primary.name, fleet.files()]).toEqual([secondary.name, ["first"]]);
});

test("a replaced secondary's copy becomes an old copy once two others are current", async () => {
  await using fleet = await OneVolume.start();
  const { secondary, world } = fleet;
  world.powerOff(secondary);
  await world.until(() => fleet.resyncs.length === 2, 400_000, 1_000);
  await world.startAgent(secondary);
  await fleet.until("the old copy", () => copyKindsOn(secondary).join() === "expiring");
  expect(await fleet.failOver()).toEqual(["first"]);
});

test("a volume grows only after the secondary has the space", async () => {
  await using fleet = await OneVolume.start();
  const { primary, secondary } = fleet;
  const storageBytes = 20 * 1024 ** 3;
  const mounted = (): number | undefined => [...primary.disks.mounts.values()][0]?.sizeBytes;
  secondary.disks.capacityBytes = storageBytes - 1;
  await fleet.declare({ ...replicatedSpec(), storageBytes });
  await fleet.shows("the volume cannot grow");
  expect(mounted()).toBeLessThan(storageBytes);
  secondary.disks.capacityBytes = 2 * storageBytes;
  await fleet.until("growth", () => mounted() === storageBytes);
  expect([copyOn(secondary).sizeBytes, fleet.resyncs.length]).toEqual([storageBytes, 1]);
});

test("a link that counts as broken until it has connected is not given up", async () => {
  const disks = (inner: ReplicatedDisks, { clock }: SimulatedNode): ReplicatedDisks => {
    const [link, status] = [inner.link.bind(inner), inner.status.bind(inner)];
    let isConnecting = false;
    inner.link = async (...args) => {
      isConnecting = true;
      await pause(clock, 1_000);
      await link(...args).finally(() => (isConnecting = false));
    };
    inner.status = async (id) => {
      const found = await status(id);
      return found && isConnecting ? { ...found, link: "broken" } : found;
    };
    return inner;
  };
  await using fleet = await OneVolume.start(replicatedSpec(), { doubles: { disks } });
  expect(fleet.resyncs).toEqual(["full"]);
});
