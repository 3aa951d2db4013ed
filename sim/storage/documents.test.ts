/** Documents in simulated fleets: races, quorum loss, and large content. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { outcomeOf } from "../../src/model/problems/problem.ts";
import { documentsMax, type DocumentConditions } from "../../src/model/storage/document.ts";
import { isLong } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import { agentOf, bootWorld, closeWorld, codeOf, log, world } from "./harness.ts";
import { isolate } from "../workloads/exclusive.ts";

const seeds = Array.from({ length: isLong ? 30 : 3 }, (_, at) => at + 1);
/** Too large for a cohort record. */
const padding = " ".repeat(140 * 1024);
let requests = 0;

async function boot(nodes: number, seed = 1): Promise<void> {
  await bootWorld({ seed, nodes, recoverAfterMs: 5_000 });
  await world.run(2_000);
}
afterEach(closeWorld);

const settled = async <T>(request: Promise<T>): Promise<T> =>
  defined(await world.settle(request, 30_000), "a response");
const options = () => ({ requestId: `r${++requests}` });

function keyOf(path: string) {
  const [namespace = "", name = ""] = path.split("/");
  return { namespace, name };
}

function startPut(node: SimulatedNode, path: string, content: string, conditions: DocumentConditions = {}) {
  return agentOf(node).documents.put({ ...keyOf(path), content }, { ...options(), ...conditions });
}

async function put(...args: Parameters<typeof startPut>): Promise<void> {
  expect(await settled(startPut(...args))).toMatchObject({ ok: true });
}

async function remove(node: SimulatedNode, path: string): Promise<void> {
  expect(await settled(agentOf(node).documents.delete(keyOf(path), options()))).toEqual({
    ok: true,
    value: { changed: true },
  });
}

/** Returns the content without padding, or the error code. */
async function get(node: SimulatedNode, path: string): Promise<string> {
  const read = await settled(agentOf(node).documents.get(keyOf(path)));
  return read.ok ? read.value.content.trim() : read.error.code;
}

async function contents(node: SimulatedNode): Promise<Record<string, string>> {
  const all: Record<string, string> = {};
  for (const { namespace, name } of await settled(agentOf(node).documents.list(undefined)))
    all[`${namespace}/${name}`] = await get(node, `${namespace}/${name}`);
  return all;
}

async function declare(node: SimulatedNode, path: string, document: string): Promise<void> {
  const spec = { ...keyOf(path), replicas: 1, template: { ...singleContainer({ image: "web" }), document } };
  expect(
    await settled(agentOf(node).deployments.declare(spec, { ...options(), createOnly: false })),
  ).toMatchObject({ ok: true });
}

test.each(isLong ? seeds : [1, 2, 18])(
  "seed %d: one of two concurrent writers wins, and every node sees its write",
  async (seed) => {
    await boot([3, 2, 7][seed % 3] ?? 3, seed);
    const writers = [world.node(1), world.node(2)];
    const race = async (text: string, conditions: DocumentConditions, loss: string) => {
      const results = await settled(
        Promise.all(writers.map((node, at) => startPut(node, "shop/a", `${text}${at}`, conditions))),
      );
      expect(results.map(codeOf).toSorted()).toEqual([loss, "ok"]);
      for (const node of world.nodes.toReversed())
        expect(await contents(node)).toEqual({ "shop/a": `${text}${results.findIndex(({ ok }) => ok)}` });
      return results.find((result) => result.ok)?.value.etag;
    };
    for (let round = 0; round < 3; round++) {
      const ifMatch = await race("created", { createOnly: true }, "already-exists");
      await race("changed", { ifMatch }, "changed");
      await remove(world.node(2), "shop/a");
      expect(await contents(world.node(1))).toEqual({});
    }
  },
);

test.each(seeds)(
  "seed %d: the last of three machines serves all requests, and its changes persist",
  async (seed) => {
    await boot(3, seed);
    const pad = seed % 2 === 1 ? padding : "";
    const survivor = world.node(1 + (seed % 3));
    const others = world.nodes.filter((node) => node !== survivor);
    for (const path of ["shop/web", "shop/old"]) await declare(world.node(1), path, `1${pad}`);
    for (const name of ["kept", "changed", "deleted", "again"])
      await put(world.node(1), `shop/${name}`, `1${pad}`);
    await put(world.node(1), "shop/kept", `2${pad}`);
    for (const node of others) world.powerOff(node);

    expect(await get(survivor, "shop/kept")).toBe("2");
    expect([await get(survivor, "shop/new"), await get(survivor, "bank/new")]).toEqual([
      "not-found",
      "not-found",
    ]);
    await put(survivor, "shop/changed", `3${pad}`);
    await remove(survivor, "shop/deleted");
    await remove(survivor, "shop/again");
    for (const path of ["shop/again", "bank/new"]) await put(survivor, path, `4${pad}`, { createOnly: true });
    const { deployments } = agentOf(survivor);
    expect(await settled(deployments.list("blog"))).toEqual([]);
    for (const path of ["shop/web", "blog/web"]) await declare(survivor, path, "5");
    expect(codeOf(await settled(deployments.delete(keyOf("shop/old"), options())))).toBe("ok");
    const expected = { "shop/kept": "2", "shop/changed": "3", "shop/again": "4", "bank/new": "4" };
    expect(await contents(survivor)).toEqual(expected);

    for (const node of others) await world.startAgent(node);
    await world.run(40_000);
    const web = { name: "web", running: 1, spec: { template: { document: "5" } } };
    for (const node of world.nodes) {
      expect(await contents(node)).toEqual(expected);
      expect(await settled(agentOf(node).deployments.list(undefined))).toMatchObject([web, web]);
    }
    world.powerOff(survivor);
    for (const node of others) expect(await contents(node)).toEqual(expected);
  },
);

test.each(["kept", "deleted"])(
  "a large document without live members is unavailable, and can be %s",
  async (choice) => {
    await boot(5);
    await put(world.node(1), "shop/a", "small");
    await put(world.node(1), "shop/a", `large${padding}`);
    await world.run(1_000);
    const members = world.nodes.filter((node) => agentOf(node).cohorts().length > 0);
    for (const node of members) world.powerOff(node);
    await world.run(30_000);
    const other = defined(world.live[0], "a live node");
    expect(await contents(other)).toEqual({ "shop/a": "no-steward" });
    const metrics = await settled(agentOf(other).fleet.metrics());
    expect(metrics.find(({ name }) => name === "muster_documents_without_leader")).toMatchObject({
      samples: [{ value: 1 }],
    });
    if (choice === "deleted") await remove(other, "shop/a");
    for (const node of members) await world.startAgent(node);
    await world.run(40_000);
    for (const node of world.nodes)
      expect(await contents(node)).toEqual(choice === "kept" ? { "shop/a": "large" } : {});
  },
);

test("the deletion of a document without members has an unknown outcome if the disk stalls", async () => {
  await boot(5);
  await put(world.node(1), "shop/a", `large${padding}`);
  await world.run(1_000);
  for (const member of world.nodes) if (agentOf(member).cohorts().length > 0) world.powerOff(member);
  await world.run(30_000);
  const node = defined(world.live[0], "a live node");
  const { syncMs } = node;
  // The deletion checks its client directly before it writes the tombstone.
  const isGivenUp = async (): Promise<boolean> => ((node.syncMs = [20_000, 20_000]), false);
  const deletion = agentOf(node).documents.delete(keyOf("shop/a"), { ...options(), isGivenUp });
  const result = await settled(outcomeOf(deletion));
  node.syncMs = syncMs;
  await world.run(40_000);
  expect(await contents(node)).toEqual({});
  expect(result).toMatchObject({ error: { isOutcomeUnknown: true } });
});

test("a document survives when its machines leave one by one", async () => {
  await boot(4);
  await put(world.node(1), "shop/a", `1${padding}`);
  for (const node of world.nodes.slice(0, 3)) {
    world.leave(node);
    await world.run(15_000);
  }
  expect(await contents(world.node(4))).toEqual({ "shop/a": "1" });
});

test("the log of a large document stays short, and a follower catches up from the snapshot", async () => {
  await boot(3);
  await put(world.node(1), "shop/a", "0");
  world.powerOff(world.node(3));
  for (let count = 1; count <= 20; count++) await put(world.node(1), "shop/a", `${count}${padding}`);
  await world.startAgent(world.node(3));
  await world.run(15_000);
  for (const node of world.nodes) {
    const { id, state } = defined(agentOf(node).cohorts()[0], "a member");
    expect(state?.spec.template.document?.trim()).toEndWith("20");
    expect(state?.rollout).toBeUndefined();
    const stored = await settled(defined(node.store, "a store").readLog(id));
    expect(stored.length).toBeLessThan(10);
  }
});

test.if(isLong)("a new machine receives more directory records than fit in one message", async () => {
  await boot(1);
  for (let at = 0; at < 150; at++) await put(world.node(1), `shop/d${at}`, "x".repeat(120 * 1024));
  const added = world.addNode();
  await world.startAgent(added);
  await world.run(40_000);
  world.powerOff(world.node(1));
  await world.run(20_000);
  expect(Object.values(await contents(added)).filter((text) => text.startsWith("x")).length).toBe(150);
});

test.if(isLong)("a full namespace refuses only new documents", async () => {
  await boot(1);
  for (let at = 0; at < documentsMax; at++) await put(world.node(1), `shop/d${at}`, "1");
  expect(codeOf(await settled(startPut(world.node(1), "shop/more", "1")))).toBe("over-quota");
  for (const path of ["shop/d0", "bank/more"]) await put(world.node(1), path, "2");
});

test("a conflict is logged with the document's name, and without its content", async () => {
  await boot(3);
  await put(world.node(1), "shop/a", "first");
  isolate(world, world.node(1));
  await world.run(15_000);
  await put(world.node(1), "shop/a", "hunter1");
  await put(world.node(2), "shop/a", "hunter2");
  world.net.healAll();
  await world.run(30_000);
  expect(await contents(world.node(1))).toEqual({ "shop/a": "hunter2" });
  expect(log.find((line) => line.includes("conflict: a change"))).toContain("shop/a");
  expect(log.join()).not.toMatch(/hunter|muster apply/);
});

test("a leader that was paused does not repeat a write that a recovered cohort has acknowledged", async () => {
  await boot(2);
  await put(world.node(1), "shop/a", "first");
  await world.run(1_000);
  const leads = (node: SimulatedNode) => agentOf(node).cohorts()[0]?.isLeader === true;
  const leader = defined(world.nodes.find(leads), "a leader");
  const other = world.node(leader === world.node(1) ? 2 : 1);
  world.stopAgent(leader, 15_000);
  isolate(world, leader);
  await world.until(() => agentOf(other).discovery.known(leader.id)?.status === "dead", 5_000);
  world.net.healAll();
  await world.run(4_000);
  await put(other, "shop/a", "second");
  expect(leader.life.isStopped).toBe(true);
  await put(leader, "shop/a", "third");
  await world.run(15_000);
  expect(await get(other, "shop/a")).toBe("third");
  expect(world.logged("discarded-by-conflict")).not.toEqual([]);
});

test.if(isLong)("a document survives when its machines are drained, lost and forgotten in turn", async () => {
  await boot(5);
  await put(world.node(1), "shop/a", `1${padding}`);
  const { fleet } = agentOf(world.node(5));
  for (const node of world.nodes.slice(0, 4)) {
    expect(codeOf(await settled(fleet.availabilities.set(node.name, "draining")))).toBe("ok");
    world.powerOff(node);
    await world.run(10_000);
    expect(codeOf(await settled(fleet.forget(node.name, { ...options(), force: true })))).toBe("ok");
    await world.run(15_000);
  }
  expect(await contents(world.node(5))).toEqual({ "shop/a": "1" });
  await put(world.node(5), "shop/a", "2");
});

test("a large deployment whose voters are all forgotten can be deleted and declared again", async () => {
  await boot(7);
  const key = keyOf("shop/web");
  await declare(world.node(1), "shop/web", padding);
  await settled(agentOf(world.node(1)).deployments.scale(key, 7, options()));
  await world.run(3_000);
  const voters = world.nodes.filter((node) => agentOf(node).cohorts().length > 0);
  for (const node of voters) world.powerOff(node);
  await world.run(20_000);
  expect(world.running().length).toBeGreaterThan(0);
  const survivor = defined(world.live[0], "a live node");
  const { deployments, fleet } = agentOf(survivor);
  expect(JSON.stringify(await settled(deployments.recover(key, false)))).toContain("muster node forget");
  expect(codeOf(await settled(deployments.delete(key, options())))).toBe("no-quorum");
  for (const { name } of voters)
    expect(codeOf(await settled(fleet.forget(name, { ...options(), force: true })))).toBe("ok");
  expect(codeOf(await settled(deployments.delete(key, { ...options(), isConfined: true })))).toBe(
    "forbidden",
  );
  expect(codeOf(await settled(deployments.delete(key, options())))).toBe("ok");
  expect(await world.until(() => world.running().length === 0, 120_000)).toBe(true);
  await declare(survivor, "shop/web", "2");
  expect(await world.until(() => world.running().length === 1, 30_000)).toBe(true);
});

test("a list is complete or fails, even when no node with the index responds", async () => {
  await boot(7);
  const namespaces = ["a", "b", "c", "d", "e", "f"];
  for (const namespace of namespaces) {
    await put(world.node(1), `${namespace}/config`, "1");
    await declare(world.node(1), `${namespace}/web`, "1");
  }
  for (const node of world.nodes.slice(0, -1)) world.powerOff(node);
  const { documents, deployments } = agentOf(world.node(7));
  const sizeOf = (list: Promise<readonly unknown[]>) =>
    settled(
      list.then(
        ({ length }) => length,
        () => "failed",
      ),
    );
  const sizes = new Set<number | string>();
  for (const namespace of namespaces) {
    sizes.add(await sizeOf(documents.list(namespace)));
    sizes.add(await sizeOf(deployments.list(namespace, { complete: true })));
    expect(await sizeOf(deployments.list(namespace))).toBeNumber();
  }
  expect(await sizeOf(documents.list(undefined))).toBeNumber();
  expect(sizes).toContain("failed");
  expect(sizes).not.toContain(0);
});

test.each(["read", "write", "deletion"])(
  "a %s succeeds after a document's only member was restored to before its creation",
  async (request) => {
    await boot(2);
    await world.run(12_000);
    const [voter, other] = [world.node(1), world.node(2)];
    const image = voter.disk.image();
    // A large document cannot be recovered from its cohort record.
    await put(voter, "default/notes", request === "deletion" ? padding : "first");
    const { id: group, isLeader } = defined(voter.agent?.cohorts()[0], "a member");
    expect(isLeader).toBe(true);
    world.powerOff(voter);
    voter.disk.restore(image);
    // The other machine has only the cohort record.
    world.killAgent(other);
    for (const table of ["snapshots", "hard-states"] as const) other.disk.records.get(table)?.delete(group);
    other.disk.logs.delete(group);
    for (const node of [voter, other]) await world.startAgent(node);
    await world.run(3_000);
    if (request === "write") await put(voter, "default/notes", "second");
    else await (request === "read" ? get : remove)(voter, "default/notes");
    await world.run(3_000);
    expect(await get(voter, "default/notes")).toBe(
      { read: "first", write: "second", deletion: "not-found" }[request],
    );
  },
);

test("a read does not recover a document whose other voters are only cut off", async () => {
  await bootWorld({ seed: 1, nodes: 5, recoverAfterMs: 600_000 });
  await world.run(14_000);
  const images = new Map(world.nodes.map((node) => [node, node.disk.image()]));
  await put(world.node(1), "default/notes", "first");
  await world.run(2_000);
  const members = () => world.live.filter(({ agent }) => agent?.cohorts().length === 1);
  const [restored, ...far] = members().toReversed();
  const near = world.live.filter((node) => !far.includes(node));
  for (const one of near) for (const other of far) world.net.cut(one.id, other.id);
  const voter = defined(restored, "a voter");
  world.powerOff(voter);
  voter.disk.restore(defined(images.get(voter), "a snapshot"));
  await world.startAgent(voter);
  await world.run(30_000);
  for (const node of near) expect(await get(node, "default/notes")).toBe("no-steward");
  await world.run(10_000);
  expect(
    members()
      .map(({ name }) => name)
      .toSorted(),
  ).toEqual(far.map(({ name }) => name).toSorted());
});
