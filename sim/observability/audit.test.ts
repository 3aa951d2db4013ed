import { afterEach, expect, test } from "bun:test";
import type { AuditQuery } from "../../src/api/audit.ts";
import { defined } from "../../src/model/assert.ts";
import { recordsMax } from "../../src/node/audit/audit-records.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

let world: World;
let count = 0;
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

async function boot(nodes: number, viewSize?: number): Promise<void> {
  const options = { seed: 1, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults };
  world = new World({ ...options, ...(viewSize && { viewSize }) });
  await world.boot();
}

const auditOf = (node: SimulatedNode) => defined(node.agent, "an agent").audit;
const holders = () => world.live.filter(({ disk }) => (disk.records.get("audit")?.size ?? 0) > 0);

function record(node: SimulatedNode, user: string, action = "delete", id = ++count): void {
  const entry = { user, action, namespace: "shop", target: "shop/db", details: "", outcome: "ok" };
  auditOf(node).record({ id: id.toString(16).padStart(32, "0"), ...entry });
}

async function list(node: SimulatedNode, query: AuditQuery = {}) {
  return defined(await world.settle(auditOf(node).list(query), 20_000), "a response");
}

async function expectIdle(): Promise<void> {
  for (const node of world.nodes) node.traffic.methods.clear();
  await world.run(30_000);
  expect(world.nodes.flatMap(({ traffic }) => [...traffic.methods])).not.toContain("audit.copy");
}

test("a record has three holders, and outlives all of them if they are lost one at a time", async () => {
  await boot(6);
  record(world.node(1), "ci");
  await world.run(100);
  const first = holders();
  expect(first).toHaveLength(3);
  for (const lost of first) {
    world.destroy(lost);
    const view = await list(defined(world.live[0], "a node"));
    expect(view.records).toMatchObject([{ user: "ci", nodeName: "n1" }]);
    expect(view.unreachable).toContain(lost.name);
    expect(await world.until(() => holders().length === 3, 120_000)).toBe(true);
  }
});

test("a record that was made alone survives a restart, and is copied when the others return", async () => {
  await boot(3);
  const [first, ...others] = [world.node(1), world.node(2), world.node(3)];
  for (const node of others) world.powerOff(node);
  record(first, "ann");
  await world.run(60_000);
  world.powerOff(first);
  for (const node of world.nodes) await world.startAgent(node);
  expect(await world.until(() => holders().length === 3, 60_000)).toBe(true);
});

test("a node that returns with an older disk gets its copies again", async () => {
  await boot(3);
  const node = world.node(3);
  record(world.node(1), "ann");
  await world.run(1_000);
  world.powerOff(node);
  node.disk.records.delete("audit");
  await world.run(60_000);
  await world.startAgent(node);
  expect(await world.until(() => holders().length === 3, 60_000)).toBe(true);
});

test("a full disk keeps a record in memory and on other nodes, and stores it later", async () => {
  await boot(3);
  const node = world.node(1);
  node.disk.isFull = true;
  record(node, "ann");
  await world.run(100);
  expect(holders()).toEqual([world.node(2), world.node(3)]);
  node.disk.isFull = false;
  expect(await world.until(() => holders().length === 3, 10_000)).toBe(true);
});

test("a retry on another node is listed once, and an idle fleet sends no records", async () => {
  await boot(3);
  for (const index of [1, 2]) record(world.node(index), "ann", "scale", 0);
  record(world.node(3), "bob");
  await world.run(1_000);
  expect((await list(world.node(3))).records.map(({ user }) => user).toSorted()).toEqual(["ann", "bob"]);
  await expectIdle();
});

test("a flood displaces neither other users' records nor the flooder's other actions", async () => {
  await boot(3);
  const node = world.node(1);
  for (const user of ["ann", "ci"]) record(node, user);
  await world.run(10);
  for (let sent = 0; sent < recordsMax + 100; sent++) record(node, "ci", "exec");
  await world.run(5_000);
  for (const { disk } of world.nodes)
    expect(disk.records.get("audit")?.size).toBeWithin(recordsMax * 0.9, recordsMax + 1);
  await expectIdle();
  const newest = await list(node);
  expect([newest.records.length, newest.isTruncated]).toEqual([1_000, true]);
  const older = await list(node, { until: defined(newest.records[0], "a record").atMs });
  expect(older.records.map(({ user, action }) => `${user} ${action}`)).toEqual(["ann delete", "ci delete"]);
});

test("a clock that is wrong by years erases and hides no record", async () => {
  await boot(1);
  const node = world.node(1);
  for (const [user, years] of [
    ["ann", 0],
    ["bob", -1],
    ["eve", 2],
  ] as const) {
    node.skewMs = years * 365 * 86_400_000;
    record(node, user);
    await world.run(1_000);
  }
  expect((await list(node)).records.map(({ user }) => user)).toEqual(["bob", "ann", "eve"]);
});

test("a repeat is listed once, also across the end of a minute", async () => {
  await boot(1);
  const node = world.node(1);
  for (const _ of [1, 2]) {
    record(node, "ann", "scale", 0);
    await world.run(59_999);
  }
  expect((await list(node)).records).toHaveLength(1);
});

test("with partial views, any node lists the records of a lost node", async () => {
  await boot(14, 10);
  record(world.node(7), "ci");
  await world.run(100);
  expect(holders()).toHaveLength(3);
  world.destroy(world.node(7));
  expect((await list(world.node(1))).records).toMatchObject([{ user: "ci" }]);
});
