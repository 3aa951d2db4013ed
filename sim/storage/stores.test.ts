/**
 * Key-value stores in simulated fleets. Acknowledged writes survive node failures, and errors suggest a
 * remedy.
 */
import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { isStore, storesMax, type ValueConditions } from "../../src/model/storage/store.ts";
import { indexRefOf, recordsOf } from "../../src/node/fleet/directory/cohort-records.ts";
import { StoreRoute } from "../../src/node/stores/store-route.ts";
import type { SimulatedNode } from "../world/world.ts";
import { agentOf, bootWorld, closeWorld, codeOf, world } from "./harness.ts";

const store = { namespace: "shop", name: "web" };
let requests = 0;

async function boot(nodes: number, seed = 1): Promise<void> {
  await bootWorld({ seed, nodes });
  await world.run(2_000);
}
afterEach(closeWorld);

const settled = async <T>(asked: Promise<T>): Promise<T> =>
  defined(await world.settle(asked, 20_000), "an answer");

function put(
  node: SimulatedNode,
  key: string,
  text: string,
  {
    secret = false,
    requestId = `r${++requests}`,
    ...conditions
  }: ValueConditions & { secret?: boolean; requestId?: string } = {},
) {
  return settled(
    agentOf(node).stores.put(store, { key, bytes: Buffer.from(text), secret }, conditions, { requestId }),
  );
}

/** Returns the value as text, or the error code. */
async function get(node: SimulatedNode, key: string, stale = false): Promise<string> {
  const read = await settled(agentOf(node).stores.get(store, key, { stale }));
  return read.ok ? Buffer.from(read.value.bytes).toString() : read.error.code;
}

function memberOn(node: SimulatedNode) {
  return node.agent?.cohorts().find(({ record, state }) => isStore(record) && state?.status === "active");
}

function leader(): SimulatedNode {
  return defined(
    world.live.find((node) => memberOn(node)?.isLeader),
    "a leader",
  );
}

test("the first write creates a store that is not listed as a deployment; rejected writes add no log entry, and retries are idempotent", async () => {
  await boot(3);
  const [a, b, c] = [world.node(1), world.node(2), world.node(3)];
  expect(codeOf(await put(a, "k", "x", { ifVersion: 1 }))).toBe("changed");
  expect(await settled(agentOf(a).stores.list(undefined))).toEqual([]);
  const first = await put(a, "k", "one", { ifAbsent: true, requestId: "first" });
  expect(first).toEqual({ ok: true, value: { version: 1, changed: true } });
  expect(await get(c, "k")).toBe("one");
  const index = memberOn(leader())?.state?.index;
  expect(codeOf(await put(b, "k", "two", { ifAbsent: true }))).toBe("changed");
  expect(memberOn(leader())?.state?.index).toBe(index);
  expect(codeOf(await put(b, "k", "hunter2", { ifVersion: 1, secret: true }))).toBe("ok");
  expect(await put(c, "k", "one", { ifAbsent: true, requestId: "first" })).toEqual(first);
  expect(await get(a, "k")).toBe("hunter2");
  const kept = defined(memberOn(leader())?.state?.store?.values[0], "the value");
  expect(Buffer.from(kept.content).includes("hunter2")).toBe(false);
  expect(await settled(agentOf(b).deployments.list(undefined))).toEqual([]);
  expect(await settled(agentOf(b).namespaces.list())).toEqual([]);
  expect(await settled(agentOf(b).stores.list("shop"))).toMatchObject([{ ...store, keys: 1, bytes: 7 }]);

  expect(codeOf(await settled(agentOf(b).stores.delete(store, { requestId: "end" })))).toBe("ok");
  expect(await get(c, "k")).toBe("not-found");
  expect(await put(c, "other", "x")).toEqual({ ok: true, value: { version: 1_000_000_001, changed: true } });
  expect(await get(a, "k")).toBe("not-found");
});

test.each([1, 2, 3])(
  "seed %d: with two nodes, a write survives the voter's death right after it",
  async (seed) => {
    await boot(2, seed);
    const voterOf = async (): Promise<SimulatedNode> => {
      for (let count = 1; count <= seed; count++)
        expect(codeOf(await put(world.node(1), "k", `${count}`))).toBe("ok");
      return leader();
    };
    const voter = await voterOf();
    const other = defined(
      world.nodes.find((node) => node !== voter),
      "the other machine",
    );
    world.powerOff(voter);
    expect(await get(other, "k", true)).toBe(`${seed}`);
    await world.run(60_000);
    expect([await get(other, "k"), await get(other, "k", true)]).toEqual(["no-quorum", `${seed}`]);
    expect(await put(other, "k", "lost")).toMatchObject({
      error: {
        code: "no-quorum",
        next: expect.stringContaining("muster recover --lost-are-off"),
      },
    });
    expect(codeOf(await settled(agentOf(other).stores.recover(store, {})))).toBe("conflict");
    expect(await settled(agentOf(other).stores.recover(store, { lostAreOff: true }))).toMatchObject({
      value: { voters: [other.name], keys: 1 },
    });
    expect(await get(other, "k")).toBe(`${seed}`);
    expect(codeOf(await put(other, "k", "after", { ifVersion: seed }))).toBe("ok");
    await world.startAgent(voter);
    await world.run(20_000);
    expect(await get(voter, "k")).toBe("after");
  },
);

test("with two nodes, the voter acknowledges no write alone until it declares the other node dead", async () => {
  await boot(2);
  await put(world.node(1), "k", "one");
  const voter = leader();
  world.powerOff(
    defined(
      world.nodes.find((node) => node !== voter),
      "the other machine",
    ),
  );
  const began = world.clock.now();
  let outcome = await put(voter, "k", "two", { requestId: "again" });
  while (!outcome.ok && world.clock.now() < began + 60_000)
    outcome = await put(voter, "k", "two", { requestId: "again" });
  expect(outcome).toEqual({ ok: true, value: { version: 2, changed: true } });
  expect(
    agentOf(voter)
      .fleet.nodes()
      .map(({ status }) => status)
      .toSorted(),
  ).toEqual(["alive", "dead"]);
});

test.each([2, 3, 5])("with %d nodes, the metrics show a store that has lost its quorum", async (nodes) => {
  const hasLeader = async (): Promise<number> => {
    const families = await settled(Promise.all(world.live.map((node) => agentOf(node).fleet.metrics())));
    const all = families.flat().filter(({ name }) => name === "muster_value_store_has_leader");
    return Math.max(
      ...all.flatMap((one) => (one.type === "gauge" ? one.samples.map(({ value }) => value) : [])),
    );
  };
  await boot(nodes);
  await put(world.node(1), "a", "one");
  await world.run(30_000);
  expect(await hasLeader()).toBe(1);
  const followers = world.live.filter((node) => memberOn(node)?.isLeader === false);
  // With three voters, the leader itself has to notice that it is alone.
  for (const node of nodes === 2 ? [leader()] : followers) world.powerOff(node);
  await world.run(30_000);
  expect(await hasLeader()).toBe(0);
});

test("values survive when all their original voters die or leave one after the other", async () => {
  await boot(6);
  await put(world.node(1), "k", "kept", { secret: true });
  const first = world.nodes.filter((node) => memberOn(node) !== undefined);
  expect(first).toHaveLength(3);
  for (const [at, node] of first.entries()) {
    if (at === 1) world.leave(node);
    else world.powerOff(node);
    await world.run(20_000);
  }
  const last = defined(world.live[0], "a machine");
  expect([await get(last, "k"), codeOf(await put(last, "k", "next", { ifVersion: 1 }))]).toEqual([
    "kept",
    "ok",
  ]);
});

test("a store with a name of 63 characters is listed, and stays out of the index of deployments", async () => {
  await boot(3);
  const { stores } = agentOf(world.node(1));
  const long = { namespace: "shop", name: "s".repeat(63) };
  const value = { key: "k", bytes: Buffer.from("x"), secret: false };
  await put(world.node(1), "k", "one");
  expect(codeOf(await settled(stores.put(long, value, {}, { requestId: "long" })))).toBe("ok");
  expect(await settled(stores.list("shop"))).toHaveLength(2);
  const { record } = defined(memberOn(leader()), "a member");
  expect(recordsOf(record).map(({ key }) => key)).not.toContain(indexRefOf("shop").key);
});

test("a store without any remaining copy is recovered empty only if the user confirms it", async () => {
  await boot(4);
  await put(world.node(1), "k", "one");
  await world.run(2_000);
  const voters = world.nodes.filter((node) => memberOn(node) !== undefined);
  for (const voter of voters) world.powerOff(voter);
  for (const _ of voters) await world.startAgent(world.addNode());
  await world.run(30_000);
  const last = defined(world.live[0], "a machine");
  const { stores } = agentOf(last);
  expect(await settled(stores.recover(store, { lostAreOff: true }))).toMatchObject({
    error: { code: "conflict", next: expect.stringContaining("--even-empty") },
  });
  expect(await settled(stores.recover(store, { lostAreOff: true, evenEmpty: true }))).toMatchObject({
    value: { keys: 0 },
  });
});

test("values survive when a fleet of three shrinks to one node", async () => {
  await boot(3);
  await put(world.node(1), "k", "kept");
  for (const _ of [1, 2]) {
    world.leave(leader());
    await world.run(10_000);
  }
  expect(world.live).toHaveLength(1);
  expect([await get(leader(), "k"), codeOf(await put(leader(), "k", "next"))]).toEqual(["kept", "ok"]);
});

test("a namespace is limited to 100 stores, and deleting one allows another", async () => {
  await boot(1);
  const { stores } = agentOf(world.node(1));
  const value = { key: "k", bytes: Buffer.from("x"), secret: false };
  const write = async (at: number) =>
    codeOf(
      await settled(stores.put({ ...store, name: `s${at}` }, value, {}, { requestId: `r${++requests}` })),
    );
  for (let at = 0; at < storesMax; at++) expect(await write(at)).toBe("ok");
  expect([await write(storesMax), await write(0)]).toEqual(["over-quota", "ok"]);
  await settled(stores.delete({ ...store, name: "s0" }, { requestId: "end" }));
  await world.run(1_000);
  expect(await write(storesMax)).toBe("ok");
});

test("fencing tokens and versions of a restored store are greater than the old ones", async () => {
  await boot(1);
  const { stores } = agentOf(world.node(1));
  const fence = async (): Promise<number> => {
    const reading = new AbortController();
    const asked = await stores.lock(store, { lock: "a", by: "ann", keep: false, signal: reading.signal });
    if (asked.ok)
      for await (const line of asked.value) {
        if (!line.held) continue;
        reading.abort();
        return line.fence;
      }
    return NaN;
  };
  await put(world.node(1), "k", "one");
  const saved = await settled(stores.saved(store, {}));
  const before = await settled(fence());
  await settled(stores.delete(store, { requestId: "end" }));
  if (saved.ok) await settled(stores.restore(saved.value.store));
  expect(await settled(fence())).toBeGreaterThan(before);
  expect(await put(world.node(1), "k", "two", { ifVersion: 1 })).toMatchObject({
    value: { version: 1_000_000_000_001 },
  });
});

test("an idle watch transfers no keys, reports none as deleted, and delivers the next change", async () => {
  await boot(3);
  await put(world.node(1), "k", "one");
  const read = spyOn(StoreRoute.prototype, "read");
  const reading = new AbortController();
  const reported: unknown[] = [];
  const lines = agentOf(world.node(2)).watch.open({ kinds: ["value"], signal: reading.signal });
  const over = (async () => {
    if (lines.ok)
      for await (const batch of lines.value) reported.push(...batch.filter((line) => "value" in line));
  })();
  await world.run(5_000);
  expect(await read.mock.results.at(-2)?.value).toMatchObject({
    value: { state: { version: 1, values: [] } },
  });
  read.mockRestore();
  await put(world.node(1), "k", "two");
  await world.run(5_000);
  expect(reported).toMatchObject([{ version: "1" }, { version: "2" }]);
  reading.abort();
  await world.settle(over, 20_000);
});

test("new machines with partial views report a store as absent once an older machine confirms it", async () => {
  await bootWorld({ seed: 1, nodes: 14, viewSize: 8 });
  await world.run(3_000);
  for (const node of world.live) expect(await get(node, "k")).toBe("not-found");
});
