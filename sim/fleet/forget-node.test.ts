import { afterEach, expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import { assert, defined } from "../../src/model/assert.ts";
import { keyChangesMax } from "../../src/model/fleet/key-chain.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { keyChainIdOf } from "../../src/wire/membership/key-chain.ts";
import { rounds } from "../../test/rounds.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "db" };
const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
const spec = { ...key, replicas: 1, template: singleContainer({ image: "web", mounts }) };

let world: World | undefined;
afterEach(async () => {
  const { failures } = defined(world, "a world");
  await world?.close();
  expect(failures).toEqual([]);
});

async function fleetOf(nodes: number, seed = 3): Promise<World> {
  world = new World({ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  return world;
}

let requests = 0;
const forget = async (by: SimulatedNode, name: string, force = false) =>
  defined(by.agent, "an agent").fleet.forget(name, { requestId: `forget ${++requests}`, force });

/** Returns the distinct key generations of the live nodes. */
const marksOf = ({ live }: World): readonly string[] => [
  ...new Set(live.map(({ keys }) => keyChainIdOf(keys) ?? "the first")),
];

const namesKnownTo = (node: SimulatedNode): readonly string[] =>
  defined(node.agent, "an agent")
    .fleet.nodes()
    .map(({ name, status }) => `${name} ${status}`);

test("a forgotten node's replicas move to other nodes, and no node accepts it when it returns", async () => {
  const fleet = await fleetOf(4);
  const declared = defined(fleet.node(1).agent, "an agent").deployments.declare(spec, {
    requestId: "declare",
    createOnly: false,
  });
  assert((await fleet.settle(declared, 20_000))?.ok === true, "it is declared");
  assert(await fleet.until(() => fleet.running().length === 1, 60_000), "it runs");
  const home = defined(fleet.running()[0], "a replica").node;
  const others = fleet.nodes.filter((node) => node !== home);
  const [asked = home, away = home] = others;
  expect(await fleet.settle(forget(asked, home.name), 20_000)).toMatchObject({
    error: {
      code: "conflict",
      message: `cannot forget the node: ${home.name} is up and still a member of the fleet`,
    },
  });
  expect(await fleet.settle(forget(asked, asked.name), 20_000)).toMatchObject({ ok: false });
  expect(await fleet.settle(forget(asked, "n9"), 20_000)).toMatchObject({ error: { code: "not-found" } });
  expect(marksOf(fleet)).toEqual(["the first"]);

  fleet.powerOff(home);
  fleet.powerOff(away);
  await fleet.run(10_000);
  expect(fleet.running()).toEqual([]);
  expect(await fleet.settle(forget(asked, home.name), 20_000)).toMatchObject({
    ok: true,
    value: { node: home.id, untold: [away.name], waiting: [] },
  });
  assert(await fleet.until(() => fleet.running().length === 1, 10_000), "it runs elsewhere");
  expect(marksOf(fleet)).toHaveLength(1);
  await fleet.startAgent(away);
  await fleet.startAgent(home);
  assert(await fleet.until(() => away.keys.changes.length === 1, 10_000), "who was away has the keys");
  await fleet.run(60_000);
  for (const node of others)
    expect(namesKnownTo(node)).toEqual(others.map(({ name }) => `${name} alive`).toSorted());
  expect(home.keys.changes).toEqual([]);
  const cohort = defined(asked.agent, "an agent").deployments.cohort(key);
  const view = await fleet.settle(cohort, 5_000);
  expect(JSON.stringify(view)).not.toContain(home.id);
});

test("a deployment without a leader when a node is forgotten abandons its data on that node later", async () => {
  const fleet = await fleetOf(3);
  const [asked, lost, away] = [fleet.node(1), fleet.node(2), fleet.node(3)];
  const { deployments } = defined(asked.agent, "an agent");
  const template = singleContainer({ image: "web", mounts: [{ ...mounts[0], perReplica: true }] });
  const declared = deployments.declare(
    { ...key, replicas: 3, template },
    { requestId: "declare", createOnly: false },
  );
  assert((await fleet.settle(declared, 20_000))?.ok === true, "it is declared");
  await fleet.run(5_000);
  expect(new Set(fleet.running().map(({ node }) => node)).size).toBe(3);
  for (const node of [lost, away]) fleet.powerOff(node);
  await fleet.run(10_000);
  expect(await fleet.settle(forget(asked, lost.name, true), 20_000)).toMatchObject({
    value: { waiting: ["default/db"] },
  });
  await fleet.startAgent(away);
  assert(await fleet.until(() => fleet.running().length === 3, 15_000), "all replicas run");

  // A replica still waits for the data of a node that only left.
  fleet.leave(away);
  await fleet.run(30_000);
  expect(fleet.running().length).toBeLessThan(3);
});

test("forgetting a node revokes all earlier invites, even with slow disks", async () => {
  const fleet = await fleetOf(3);
  const [asked, other, lost] = [fleet.node(1), fleet.node(2), fleet.node(3)];
  const of = (node: SimulatedNode) => defined(node.agent, "an agent").fleet;
  for (const node of [asked, other])
    await fleet.settle(of(node).invite({ ttlMs: 3_600_000, isSingle: false }), 5_000);
  expect((await fleet.settle(of(asked).invites.list(), 5_000))?.invites).toHaveLength(2);
  fleet.powerOff(lost);
  await fleet.run(10_000);
  for (const node of [asked, other]) node.syncMs = [200, 200];
  expect(await fleet.settle(forget(asked, lost.name), 20_000)).toMatchObject({ ok: true });
  expect(await fleet.settle(of(asked).invites.list(), 5_000)).toEqual({ invites: [], unreachable: [] });
});

test("a forgotten node's shared volume, and its data of a deleted deployment, can be created again on other nodes", async () => {
  const fleet = await fleetOf(4);
  const of = (node: SimulatedNode) => defined(node.agent, "an agent").deployments;
  const declare = async (by: SimulatedNode, name: string, shared: boolean) => {
    const mount = { kind: "volume", volume: "files", target: "/data", readOnly: false } as const;
    const template = singleContainer({ image: "web", mounts: [{ ...mount, ...(shared ? { shared } : {}) }] });
    const declaring = of(by).declare(
      { namespace: "default", name, replicas: 1, template },
      { requestId: `declare ${++requests}`, createOnly: false },
    );
    expect(await fleet.settle(declaring, 20_000)).toMatchObject({ ok: true });
  };
  const runs = (names: readonly string[]) =>
    fleet.until(() => fleet.running().length === names.length, 60_000);
  await declare(fleet.node(1), "one", true);
  assert(await runs(["one"]), "the first one runs");
  const home = defined(fleet.running()[0], "a replica").node;
  const [asked = home] = fleet.nodes.filter((node) => node !== home);
  await declare(home, "old", false);
  assert(await runs(["one", "old"]), "both run");
  const oldHome = defined(
    fleet.running().find(({ deployment }) => deployment.endsWith("old")),
    "the one to be deleted",
  ).node;
  const deleting = of(asked).delete({ namespace: "default", name: "old" }, { requestId: "delete" });
  expect(await fleet.settle(deleting, 20_000)).toMatchObject({ ok: true });
  assert(await runs(["one"]), "the other one is gone");
  const by = defined(
    fleet.nodes.find((node) => node !== home && node !== oldHome),
    "one that stays",
  );
  for (const node of new Set([home, oldHome])) {
    fleet.powerOff(node);
    await fleet.run(10_000);
    expect(await fleet.settle(forget(by, node.name), 20_000)).toMatchObject({
      ok: true,
      value: { waiting: [] },
    });
  }
  assert(await runs(["one"]), "the shared volume begins elsewhere");
  await declare(by, "old", false);
  assert(await runs(["one", "old"]), "nobody waits for what was left of the deleted one");
});

test("two nodes that are forgotten concurrently are both forgotten on all nodes", async () => {
  const fleet = await fleetOf(7);
  for (const index of [6, 7]) fleet.powerOff(fleet.node(index));
  await fleet.run(10_000);
  const both = Promise.all([forget(fleet.node(1), "n6"), forget(fleet.node(2), "n7")]);
  expect(await fleet.settle(both, 30_000)).toMatchObject([{ ok: true }, { ok: true }]);
  assert(await fleet.until(() => marksOf(fleet).length === 1, 5_000), "all have the same keys");
  expect(marksOf(fleet)[0]).toStartWith("2.");
  for (const node of fleet.live) expect(namesKnownTo(node)).toHaveLength(5);
});

test("if the node that started a forget loses power at any point, the others agree and any of them can finish it", async () => {
  for (const afterMs of [0, 0.5, 1, 1.5, 2, 2.5, 3, 4, 6]) {
    const fleet = await fleetOf(5, 11);
    fleet.powerOff(fleet.node(5));
    await fleet.run(10_000);
    void forget(fleet.node(1), "n5").catch(() => undefined);
    await fleet.run(afterMs);
    fleet.powerOff(fleet.node(1));
    await fleet.run(15_000);
    expect(await fleet.settle(forget(fleet.node(2), "n5"), 20_000)).toMatchObject({ ok: true });
    await fleet.startAgent(fleet.node(1));
    await fleet.run(10_000);
    expect(marksOf(fleet)).toHaveLength(1);
    expect(marksOf(fleet)[0]).toStartWith("1.");
    expect(fleet.failures).toEqual([]);
    if (afterMs !== 6) await fleet.close();
  }
});

test("a minority of the fleet cannot forget a node unless the user confirms that the rest is gone", async () => {
  const fleet = await fleetOf(5);
  for (const index of [3, 4, 5]) fleet.powerOff(fleet.node(index));
  await fleet.run(10_000);
  expect(await fleet.settle(forget(fleet.node(1), "n3"), 20_000)).toMatchObject({
    error: { code: "no-quorum" },
  });
  expect(marksOf(fleet)).toEqual(["the first"]);
  for (const name of ["n3", "n4", "n5"])
    expect(await fleet.settle(forget(fleet.node(1), name, true), 20_000)).toMatchObject({ ok: true });
  expect(marksOf(fleet)[0]).toStartWith("3.");
  expect(marksOf(fleet)).toHaveLength(1);
});

test("two nodes each forget a different node in immediate succession", async () => {
  const fleet = await fleetOf(4);
  for (const index of [3, 4]) fleet.powerOff(fleet.node(index));
  await fleet.run(10_000);
  const one = async (by: number, name: string) => fleet.settle(forget(fleet.node(by), name, true), 1_000);
  expect([await one(1, "n3"), await one(2, "n4")]).toMatchObject([{ ok: true }, { ok: true }]);
  expect(marksOf(fleet)).toHaveLength(1);
});

test("all nodes converge on the same keys despite a power loss, partition or pause during a forget", async () => {
  for (let seed = 1; seed <= rounds(3, 12); seed++) {
    const fleet = await fleetOf(7, seed);
    const rng = createRng(seed);
    const [others, gone] = [
      [1, 2, 3, 4, 5],
      [6, 7],
    ].map((list) => list.map((index) => fleet.node(index)));
    for (const node of gone ?? []) fleet.powerOff(node);
    await fleet.run(10_000);
    for (const [by, name] of [
      [1, "n6"],
      [2, "n7"],
    ] as const) {
      void forget(fleet.node(by), name).catch(() => undefined);
      await fleet.run(rng.int(12));
    }
    const hit = fleet.node(1 + rng.int(5));
    const links = (others ?? []).filter((node) => node !== hit).map(({ host }) => [hit.host, host] as const);
    if (seed % 3 === 0) fleet.powerOff(hit);
    else if (seed % 3 === 1) for (const [a, b] of links) fleet.net.cut(a, b);
    else fleet.stopAgent(hit, 3_000);
    await fleet.run(rng.int(14_000));
    for (const [a, b] of links) fleet.net.heal(a, b);
    if (!hit.isPowered) await fleet.startAgent(hit);
    await fleet.run(30_000);
    expect([seed, ...marksOf(fleet)]).toHaveLength(2);
    expect(marksOf(fleet)).not.toContain("the first");
    expect(fleet.failures).toEqual([]);
    if (seed < rounds(3, 12)) await fleet.close();
  }
});

test("a machine that was cut off during a key change returns when the network heals", async () => {
  const fleet = await fleetOf(4);
  for (const other of [1, 2]) fleet.net.cut(fleet.node(3).id, fleet.node(other).id);
  fleet.powerOff(fleet.node(4));
  await fleet.run(30_000);
  expect(await fleet.settle(forget(fleet.node(1), "n4"), 20_000)).toMatchObject({ ok: true });
  await fleet.run(15_000);
  fleet.net.healAll();
  await fleet.until(() => namesKnownTo(fleet.node(1)).includes("n3 alive"), 40_000);
  expect(namesKnownTo(fleet.node(1))).toEqual(["n1 alive", "n2 alive", "n3 alive"]);
  expect(marksOf(fleet)).toHaveLength(1);
});

test.each([
  { limit: "count", length: keyChangesMax, members: 1 },
  { limit: "size", length: 30, members: 16_000 },
])("a key chain at its $limit limit refuses a further change", async ({ length, members }) => {
  const fleet = await fleetOf(1);
  const node = fleet.node(1);
  fleet.powerOff(node);
  const forgotten = { id: "0".repeat(32), name: "gone", atMs: 0 };
  const authority = { rootPem: "root", issuingKeyPem: "key", datagramKey: "0".repeat(64) };
  const change = { ...authority, forgotten, members: Array.from({ length: members }, () => node.id) };
  node.keys = { ...node.keys, changes: Array.from({ length }, () => change) };
  await fleet.startAgent(node);
  const outcome = await fleet.settle(forget(node, "1".repeat(32)), 10_000);
  expect(outcome).toMatchObject({
    error: { message: expect.stringContaining("no room for another key change") },
  });
  expect(node.keys.changes).toHaveLength(length);
});
