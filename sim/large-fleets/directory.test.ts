/** The directory, and the features that rest on it, with partial views. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { nearestOnRing } from "../../src/model/fleet/ring.ts";
import { indexRefOf, namespacesRef } from "../../src/node/fleet/directory/cohort-records.ts";
import { firstEntryOf } from "../../src/core/directory/kinds/namespaces.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { Directory } from "../../src/node/fleet/directory/directory.ts";
import { storeIdOf } from "../../src/node/stores/store-route.ts";
import { deploymentIdOf, volumeIdOf } from "../../src/wire/encoding/digest.ts";
import { isLong } from "../../test/rounds.ts";
import type { SimulatedNode } from "../world/world.ts";
import {
  agentOf,
  apply,
  areFarApart,
  bootFleet,
  closeWorld,
  memberOn,
  holdersOf,
  keyOf,
  knows,
  leaderOf,
  log,
  membersOf,
  nextRequest,
  settled,
  specOf,
  world,
} from "./harness.ts";

afterEach(closeWorld);

const idOf = (name: string): string => deploymentIdOf("default", name);

function nearestTo(key: string, count = 5): readonly SimulatedNode[] {
  const ids = nearestOnRing(key, world.live.map(({ id }) => id).toSorted(), count);
  return ids.flatMap((id) => world.live.filter((node) => node.id === id));
}

/** Returns the node that is half of the nodes away from the key. */
function farthestFrom(key: string): SimulatedNode {
  const ring = world.live.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  return defined(
    ring[(ring.filter(({ id }) => id < key).length + (ring.length >> 1)) % ring.length],
    "a node",
  );
}

const namesOf = (nodes: readonly SimulatedNode[]): string[] => nodes.map(({ name }) => name).toSorted();

async function expectOnItsFive(key: string): Promise<void> {
  const rows = await settled(
    Promise.all(world.live.map(async ({ store }) => (await store?.scan("directory")) ?? [])),
  );
  const storing = world.live.filter((_node, at) => rows[at]?.some((row) => row.key.includes(key)));
  expect(namesOf(storing)).toEqual(namesOf(nearestTo(key)));
}

function setLinks(side: readonly SimulatedNode[], change: "cut" | "heal"): void {
  for (const a of side) for (const b of world.nodes) if (!side.includes(b)) world.net[change](a.id, b.id);
}

/** Boots a fleet in which `isBlocked` makes calls fail. */
function bootBlocking(isBlocked: (method: string, to: string) => boolean, nodes = 24): Promise<void> {
  return bootFleet({
    nodes,
    recoverAfterMs: 1_000,
    doubles: {
      transport: (transport) => {
        const call = transport.call.bind(transport);
        transport.call = (to, method, ...rest) =>
          isBlocked(method, to.id) ? Promise.reject(new Error("blocked")) : call(to, method, ...rest);
        return transport;
      },
    },
  });
}

test("a forwarded read fails over quickly, and is an error if no directory node responds", async () => {
  let isBlocked = false;
  await bootBlocking((method) => isBlocked && method.startsWith("directory."));
  const reader = farthestFrom(idOf("none"));
  const find = () => agentOf(reader).deployments.find(keyOf("none"));
  expect(nearestTo(idOf("none")).every((node) => areFarApart(node, reader))).toBe(true);
  isBlocked = true;
  expect(await settled(find().catch(String))).toContain("cannot reach the directory nodes");
  isBlocked = false;
  for (const node of nearestTo(idOf("none"), 1)) world.powerOff(node);
  expect(await settled(find(), 1_500)).toMatchObject({ error: { code: "not-found" } });
});

test.if(isLong)(
  "a side without the witnesses proves no absence, and its records reach their nodes after the partition",
  async () => {
    await bootFleet();
    await world.run(12_000);
    const index = indexRefOf("default").key;
    const near = nearestTo(index, 14);
    const far = world.live.filter((node) => !near.includes(node));
    const [db = "", web = "", unused = ""] = Array.from({ length: 99 }, (_, at) => `app-${at}`).filter(
      (name) => nearestTo(idOf(name), 8).every((node) => near.includes(node)),
    );
    const exclusive = specOf(db, { guarantee: "exclusive" });
    await apply(defined(near[0], "a node"), exclusive);
    setLinks(far, "cut");
    await world.run(10_000);
    for (const node of far.filter((one) => memberOn(one, db) === undefined)) {
      const { deployments } = agentOf(node);
      expect(await settled(deployments.find(keyOf(unused)))).toMatchObject({ error: { code: "no-quorum" } });
      expect(await settled(deployments.list("default", { complete: true }).catch(String))).toContain(
        "cannot get a complete list",
      );
    }
    const via = defined(far[0], "a node");
    const second = agentOf(via).deployments.declare({ ...exclusive, name: unused }, nextRequest());
    expect(await settled(second)).toMatchObject({ error: { code: "no-quorum" } });
    await apply(via, specOf(web));
    await apply(defined(near[0], "a node"), specOf(web), 2);
    setLinks(far, "heal");
    const lineages = () => new Set(membersOf(web).map((node) => memberOn(node, web)?.id)).size;
    expect(await world.until(() => lineages() === 1 && holdersOf(web).length === 1, 90_000)).toBe(true);
    await world.run(3_000);
    for (const key of [index, idOf(db), idOf(web)]) await expectOnItsFive(key);
  },
);

test("directory nodes recover a cohort whose members all died outside their leaf sets, unless they are isolated", async () => {
  const blocked = new Set<string>();
  await bootBlocking((method, to) => method === "placement.call" && blocked.has(to));
  const guardians = nearestTo(idOf("web"));
  const isFar = (node: SimulatedNode): boolean => guardians.every((one) => areFarApart(one, node));
  for (const node of world.live.filter((one) => !isFar(one))) blocked.add(node.id);
  await apply(farthestFrom(idOf("web")), specOf("web"));
  blocked.clear();
  await world.run(1_000);
  const lost = new Set([...membersOf("web"), ...holdersOf("web")]);
  expect(lost.values().every(isFar)).toBe(true);
  let isIsolated = true;
  for (const node of guardians)
    Object.defineProperty(agentOf(node).discovery, "isIsolated", { get: () => isIsolated });
  for (const node of lost) world.powerOff(node);
  expect(
    await world.until(
      () => log.some((line) => line.includes("reaches too little of the fleet")),
      15_000,
      500,
    ),
  ).toBe(true);
  const scaled = await settled(
    agentOf(defined(guardians[0], "a node")).deployments.scale(keyOf("web"), 2, nextRequest()),
  );
  expect(scaled.ok || scaled.error.message).toContain("automatic recovery is suspended");
  expect(holdersOf("web")).toEqual([]);
  isIsolated = false;
  expect(await world.until(() => holdersOf("web").length === 1, 15_000)).toBe(true);
  expect(memberOn(leaderOf("web"), "web")?.record.epoch).toBe(2);
});

test("grants, quotas and namespaces reach every node, also when the query misses some", async () => {
  const calls: string[] = [];
  await bootBlocking((method) => {
    calls.push(method);
    return false;
  }, 20);
  await world.run(1_000);
  const { access, quotas, namespaces } = agentOf(world.node(1));
  const granted = () => world.live.filter((node) => agentOf(node).access.current().length > 0);
  const confirmed = { value: { confirmedShare: 1, unreachable: [] } };
  expect(await settled(access.add({ name: "ann", role: "viewer" }, { by: "root" }))).toMatchObject(confirmed);
  expect(granted().length).toBe(20);
  expect(await settled(quotas.set("shop", { replicas: 3 }))).toMatchObject(confirmed);
  expect(await settled(namespaces.set("shop", true))).toMatchObject(confirmed);
  const far = farthestFrom(world.node(1).id);
  expect(areFarApart(far, world.node(1))).toBe(true);
  expect(await settled(agentOf(far).quotas.of("shop"))).toEqual({ replicas: 3 });
  expect(agentOf(far).namespaces.open).toEqual(["shop"]);
  await world.run(5_000);
  setLinks([far], "cut");
  const removing = access.remove("ann");
  const removed = await settled(removing);
  expect(removed.ok ? removed.value.confirmedShare : 1).toBeLessThan(1);
  setLinks([far], "heal");
  expect(await world.until(() => granted().length === 0, 5_000)).toBe(true);
  expect(calls).not.toContain("fleet.namespaces");
});

test("stores, locks, secrets, configs and documents work from a node that knows none of their voters", async () => {
  await bootFleet({ nodes: 32 });
  const first = agentOf(world.node(1));
  const seen = new Set<string>();
  /** Runs a first write, and returns a node that has none of the new cohort's members in its view. */
  const strangerAfter = async (write: Promise<unknown>) => {
    expect(await settled(write)).toMatchObject({ ok: true });
    await world.run(200);
    const members = world.live.filter((node) =>
      agentOf(node)
        .cohorts()
        .some(({ id }) => !seen.has(id)),
    );
    for (const node of members) for (const { id } of agentOf(node).cohorts()) seen.add(id);
    expect(members.length).toBeGreaterThan(2);
    return agentOf(
      defined(
        world.live.find((node) => !members.some((one) => knows(node, one))),
        "a stranger",
      ),
    );
  };
  const store = keyOf("state");
  const value = { key: "a", bytes: Buffer.from("1"), secret: false };
  const { stores } = await strangerAfter(first.stores.put(store, value, {}, nextRequest()));
  for (const stale of [true, false])
    expect(await settled(stores.get(store, "a", { stale }))).toMatchObject({ ok: true });
  expect(await settled(stores.put(store, { ...value, key: "b" }, {}, nextRequest()))).toMatchObject({
    ok: true,
  });
  const release = new AbortController();
  const lock = await settled(
    stores.lock(store, { lock: "a", by: "ann", keep: false, signal: release.signal }),
  );
  const lines = defined(lock.ok ? lock.value : undefined, "a lock")[Symbol.asyncIterator]();
  expect(await settled(lines.next())).toMatchObject({ value: { held: true } });
  // The stream outlasts a cut in which lookups fail.
  const holder = world.live.filter(({ agent }) => agent?.stores === stores);
  const lookups = holder.map((node) =>
    spyOn(agentOf(node).discovery, "nearest").mockResolvedValue(undefined),
  );
  setLinks(holder, "cut");
  const next = lines.next().catch(String);
  await world.run(4_000);
  setLinks(holder, "heal");
  for (const lookup of lookups) lookup.mockRestore();
  expect(await settled(next)).toMatchObject({ done: false });
  await world.run(5_000);
  release.abort();

  const secret = { ...keyOf("pw"), kind: "secret" } as const;
  const { configs } = await strangerAfter(
    first.configs.set(secret, { content: "hunter2", again: false }, nextRequest()),
  );
  expect(await settled(configs.list("secret", "default"))).toMatchObject({ value: [{ name: "pw" }] });
  await settled(
    configs.set({ ...keyOf("site"), kind: "config" }, { content: "a", again: false }, nextRequest()),
  );
  expect(await settled(configs.content(keyOf("site"), undefined))).toMatchObject({
    value: { content: "a" },
  });

  const key = keyOf("services/web");
  const { documents } = await strangerAfter(first.documents.put({ ...key, content: "a" }, nextRequest()));
  expect(await settled(documents.get(key))).toMatchObject({ value: { content: "a" } });
  expect(await settled(documents.list("default"))).toMatchObject([key]);
  expect(await settled(documents.delete(key, nextRequest()))).toMatchObject({ value: { changed: true } });
});

if (!isLong) console.log("skipped: restarts and joins during a partition run in ./check.sh long");

test.skipIf(!isLong)(
  "a side without the witnesses creates no store, also after restarts and joins",
  async () => {
    await bootFleet();
    await world.run(12_000);
    const far = nearestTo(storeIdOf(keyOf("state")), Infinity).slice(14);
    const expectRefusal = async (): Promise<void> => {
      const value = { key: "a", bytes: Buffer.from("1"), secret: false };
      const puts = far.map((node) => agentOf(node).stores.put(keyOf("state"), value, {}, nextRequest()));
      expect(await settled(Promise.all(puts))).toMatchObject(
        far.map(() => ({ error: { code: "no-quorum" } })),
      );
    };
    for (const node of world.live) if (!far.includes(node)) world.powerOff(node);
    await world.run(10_000);
    await expectRefusal();
    for (const node of far) world.killAgent(node);
    await settled(Promise.all(far.map((node) => world.startAgent(node))));
    await world.run(10_000);
    await expectRefusal();
    for (let joined = 0; joined < 3; joined++) await settled(world.startAgent(world.addNode()));
    await world.run(15_000);
    await expectRefusal();
  },
);

/** Boots a fleet, and returns one node's directory. */
async function bootDirectory(nodes: number): Promise<Directory> {
  using start = spyOn(Directory.prototype, "start");
  await bootFleet({ nodes });
  return defined(
    start.mock.contexts.find((one) => one instanceof Directory),
    "a directory",
  );
}

test("the claim to a shared volume stays valid if no lookup finds its node, and its record follows joins", async () => {
  const directory = await bootDirectory(6);
  const volume = "default/data";
  const key = volumeIdOf(volume);
  const home = { volume, node: "a".repeat(32), epoch: 1, reach: 1, isMade: false, isGivenUp: false };
  await settled(directory.put({ kind: "volume-home", key }, home));
  for (let joined = 0; joined < 12; joined++) await settled(world.startAgent(world.addNode()));
  const mounts = [
    { kind: "volume", volume: "data", target: "/data", readOnly: false, shared: true },
  ] as const;
  const spec = specOf("db", { template: singleContainer({ image: "web", mounts }) });
  await world.run(3_000);
  await expectOnItsFive(key);
  const declared = await settled(agentOf(world.node(1)).deployments.declare(spec, nextRequest()));
  expect(JSON.stringify(declared)).toContain("is on aaaaaaaa");
});

test("a list of all namespaces above 25,000 deployments is refused, and so is a full namespace", async () => {
  const directory = await bootDirectory(1);
  const entries = Array.from({ length: 9_000 }, (_, at) => ({
    name: `a${1_000 + at}`,
    id: idOf("a"),
    epoch: 1,
    version: 0,
    lineage: "a",
    isPresent: true,
  }));
  for (const name of ["a", "b", "default"]) {
    await settled(directory.putAll({ ...indexRefOf(name), entries }));
    await settled(directory.put(namespacesRef, firstEntryOf(name)));
  }
  const { deployments } = agentOf(world.node(1));
  expect(await settled(deployments.list(undefined).catch(String))).toContain("at most 25000");
  expect(await settled(directory.deploymentsOf("a"))).toHaveLength(9_000);
  expect(await settled(deployments.declare(specOf("web"), nextRequest()))).toMatchObject({ ok: false });
});
