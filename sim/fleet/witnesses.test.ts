/** Time alone gives no minority a quorum, and a majority retires its dead witnesses. All timers are real. */
import { afterEach, describe, expect, test } from "bun:test";
import { priorityOf, majorityPriority } from "../../src/addons/floating-ip/holder.ts";
import { defined } from "../../src/model/assert.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { VolumeLocations } from "../../src/node/fleet/directory/volume-locations.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { isLong, rounds, seeds } from "../../test/rounds.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

type Nodes = readonly SimulatedNode[];
const yearMs = 365 * 86_400_000;
let requests = 0;

async function boot(nodes: number, viewSize?: number, seed = 1): Promise<void> {
  await bootWorld({ seed, nodes, viewSize });
  await world.run(13_000);
}

const nodesAt = (...indexes: number[]): Nodes => indexes.map((index) => world.node(index));
const first = (nodes: Nodes): SimulatedNode => defined(nodes[0], "a node");
const without = (side: Nodes): Nodes => world.live.filter((node) => !side.includes(node));

function cutOff(side: Nodes): void {
  for (const node of side)
    for (const other of world.nodes) if (!side.includes(other)) world.net.cut(node.id, other.id);
}

/** Lets the nodes notice each death, and then lets every timer expire. */
async function passYear(): Promise<void> {
  await world.run(12_000);
  world.skip(yearMs);
  await world.run(6_000);
}

async function reboot(nodes: Nodes): Promise<void> {
  for (const node of nodes) world.powerOff(node);
  for (const node of nodes) await world.startAgent(node);
}

/** Adds a machine that reaches only `side`, and returns the side with that machine. */
async function join(side: Nodes): Promise<Nodes> {
  const node = world.addNode();
  for (const other of world.nodes)
    if (other !== node && !side.includes(other)) world.net.cut(node.id, other.id);
  await world.startAgent(node);
  return [...side, node];
}

/** Creates an exclusive deployment. Returns the refusal, if any. */
async function create(node: SimulatedNode, name = `app-${++requests}`): Promise<Problem | undefined> {
  const template = templateOf(name, 0);
  const spec = { namespace: "default", name, replicas: 1, template, guarantee: "exclusive" } as const;
  const declared = agentOf(node).deployments.declare(spec, { requestId: `r${++requests}`, createOnly: true });
  const outcome = defined(await world.settle(declared, 30_000), "a response");
  return outcome.ok ? undefined : outcome.error;
}

async function expectRefusal(side: Nodes): Promise<void> {
  for (const node of side) expect(await create(node)).toMatchObject({ code: "no-quorum" });
}

async function forget(by: SimulatedNode, name: string, force: boolean) {
  return world.settle(agentOf(by).fleet.forget(name, { requestId: `r${++requests}`, force }), 30_000);
}

const listOf = (node: SimulatedNode): readonly string[] =>
  (agentOf(node).witnessList.stored() ?? []).map(({ name }) => name).toSorted();

describe.each([
  ["full views", undefined],
  ["partial views", 10],
])("with %s", (_, viewSize) => {
  const sizes: [number, number][] =
    viewSize === undefined
      ? [
          [1, 3],
          [2, 7],
        ]
      : [[2, 5]];
  test.each(isLong ? [...sizes, [2, 12] as [number, number]] : sizes)(
    "%d of %d machines get no quorum from a year and a reboot",
    async (count, nodes) => {
      await boot(nodes, viewSize);
      const minority = world.nodes.slice(0, count);
      cutOff(minority);
      await passYear();
      await expectRefusal(minority);
      await reboot(world.nodes);
      await passYear();
      await expectRefusal(minority);
      expect(await create(first(without(minority)))).toBeUndefined();
      world.net.healAll();
      await world.run(25_000);
      expect(await create(first(minority))).toBeUndefined();
      // Only a survey lists a neighbour outside a partial view, and no survey is pending any more.
      const listedMin = Math.min(nodes, 1 + (viewSize ?? nodes));
      for (const node of world.nodes) expect(listOf(node).length).toBeGreaterThanOrEqual(listedMin);
    },
  );

  test("new machines give a minority no quorum, even after its older machine has left", async () => {
    await boot(3, viewSize);
    let minority = nodesAt(1);
    cutOff(minority);
    await passYear();
    for (let added = 0; added < 3; added++) minority = await join(minority);
    await world.run(15_000);
    await expectRefusal(minority);
    world.leave(world.node(1));
    expect(await world.until(() => world.node(1).isGone, 20_000)).toBe(true);
    await world.run(15_000);
    await passYear();
    await expectRefusal(minority.slice(1));
  });

  test("an even split refuses on both sides, until a user forgets the other side by name", async () => {
    await boot(4, viewSize);
    cutOff(nodesAt(1, 2));
    await passYear();
    await expectRefusal(nodesAt(3));
    expect(await create(world.node(1))).toMatchObject({
      message: expect.stringContaining("on n3, n4, which do not respond"),
      next: expect.stringContaining("muster recover --lost-are-off"),
    });
    expect(await forget(world.node(1), "n3", false)).toMatchObject({ ok: true });
    expect(await create(world.node(1))).toBeUndefined();
  });

  test("a minority needs --force to forget machines, also through a machine that never met them", async () => {
    await boot(3, viewSize);
    cutOff(nodesAt(1));
    await passYear();
    expect(await forget(world.node(1), "n2", false)).toMatchObject({
      error: { code: "no-quorum", message: expect.stringContaining("n3 may be running") },
    });
    await join(nodesAt(1));
    await world.run(3_000);
    for (const name of ["n2", "n3"])
      expect(await forget(world.node(4), name, true)).toMatchObject({ ok: true });
    expect(await create(world.node(4))).toBeUndefined();
  });

  test("machines are replaced one by one, and one that missed it all catches up", async () => {
    await boot(4, viewSize);
    const absent = world.node(4);
    world.powerOff(absent);
    await world.run(20_000);
    for (let index = 0; index < rounds(4, 12); index++) {
      await join(world.live);
      await world.run(13_000);
      world.destroy(first(world.live));
      await world.run(5_000);
    }
    await world.run(20_000);
    const names = world.live.map(({ name }) => name).toSorted();
    for (const node of world.live) expect(listOf(node)).toEqual(names);
    await reboot(world.live);
    await world.run(11_000);
    expect(await create(first(world.live))).toBeUndefined();
    world.net.healAll();
    await world.startAgent(absent);
    await world.run(25_000);
    expect(listOf(absent)).toEqual([...names, absent.name].toSorted());
    expect(await create(absent)).toBeUndefined();
  });
});

test.each(["while the agent runs", "before a restart"])(
  "machines that died long ago, %s, are not listed again after a later restart",
  async (when) => {
    await boot(5);
    for (const node of nodesAt(4, 5)) world.destroy(node);
    await world.run(5_000);
    if (when === "before a restart") await reboot(world.live);
    await passYear();
    await reboot(world.live);
    await world.run(11_000);
    const listed = agentOf(world.node(1)).discovery.sample();
    expect(listed.map(({ name }) => name).toSorted()).toEqual(["n1", "n2", "n3"]);
  },
);

test("a key change on a new machine admits an absent machine that it has never met", async () => {
  await boot(5);
  const away = world.node(4);
  world.powerOff(away);
  await passYear();
  const newest = defined((await join(world.live)).at(-1), "the new machine");
  await world.run(15_000);
  world.destroy(world.node(5));
  await world.run(5_000);
  expect(await forget(newest, "n5", false)).toMatchObject({ ok: true });
  const { members = [] } = newest.keys.changes.at(-1) ?? {};
  expect([away, world.node(5)].map(({ id }) => members.includes(id))).toEqual([true, false]);
});

test("the last machine of two refuses, and creates ordinary deployments", async () => {
  await boot(2);
  world.destroy(world.node(2));
  await passYear();
  await expectRefusal(nodesAt(1));
  const spec = { namespace: "default", name: "web", replicas: 1, template: templateOf("web", 0) };
  const declared = agentOf(world.node(1)).deployments.declare(spec, { requestId: "web", createOnly: true });
  expect(await world.settle(declared, 5_000)).toMatchObject({ ok: true });
});

test("retired machines form no quorum with one machine of the rest", async () => {
  await boot(5);
  cutOff(nodesAt(4, 5));
  await passYear();
  expect(listOf(world.node(3))).toEqual(["n1", "n2", "n3"]);
  cutOff(nodesAt(3));
  await world.run(5_000);
  world.net.healAll();
  cutOff(nodesAt(3, 4, 5));
  await world.run(25_000);
  await passYear();
  await expectRefusal(nodesAt(3, 4, 5));
  expect(await create(world.node(1))).toBeUndefined();
});

test("a minority cannot restart the creation of a shared volume, or outrank the holder of a floating IP", async () => {
  await boot(3);
  cutOff(nodesAt(1));
  await passYear();
  const { peers, discovery, witnessList } = agentOf(world.node(1));
  const unused = () => Promise.reject(new Error("the directory was used"));
  const ports = {
    ...{ peers, discovery, witnessList, clock: world.clock, membership: { isSettled: true } },
    ...{ directory: { get: unused, put: unused, claimEntry: unused }, imageOwners: { of: unused } },
    keyring: { isForgotten: () => false },
  };
  const created = new VolumeLocations(ports, peers.self).beforeCreate("default/data");
  expect(await world.settle(created.catch(String), 5_000)).toContain("too few machines are up");
  const priorityOn = (node: SimulatedNode): number =>
    priorityOf({
      ...{ isRouted: false, isHeld: false, sinceStartMs: 0, sinceTakenMs: 0, sinceAgentMs: 0, rivals: [] },
      members: agentOf(node).fleet.status().members,
    });
  expect(nodesAt(1, 2).map(priorityOn)).toEqual([34, majorityPriority]);
});

test("a minority does not take its deployments for all that need loaded images", async () => {
  await boot(3);
  cutOff(nodesAt(1));
  await passYear();
  const pruneOn = async (node: SimulatedNode) =>
    world.settle(agentOf(node).images.prune({ all: false, loaded: true }).catch(String), 5_000);
  expect(await pruneOn(world.node(1))).toContain("n2, n3 cannot be reached");
  expect(await pruneOn(world.node(2))).toMatchObject({ images: [] });
});

test("with partial views, only the majority lowers the fleet size that a key change refers to", async () => {
  await boot(5, 10);
  await world.run(20_000);
  cutOff(nodesAt(1));
  await world.run(50_000);
  await passYear();
  await world.run(30_000);
  const sizeOn = async (node: SimulatedNode) =>
    (await world.settle(agentOf(node).peers.call(node.id, methods.keysState, {}, 1_000), 1_000))?.size;
  expect([await sizeOn(world.node(1)), await sizeOn(world.node(2))]).toEqual([5, 4]);
});

test("after an upgrade, the long-dead machines of the member cache count for only an hour", async () => {
  await boot(3);
  for (const node of nodesAt(1, 2, 3)) world.powerOff(node);
  world.node(1).disk.records.get("node")?.delete("witnesses");
  await world.startAgent(world.node(1));
  await world.run(12_000);
  await expectRefusal(nodesAt(1));
  await passYear();
  expect(await create(world.node(1))).toBeUndefined();
});

const splits: [number, number, number | undefined][] = [
  [7, 3, undefined],
  [16, 7, undefined],
  [16, 7, 10],
];

test.each(isLong ? splits : splits.slice(0, 1))(
  "of %d machines with %d cut off, only one side creates each name",
  async (nodes, count, viewSize) => {
    for (const seed of seeds(1, 3)) {
      await boot(nodes, viewSize, seed);
      const side = world.nodes.slice(0, count);
      cutOff(side);
      await world.run(20_000);
      await passYear();
      await world.run(20_000);
      const names = Array.from({ length: 8 }, (_, index) => `app-${index}`);
      const [here, there] = [first(side), first(without(side))];
      const created = async (node: SimulatedNode, name: string) =>
        Number((await create(node, name)) === undefined);
      const counts: number[] = [];
      for (const name of names) counts.push((await created(here, name)) + (await created(there, name)));
      expect(Math.max(...counts)).toBe(1);
      await world.close();
    }
  },
);
