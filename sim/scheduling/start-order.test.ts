import { afterEach, expect, test } from "bun:test";
import { Semaphore } from "../../src/linux/semaphore.ts";
import { pause } from "../../src/ports/clock.ts";
import { decodeAs } from "../../src/wire/encoding/codec.ts";
import { promiseTableRecordSchema } from "../../src/wire/cohort/promise-table.ts";
import { isLong } from "../../test/rounds.ts";
import { bootWorld, closeWorld, world } from "../storage/harness.ts";
import { deploy, nodesOf } from "./harness.ts";

afterEach(closeWorld);

/** Fills three nodes, each of which creates ten containers a second. The important services are the newest. */
async function fill(): Promise<void> {
  await bootWorld({
    seed: 1,
    nodes: 3,
    capacity: { cpuMillis: 4_000, memoryBytes: 2 ** 36 },
    doubles: {
      runtime: (runtime) => {
        const permits = new Semaphore(2);
        const work = () => permits.run(() => pause(world.clock, 200));
        return { ...runtime, create: (spec) => work().then(() => runtime.create(spec)) };
      },
    },
  });
  await deploy("bulk", 60);
  await deploy("high", 6, { place: { priority: "high" } });
  for (let at = 0; at < 6; at++) await deploy(`single${at}`, 1);
  await world.run(2_000);
}

/** Waits until all replicas run. Returns their deployments, without numbers, in the order of their starts. */
async function starts(): Promise<string[]> {
  const before = new Set(world.running().map(({ promise }) => promise));
  const started = new Map<string, string>();
  const isDone = (): boolean => {
    for (const { promise, deployment } of world.running())
      if (!before.has(promise)) started.set(promise, deployment.replaceAll(/default\/|\d/g, ""));
    return nodesOf("").length === 72;
  };
  expect(await world.until(isDone, 30_000)).toBe(true);
  return [...started.values()];
}

test.if(isLong)(
  "after a failover or a power cut, services without a replica and higher priorities start early",
  async () => {
    await fill();
    world.powerOff(world.node(1));
    const replaced = await starts();
    expect(new Set(replaced)).toEqual(new Set(["bulk", "high", "single"]));
    // The first awards find idle nodes, and start at once.
    expect(new Set(replaced.slice(16))).toEqual(new Set(["bulk"]));

    await world.run(2_000);
    const { live } = world;
    for (const node of live) world.powerOff(node);
    for (const node of live) await world.startAgent(node);
    const booted = await starts();
    expect(booted.slice(0, 10)).toContain("bulk");
    expect(new Set(booted.slice(18))).toEqual(new Set(["bulk"]));
  },
);

test("the replicas of a dead node are spread, although all leaders get the same offers", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  for (const name of "abcdefghijklmnopqr") await deploy(name, 1);
  await world.run(2_000);
  world.powerOff(world.node(3));
  expect(await world.until(() => nodesOf("").length === 18, 10_000)).toBe(true);
  expect(nodesOf("").filter((node) => node === "n1").length).toBeWithin(8, 11);
});

test("an award is redundant unless it is the first of a service without a ready replica", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await deploy("web", 3);
  const flags = async (): Promise<boolean[]> =>
    (await Promise.all(world.live.map(async ({ store }) => store?.scan("promises") ?? [])))
      .flat()
      .map(({ value }) => decodeAs(promiseTableRecordSchema, value))
      .map((record) => record.kind === "promise" && record.terms.isRedundant === true)
      .toSorted();
  expect(await flags()).toEqual([false, true, true]);
  await world.run(1_000);
  for (const { node, replica } of world.running()) if (replica === 0) world.powerOff(node);
  expect(await world.until(() => nodesOf("web").length === 3, 10_000)).toBe(true);
  expect(await flags()).toEqual([true, true, true]);
});

test.each([
  [2, 4],
  [64, 8],
])("a node with %d cores creates %d containers at a time", async (cores, expected) => {
  let [active, peak] = [0, 0];
  const work = async (): Promise<void> => {
    peak = Math.max(peak, ++active);
    await pause(world.clock, 500);
    active--;
  };
  await bootWorld({
    seed: 1,
    nodes: 1,
    capacity: { cpuMillis: cores * 1_000, memoryBytes: 2 ** 36 },
    doubles: {
      runtime: (runtime) => ({ ...runtime, create: (spec) => work().then(() => runtime.create(spec)) }),
    },
  });
  await deploy("web", 12);
  expect(peak).toBe(expected);
});
