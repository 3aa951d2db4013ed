/** Machines whose database and copies return to a snapshot, so that generation numbers are issued twice (V12). */
import { expect, test } from "bun:test";
import { timing } from "../../src/core/replication/protocol.ts";
import { defined } from "../../src/model/assert.ts";
import { holderNameOf } from "../../src/model/storage/guest-volume.ts";
import { ancestorsMax } from "../../src/model/storage/replication.ts";
import { oldCopyKeptMs } from "../../src/node/containers/volume-transfers.ts";
import type { SimulatedNode } from "../world/world.ts";
import { musterIn } from "./command-line.ts";
import { copiesOf, copyKindsOn, copyOn, rolesOf, settlesOn, snapshotOf } from "./copy-commands.ts";
import { key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";
import { startShared, usersRun } from "./shared-copies-harness.ts";

const seed = Number(process.env["SEED"] ?? 1);

function start(nodes = 3, ownSeed = seed): Promise<OneVolume> {
  return OneVolume.start(replicatedSpec(), { seed: ownSeed, nodes, recoverAfterMs: 5_000 });
}

/** Runs a command that must succeed, and returns its output. */
async function muster({ world }: OneVolume, words: string): Promise<string> {
  const result = await musterIn({ world, agent: defined(world.live[0]?.agent, "an agent") }, words);
  expect(result).toMatchObject({ code: 0 });
  return result.out + result.errors;
}

function hasFile({ disks }: SimulatedNode, file: string): boolean {
  return disks.copies.values().some(({ image }) => image.read(`data/${file}`) === "x");
}

async function restart(fleet: OneVolume, times = 1): Promise<void> {
  for (let done = 0; done < times; done++) {
    const before = fleet.replica?.promise;
    await fleet.request((agent, options) => agent.deployments.restart(key, options));
    await fleet.replaced(before);
  }
}

function differs(fleet: OneVolume, of = key): Promise<number> {
  const holds = async (): Promise<boolean> =>
    (await fleet.view(of))?.copies?.[0]?.difference?.kind === "history";
  return fleet.until("a difference", holds, 120_000);
}

/** Restarts the agent, whose first sweep expires old copies and checks the copies that an export has left. */
async function sweep({ world }: OneVolume, node: SimulatedNode): Promise<void> {
  world.killAgent(node);
  await world.startAgent(node);
  await world.run(25_000);
}

/**
 * The primary writes the file `later` alone, and goes off. The third machine is restored, so that the log lists the
 * outdated copy as current, and the replica starts on that.
 */
async function startOnOutdatedCopy(fleet: OneVolume, restartsAlone = 0) {
  const { world } = fleet;
  await world.run(10_000);
  const [intact, outdated, third] = rolesOf(fleet);
  const restore = snapshotOf(world, third);
  world.powerOff(outdated);
  await fleet.write("later");
  await restart(fleet, restartsAlone);
  world.powerOff(intact);
  restore();
  for (const node of [outdated, third]) await world.startAgent(node);
  await fleet.until("a replica", () => fleet.replica !== undefined, 120_000);
  await fleet.write("other");
  return { intact, outdated, third };
}

test.each([0, 1])(
  "an outdated copy that a restored log has started does not overwrite the intact one after %d restarts",
  async (restarts) => {
    await using fleet = await start();
    const { intact } = await startOnOutdatedCopy(fleet);
    await restart(fleet, restarts);
    await fleet.world.startAgent(intact);
    await differs(fleet);
    expect([copyKindsOn(intact), hasFile(intact, "later")]).toEqual([["copy"], true]);
  },
);

test("a replica stays on its side of a split through a restart and a deletion, also beside a later generation", async () => {
  // The seed decides which side's log wins. With this one, the side of the restored machine does.
  await using fleet = await start(3, 2);
  const { intact } = await startOnOutdatedCopy(fleet, 3);
  // Otherwise the deployment is recovered from the longer log of the returning machine.
  for (let hours = 1; hours < 60; hours++)
    await fleet.declare({ ...replicatedSpec(), verifyEveryMs: hours * 3_600_000 });
  await fleet.world.startAgent(intact);
  await differs(fleet);
  await restart(fleet);
  expect(fleet.files()).toEqual(["first", "other"]);
  await fleet.delete();
  await fleet.apply(replicatedSpec());
  await differs(fleet);
  expect([fleet.files(), copyKindsOn(intact)]).toEqual([["first", "other"], ["copy"]]);
});

test("a recovery from the intact machine's log keeps the writes of both sides", async () => {
  // With this seed, the deployment is recovered from the log of the returning machine.
  await using fleet = await start(3, 5);
  const { intact, outdated } = await startOnOutdatedCopy(fleet, 4);
  await fleet.world.startAgent(intact);
  await fleet.until("the intact copy", () => fleet.replica?.node === intact);
  await differs(fleet);
  expect([fleet.files(), copyKindsOn(outdated), hasFile(outdated, "other")]).toEqual([
    ["first", "later"],
    ["copy"],
    true,
  ]);
});

test("ps and volume ls show a split history, and the advised command continues from the intact copy", async () => {
  await using fleet = await start();
  const { intact, outdated } = await startOnOutdatedCopy(fleet);
  await fleet.world.startAgent(intact);
  await differs(fleet);
  expect(await muster(fleet, "ps")).toContain(`only ${intact.name} has the writes from`);
  expect(await muster(fleet, "inspect db")).toContain(`--keep ${intact.name}`);
  expect(await muster(fleet, "volume ls")).toContain("outdated, differs");
  await muster(fleet, `volume verify db --keep ${intact.name} --yes`);
  await settlesOn(fleet, [intact, outdated]);
  await fleet.world.run(30_000);
  expect([fleet.files(), copyKindsOn(outdated), hasFile(outdated, "other")]).toEqual([
    ["first", "later"],
    ["copy", "old"],
    true,
  ]);
  expect(await muster(fleet, "ps")).not.toContain("warning");
});

test("a third machine's copy does not get the intact one discarded, and a choice makes that an old copy", async () => {
  await using fleet = await start();
  const { intact, outdated, third } = await startOnOutdatedCopy(fleet);
  await restart(fleet);
  await fleet.request((agent) => agent.moves.begin({ ...key, to: third.name }, {}));
  await settlesOn(fleet, [third, outdated], 400_000);
  await fleet.world.startAgent(intact);
  await differs(fleet);
  await fleet.world.run(2 * timing.upkeepMs);
  expect(copyKindsOn(intact)).toEqual(["copy"]);
  await muster(fleet, `volume verify db --keep ${third.name} --yes`);
  await fleet.until("an old copy", () => copyKindsOn(intact).join() === "old");
  expect(hasFile(intact, "later")).toBe(true);
});

test("a shared replicated volume keeps its intact copy beside a restored log", async () => {
  await using fleet = await startShared(undefined, { seed, recoverAfterMs: 5_000 });
  const { intact } = await startOnOutdatedCopy(fleet);
  const holder = { ...key, name: holderNameOf("data") };
  await fleet.request((agent, options) => agent.deployments.restart(holder, options));
  await fleet.world.run(20_000);
  await fleet.world.startAgent(intact);
  await differs(fleet, holder);
  await muster(fleet, `volume verify data --keep ${intact.name} --yes`);
  await usersRun(fleet, intact, 120_000);
  expect(fleet.files()).toEqual(["first", "later"]);
});

test.each(["two clean restarts", "a resync"])(
  "a restored primary of a fleet of two does not overwrite a copy that is ahead by %s",
  async (since) => {
    await using fleet = await start(2);
    const { world, primary, secondary } = fleet;
    if (since === "a resync") world.powerOff(secondary);
    await fleet.write("before");
    await world.run(10_000);
    const restore = snapshotOf(world, primary);
    if (since === "a resync") await world.startAgent(secondary);
    else await restart(fleet, 2);
    await settlesOn(fleet, [primary, secondary]);
    await fleet.write("later");
    await world.run(3 * timing.checkpointMs);
    world.powerOff(secondary);
    restore();
    await world.startAgent(primary);
    await fleet.until("a replica", () => fleet.replica !== undefined, 120_000);
    await restart(fleet, 3);
    await world.startAgent(secondary);
    await differs(fleet);
    expect([copyKindsOn(secondary), hasFile(secondary, "later")]).toEqual([["copy"], true]);
  },
);

test("a replica restarts on its side of a split although the other side has more revisions of that generation", async () => {
  await using fleet = await start(2);
  const { world, primary, secondary } = fleet;
  await world.run(10_000);
  const restore = snapshotOf(world, primary);
  await restart(fleet);
  await settlesOn(fleet, [primary, secondary]);
  for (let writes = 0; writes < 20; writes++) {
    await fleet.write("later");
    await world.run(timing.checkpointMs);
  }
  world.powerOff(secondary);
  restore();
  await world.startAgent(primary);
  await fleet.until("a replica", () => fleet.replica !== undefined, 120_000);
  await fleet.write("other");
  expect(copyOn(primary).metadata.generation).toEqual(copyOn(secondary).metadata.generation);
  await fleet.delete();
  await world.startAgent(secondary);
  await fleet.apply(replicatedSpec());
  await differs(fleet);
  expect([fleet.files(), hasFile(secondary, "later")]).toEqual([["first", "other"], true]);
});

test("a fleet of two recovers after its voter is restored to a state from before an earlier recovery", async () => {
  await using fleet = await start(2);
  const { world } = fleet;
  await world.run(10_000);
  const restores = new Map(world.nodes.map((node) => [node, snapshotOf(world, node)]));
  for (const file of ["second", "third"]) {
    await restart(fleet);
    await fleet.write(file);
    await fleet.hasCurrent(2);
    await world.run(10_000);
    const voter = world.nodes.find(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader));
    const node = defined(voter, "the voter");
    defined(restores.get(node), "an unused snapshot")();
    restores.delete(node);
    const before = fleet.replica?.promise;
    await world.startAgent(node);
    await fleet.replaced(before);
  }
  expect(fleet.files()).toEqual(["first", "second", "third"]);
});

test("a copy that was away for more restarts than the list holds is resynced without a difference", async () => {
  await using fleet = await start();
  const [primary, secondary] = rolesOf(fleet);
  await fleet.hasCurrent(2);
  fleet.world.powerOff(secondary);
  await restart(fleet, ancestorsMax + 2);
  expect(copyOn(primary).metadata.ancestry?.ancestors).toHaveLength(ancestorsMax);
  await fleet.world.startAgent(secondary);
  await fleet.hasCurrent(2);
  await fleet.world.run(2 * timing.upkeepMs);
  expect([(await copiesOf(fleet)).difference, copyKindsOn(secondary).includes("old")]).toEqual([
    undefined,
    false,
  ]);
});

test("a restored secondary is resynced without a difference", async () => {
  await using fleet = await start();
  const [primary, secondary] = rolesOf(fleet);
  await fleet.hasCurrent(2);
  const restore = snapshotOf(fleet.world, secondary);
  secondary.disks.killDaemons();
  await fleet.write("later");
  await fleet.hasCurrent(2);
  restore();
  await fleet.write("alone");
  await fleet.world.startAgent(secondary);
  await settlesOn(fleet, [primary, secondary]);
  expect(await fleet.failOver()).toEqual(["alone", "first", "later"]);
});

test("volume ls shows a split history also after the deployment is deleted", async () => {
  await using fleet = await start();
  const { intact } = await startOnOutdatedCopy(fleet);
  await restart(fleet, 2);
  await fleet.world.startAgent(intact);
  await differs(fleet);
  await fleet.delete();
  expect((await muster(fleet, "volume ls")).match(/copy: diverged/g)).toHaveLength(2);
});

test.each(["removes it", "continues from it"])(
  "after copies is removed, a machine warns of its intact copy until the user %s",
  async (choice) => {
    await using fleet = await start();
    const { world } = fleet;
    const { intact, outdated } = await startOnOutdatedCopy(fleet);
    await fleet.apply(plainSpec());
    // The exported image outlasts its week, because only its record can judge the absent copy.
    await sweep(fleet, outdated);
    world.skip(oldCopyKeptMs + 60_000);
    // The next sweep stores the image's age, which a restart would otherwise lose.
    await world.run(20_000);
    await sweep(fleet, outdated);
    await world.startAgent(intact);
    // An agent's first sweep may run before the agent knows the other machines, so wait for a regular one.
    await world.run(30_000);
    world.skip(5 * 60_000);
    await world.run(20_000);
    await sweep(fleet, intact);
    expect(await muster(fleet, "ps")).toContain(`warning: ${intact.name} has a copy`);
    expect(await muster(fleet, "volume ls")).toContain("copy: diverged");
    if (choice === "removes it") await muster(fleet, `volume rm db/data --node ${intact.name} --yes`);
    else {
      await muster(fleet, "stop db --wait");
      await muster(fleet, `volume rm db/data --node ${outdated.name} --yes`);
      await muster(fleet, "scale db 1");
      await fleet.until("a replica", () => fleet.replica !== undefined);
    }
    await world.run(30_000);
    expect(fleet.files()).toEqual(["first", choice === "removes it" ? "other" : "later"]);
    expect(await muster(fleet, "ps")).not.toContain("warning");
  },
);

test("a replaced copy does not expire while the current copies lack its writes", async () => {
  // With this seed, the current copies keep their lineage, so that only the ancestry shows the split.
  await using fleet = await start(4, 2);
  const { world } = fleet;
  const [primary, secondary] = rolesOf(fleet);
  await world.run(10_000);
  const restores = world.nodes.filter((node) => node !== secondary).map((node) => snapshotOf(world, node));
  await restart(fleet);
  await fleet.write("later");
  await fleet.request((agent) => agent.fleet.availabilities.set(secondary.name, "draining"));
  await fleet.until("an old copy", () => copyKindsOn(secondary).join() === "expiring");
  world.powerOff(secondary);
  for (const restore of restores) restore();
  for (const node of world.nodes) if (node !== secondary) await world.startAgent(node);
  await fleet.until("a replica", () => fleet.replica?.node === primary, 120_000);
  await restart(fleet, 3);
  await world.startAgent(secondary);
  await fleet.hasCurrent(2, 400_000);
  await sweep(fleet, secondary);
  world.skip(oldCopyKeptMs + 60_000);
  await world.run(20_000);
  await fleet.hasCurrent(2);
  await sweep(fleet, secondary);
  expect([fleet.files(), hasFile(secondary, "later")]).toEqual([["first"], true]);
});

test.each(["primary", "secondary"] as const)(
  "a deployment that is created again starts on the %s's copy if a user has just chosen that",
  async (role) => {
    await using fleet = await start();
    await fleet.hasCurrent(2);
    const [primary, secondary] = rolesOf(fleet);
    const [chosen, rejected] = role === "primary" ? [primary, secondary] : [secondary, primary];
    copyOn(rejected).image.corrupt("data/first", "changed");
    // The rejected copy stays in place while its machine refuses a resync.
    rejected.disks.missing = "qemu-storage-daemon";
    const { lineage } = copyOn(chosen).metadata.generation;
    await fleet.request((agent, options) => agent.deployments.keepCopy(key, { node: chosen.name }, options));
    await fleet.until("a new lineage", () => copyOn(chosen).metadata.generation.lineage !== lineage);
    await fleet.delete();
    rejected.disks.missing = undefined;
    expect(copyKindsOn(rejected)).toEqual(["copy"]);
    await fleet.apply(replicatedSpec());
    await fleet.until("an old copy", () => copyKindsOn(rejected).includes("old"));
    expect([fleet.primary.name, copyOn(chosen).image.read("data/first")]).toEqual([chosen.name, "x"]);
  },
);
