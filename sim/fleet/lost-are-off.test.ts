/** The confirmation that the lost machines are off: who has it, and when it ends. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { musterIn } from "../storage/command-line.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

async function boot(nodes: number, viewSize?: number): Promise<void> {
  await bootWorld({ seed: 1, nodes, viewSize });
  await world.run(13_000);
}

const at = (index: number): SimulatedNode => world.node(index + 1);
const namesAt = (...indexes: number[]): string[] => indexes.map((index) => at(index).name).sort();
const powerOff = (...indexes: number[]): void => indexes.forEach((index) => world.powerOff(at(index)));

/** Returns what the node passes to its cohorts. */
function seenBy(index: number): { off: string[]; isMinority: boolean | undefined } {
  const { dead, isMinority } = agentOf(at(index)).fleetSnapshot();
  return { off: dead.flatMap(({ name, isOff }) => (isOff === true ? name : [])).sort(), isMinority };
}

async function confirm(index: number): Promise<string[]> {
  const outcome = defined(await world.settle(agentOf(at(index)).fleet.confirmOff(), 20_000), "a response");
  if (!outcome.ok) throw new Error(outcome.error.message);
  return outcome.value.off.map(({ name }) => name).sort();
}

test("a confirmation right after a loss covers it, on every reachable machine", async () => {
  await boot(5);
  expect(await confirm(0)).toEqual([]);
  powerOff(2, 3, 4);
  expect(await confirm(0)).toEqual(namesAt(2, 3, 4));
  for (const index of [0, 1]) expect(seenBy(index)).toEqual({ off: namesAt(2, 3, 4), isMinority: false });
});

test("fewer than half of the machines are a minority, and exactly half are not", async () => {
  await boot(4);
  powerOff(2, 3);
  await world.run(8_000);
  expect(seenBy(0)).toEqual({ off: [], isMinority: false });
  powerOff(1);
  await world.run(8_000);
  expect(seenBy(0)).toEqual({ off: [], isMinority: true });
});

test("a confirmation survives a reboot, reaches a new machine, and ends when one machine returns", async () => {
  await boot(3);
  powerOff(1, 2);
  await confirm(0);
  powerOff(0);
  await world.startAgent(at(0));
  await world.run(11_000);
  expect(seenBy(0)).toEqual({ off: namesAt(1, 2), isMinority: false });
  await world.startAgent(world.addNode());
  await world.run(3_000);
  expect(seenBy(3).off).toEqual(namesAt(1, 2));
  await world.startAgent(at(1));
  await world.run(3_000);
  for (const index of [0, 1, 3]) expect(seenBy(index).off).toEqual([]);
});

test("a machine that missed a return never applies its old confirmation to the next loss", async () => {
  await boot(3);
  powerOff(2);
  await confirm(0);
  powerOff(1);
  await world.startAgent(at(2));
  await world.run(5_000);
  powerOff(2);
  await world.run(8_000);
  await world.startAgent(at(1));
  expect(await world.until(() => seenBy(1).off.length + seenBy(0).off.length > 0, 30_000)).toBe(false);
  expect(await confirm(1)).toEqual(namesAt(2));
});

test("a restart ends a confirmation that was not stored, and a member supplies an end that was not", async () => {
  await boot(3);
  const restart = async (): Promise<void> => {
    world.killAgent(at(0));
    at(0).disk.isFull = false;
    await world.startAgent(at(0));
    expect(await world.until(() => seenBy(0).off.length > 0, 20_000)).toBe(false);
  };
  powerOff(1, 2);
  at(0).disk.isFull = true;
  expect(await confirm(0)).toEqual(namesAt(1, 2));
  await restart();

  await confirm(0);
  at(0).disk.isFull = true;
  await world.startAgent(at(1));
  expect(await world.until(() => seenBy(0).off.length === 0, 20_000)).toBe(true);
  await restart();
});

test("machines that the member list has dropped still count, and can be confirmed", async () => {
  await boot(3);
  powerOff(1, 2);
  await world.run(12_000);
  world.skip(86_400_000);
  await world.run(6_000);
  powerOff(0);
  await world.startAgent(at(0));
  expect(agentOf(at(0)).discovery.sample()).toHaveLength(1);
  expect(seenBy(0)).toEqual({ off: [], isMinority: true });
  expect(await confirm(0)).toEqual(namesAt(1, 2));
  expect(seenBy(0)).toEqual({ off: namesAt(1, 2), isMinority: false });
});

test("with partial views, a quarter of the fleet is a minority until the rest is confirmed to be off", async () => {
  await boot(24, 12);
  for (const node of world.nodes.slice(6)) world.powerOff(node);
  await world.run(30_000);
  const shares = async (): Promise<unknown> =>
    world.settle(
      Promise.all(world.live.map(async (node) => (await agentOf(node).fleet.reach()).share)),
      5_000,
    );
  expect(await shares()).toEqual(Array(6).fill("minority"));
  await confirm(0);
  expect(await shares()).toEqual(Array(6).fill("majority"));
});

test("with partial views, the confirmation and its end reach every machine", async () => {
  await boot(24, 12);
  powerOff(5);
  await world.run(8_000);
  expect(await confirm(0)).toEqual(namesAt(5));
  const counts = (): Set<number> =>
    new Set(world.live.map((node) => seenBy(world.nodes.indexOf(node)).off.length));
  expect(counts()).toEqual(new Set([1]));
  await world.startAgent(at(5));
  await world.run(5_000);
  expect(counts()).toEqual(new Set([0]));
});

/** Stops the agent of the second machine, and lets the member lists drop that machine. */
async function stopLongAgo(): Promise<void> {
  await world.settle(world.stopForRestart(at(1)), 10_000);
  await world.run(75_000);
  world.skip(86_400_000);
  await world.run(6_000);
}

async function restartAgent(index: number): Promise<void> {
  world.killAgent(at(index));
  await world.startAgent(at(index));
  await world.run(11_000);
}

async function expectLeftOut(index: number): Promise<void> {
  const outcome = await world.settle(agentOf(at(index)).fleet.confirmOff(), 20_000);
  expect(outcome).toEqual({ ok: true, value: { off: [], stopped: namesAt(1) } });
}

test("a stopped agent's machine is left out after a day and after restarts, until that agent starts", async () => {
  await boot(2);
  await stopLongAgo();
  await expectLeftOut(0);
  for (let round = 0; round < 2; round++) {
    await restartAgent(0);
    expect(agentOf(at(0)).discovery.sample()).toHaveLength(1);
    await expectLeftOut(0);
    world.skip(86_400_000);
    await world.run(6_000);
  }
  await world.startAgent(at(1));
  await world.run(15_000);
  powerOff(1);
  await restartAgent(0);
  expect(await confirm(0)).toEqual(namesAt(1));
});

test("a machine whose stopped agent has started again can be confirmed after a reboot", async () => {
  await boot(2);
  await world.settle(world.stopForRestart(at(1)), 10_000);
  await world.run(75_000);
  await world.startAgent(at(1));
  await world.run(5_000);
  powerOff(0, 1);
  await world.startAgent(at(0));
  expect(await confirm(0)).toEqual(namesAt(1));
});

test("a machine that missed the stop of an agent leaves that machine out too, until it is forgotten", async () => {
  await boot(3);
  powerOff(0);
  await stopLongAgo();
  await world.startAgent(at(0));
  await world.run(11_000);
  await expectLeftOut(0);
  powerOff(1);
  expect((await musterIn({ world, agent: agentOf(at(0)) }, `node forget ${at(1).name} --yes`)).code).toBe(0);
  const outcome = await world.settle(agentOf(at(0)).fleet.confirmOff(), 20_000);
  expect(outcome).toEqual({ ok: true, value: { off: [], stopped: [] } });
});

test("with partial views, a stopped agent's machine is left out after a day", async () => {
  await boot(16, 12);
  await stopLongAgo();
  for (const index of [0, 5, 10, 15]) await expectLeftOut(index);
});
