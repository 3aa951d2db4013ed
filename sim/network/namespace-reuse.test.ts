/** Network IDs of colliding names, freed namespaces, and removed quotas. */
import { afterEach, expect, test } from "bun:test";
import { refText } from "../../src/core/directory/record.ts";
import { defined } from "../../src/model/assert.ts";
import { namespacesRef } from "../../src/node/fleet/directory/cohort-records.ts";
import { tombstoneLimits } from "../../src/node/fleet/directory/known-entries.ts";
import { propagationMs } from "../../src/node/fleet/directory/namespace-record.ts";
import { sweepLimits } from "../../src/node/requests/namespace-sweeper.ts";
import { namespaceNumberOf } from "../../src/wire/encoding/digest.ts";
import { isLong } from "../../test/rounds.ts";
import { agentOf, Previews } from "./previews.ts";

const yearMs = 365 * 86_400_000;
/** These names hash to the same network ID. */
const [shop, rival] = ["shop", "team-8134"];
const realLimits = { ...tombstoneLimits };
afterEach(() => void Object.assign(tombstoneLimits, realLimits));

function lowerTombstoneLimits(): void {
  Object.assign(tombstoneLimits, { horizonAt: 2, kept: 3 });
}

/** Long enough for two steps of a horizon. */
const horizonMs = 80_000;

test.each([
  ["full", undefined],
  ["partial", 4],
])(
  "with %s views, a colliding namespace has its own ID from its first replica on",
  async (_view, viewSize) => {
    await using fleet = new Previews(7, { viewSize });
    const { world } = fleet;
    await fleet.boot();
    await world.run(viewSize === undefined ? 0 : 10_000);
    expect(namespaceNumberOf("pr-452")).toBe(namespaceNumberOf("pr-315"));
    for (const [at, name] of ["pr-315", "pr-452"].entries()) {
      const declared = fleet.declare(name, world.node(at + 1), 7);
      const isDone = () => fleet.isolationFault() !== undefined || world.running().length === 7 * (at + 1);
      expect(await world.until(isDone, 10_000, 5)).toBe(true);
      expect(fleet.isolationFault()).toBeUndefined();
      await fleet.must(declared);
    }
    expect(world.node(7).routes.networkIds.get("pr-315")).toBe(namespaceNumberOf("pr-315"));
    await fleet.must(fleet.delete("pr-315"));
    await fleet.free();
    expect(fleet.existing()).toEqual(["pr-452"]);
    expect(fleet.isolationFault()).toBeUndefined();
  },
);

test("colliding names from both sides of a partition get different IDs, and the older keeps its own", async () => {
  await using fleet = new Previews(3);
  const { world } = fleet;
  await fleet.boot();
  fleet.setIsolated(world.node(3), true);
  await world.run(10_000);
  await fleet.must(fleet.declare(rival));
  await fleet.must(fleet.declare(shop, world.node(3)));
  await world.run(5_000);
  expect(fleet.isolationFault()).toContain("has the ID of");
  fleet.setIsolated(world.node(3), false);
  expect(await world.until(() => fleet.isolationFault() === undefined, 2 * propagationMs)).toBe(true);
  await world.run(propagationMs);
  expect([world.running().length, fleet.isolationFault()]).toEqual([2, undefined]);
  expect(world.node(3).routes.networkIds.get(rival)).toBe(namespaceNumberOf(rival));
});

test("only a closed namespace without deployments, stores, documents and quota is freed", async () => {
  await using fleet = new Previews(3);
  const { world } = fleet;
  await fleet.boot();
  const { namespaces, quotas, stores, documents, deployments } = agentOf(world.node(1));
  const names = ["deployment", "document", "empty", "open", "quota", "store"];
  for (const name of names) await fleet.must(fleet.declare(name));
  const value = { key: "a", bytes: Buffer.from("a"), secret: false };
  await fleet.must(stores.put({ namespace: "store", name: "a" }, value, {}, fleet.request()));
  await fleet.must(documents.put({ namespace: "document", name: "a", content: "a" }, fleet.request()));
  await fleet.must(quotas.set("quota", { replicas: 5 }));
  await fleet.must(namespaces.set("open", true));
  for (const name of names.slice(1)) await fleet.must(fleet.delete(name));
  const untouched = namespaces.existing.filter(({ name }) => name !== "empty");
  await fleet.sweep();
  await fleet.sweep();
  expect([fleet.existing(), await fleet.ask(namespaces.isInUse("empty"))]).toEqual([[names.join()], true]);
  await fleet.sweep(sweepLimits.unusedMs);
  expect(fleet.existing()).toEqual(["deployment,document,open,quota,store"]);
  // A wrong mark would have been renewed by the namespace's cohorts, which changes the entry.
  expect(namespaces.existing).toEqual(untouched);
  expect(await fleet.ask(namespaces.isInUse("empty"))).toBe(false);
  expect(await fleet.ask(namespaces.set("empty", true))).toMatchObject({ error: { code: "not-found" } });

  // A clock in 1970 does not keep the name from being used again.
  world.node(1).skewMs = -world.clock.wallMs();
  await fleet.must(fleet.declare("empty"));
  expect(await fleet.ask(deployments.list(undefined))).toHaveLength(2);
  expect(namespaces.open).toEqual(["open"]);
});

test("a namespace that is freed while the other side of a partition uses it again returns, closed", async () => {
  await using fleet = new Previews(3);
  const { world } = fleet;
  await fleet.boot();
  await fleet.must(fleet.declare(shop));
  await fleet.must(fleet.delete(shop));
  await world.run(5_000);
  fleet.setIsolated(world.node(3), true);
  await world.run(10_000);
  await fleet.must(fleet.declare(shop, world.node(3)));
  await fleet.free();
  expect(fleet.existing()).toEqual(["", shop]);
  await fleet.must(fleet.declare(rival));
  expect(fleet.isolationFault()).toBeUndefined();
  fleet.setIsolated(world.node(3), false);
  await world.run(60_000);
  expect([fleet.existing(), fleet.isolationFault()]).toEqual([[`${shop},${rival}`], undefined]);
  expect(await fleet.ask(agentOf(world.node(1)).namespaces.list())).toEqual(
    [shop, rival].map((name) => ({ name, isOpen: false, deployments: 1 })),
  );
});

test("a minority frees no namespace", async () => {
  await using fleet = new Previews(3);
  const { world } = fleet;
  await fleet.boot();
  await fleet.ask(agentOf(world.node(1)).namespaces.admit(shop).then(String));
  await world.run(2_000);
  fleet.setIsolated(world.node(3), true);
  await world.run(10_000);
  await fleet.sweep();
  const stages = world.nodes.map((node) => agentOf(node).namespaces.existing[0]?.stage);
  expect(stages).toEqual(["unused", "unused", undefined]);
});

test("a machine that returns after its tombstones were evicted opens no namespace and restores no quota", async () => {
  lowerTombstoneLimits();
  await using fleet = new Previews(3);
  const { world } = fleet;
  await fleet.boot();
  const [first, second, away] = [world.node(1), world.node(2), world.node(3)];
  const { namespaces, quotas } = agentOf(first);
  const quota = { replicas: 5, storageBytes: 1_000_000 };
  await fleet.must(quotas.set("disk", { storageBytes: 1_000_000 }));
  for (const name of ["kept", shop]) {
    await fleet.must(quotas.set(name, quota));
    await fleet.must(namespaces.set(name, true));
  }
  await world.run(propagationMs);
  world.powerOff(away);
  await world.run(10_000);
  await fleet.must(namespaces.set(shop, false));
  for (const name of [shop, "a", "b", "c", "d"]) {
    await fleet.must(quotas.set(name, quota));
    await fleet.must(quotas.set(name, {}));
  }
  await fleet.free();
  await world.run(horizonMs);
  expect([...namespaces.networkIds.keys()]).toEqual(["b", "c", "d", "disk", "kept"]);
  await fleet.must(fleet.declare(rival));
  // The directory evicts its own tombstones much later.
  for (const node of [first, second]) world.killAgent(node);
  for (const { disk } of [first, second])
    disk.records.get("directory")?.delete(`${refText(namespacesRef)}:${shop}`);
  world.skip(yearMs);
  for (const node of [away, first, second]) await world.startAgent(node);
  await world.run(30_000);
  for (const node of world.nodes) {
    const views = await fleet.ask(agentOf(node).quotas.namespaces());
    expect(views.map(({ name, isOpen, quota: own }) => [name, isOpen, own])).toEqual([
      ["disk", false, { storageBytes: 1_000_000 }],
      ["kept", true, quota],
      [rival, false, undefined],
    ]);
    expect(node.routes.networkIds.get(shop)).not.toBe(node.routes.networkIds.get(rival));
  }
  expect(fleet.isolationFault()).toBeUndefined();
});

test("a quota change wins over one from a clock a year ahead, and a removal loses to a quota that it missed", async () => {
  await using fleet = new Previews(3);
  const { world } = fleet;
  await fleet.boot();
  const [right, ahead] = [agentOf(world.node(1)).quotas, agentOf(world.node(3)).quotas];
  world.node(3).skewMs = yearMs;
  await fleet.must(ahead.set(shop, { replicas: 1 }));
  await fleet.must(right.set(shop, { replicas: 2 }));
  await world.run(2_000);
  fleet.setIsolated(world.node(3), true);
  await world.run(10_000);
  for (let repeats = 0; repeats < 3; repeats++) await fleet.must(ahead.set(shop, {}));
  await fleet.must(right.set(shop, { replicas: 3 }));
  fleet.setIsolated(world.node(3), false);
  await world.run(40_000);
  expect(await fleet.ask(Promise.all([right.of(shop), ahead.of(shop)]))).toEqual([
    { replicas: 3 },
    { replicas: 3 },
  ]);
});

const previews = Number(process.env["PREVIEWS"] ?? 5_000);

test.if(isLong)(
  "thousands of previews with quotas are all accepted and isolated, and the records level off",
  async () => {
    await using fleet = new Previews(3);
    const { world } = fleet;
    await fleet.boot();
    const permanent = [shop, "pr-0"];
    for (const name of permanent) await fleet.must(fleet.declare(name));
    const batch = 100;
    const namesFrom = (first: number) => Array.from({ length: batch }, (_none, at) => `pr-${first + at}`);
    let largest = 0;
    for (let first = 1; first <= previews; first += batch) {
      const node = defined(world.nodes[Math.floor(first / batch) % 3], "a node");
      const { quotas, namespaces } = agentOf(node);
      for (const name of namesFrom(first)) await fleet.must(fleet.declare(name, node));
      const expected = permanent.length + batch;
      expect(await world.until(() => world.running().length === expected, 30_000, 200)).toBe(true);
      expect(fleet.isolationFault()).toBeUndefined();
      for (const name of namesFrom(first)) await fleet.must(quotas.set(name, { replicas: 5 }));
      for (const name of namesFrom(first)) {
        await fleet.must(fleet.delete(name, node));
        await fleet.must(quotas.set(name, {}));
      }
      await fleet.sweep();
      expect(namespaces.existing.length).toBeLessThanOrEqual(sweepLimits.unusedMax + 3 * batch);
      largest = Math.max(largest, node.routes.networkIds.size);
    }
    expect(largest).toBeLessThanOrEqual(tombstoneLimits.kept + sweepLimits.unusedMax + 10 * batch);
    await fleet.free();
    expect(fleet.existing()).toEqual([permanent.toSorted().join()]);
  },
  3_600_000,
);
