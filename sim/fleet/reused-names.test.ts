/** A deletion removes only the object that it named, and stays in effect, however long a machine was away. */
import { afterEach, describe, expect, test } from "bun:test";
import { directoryDefaults } from "../../src/core/directory/protocol.ts";
import { recordSchema } from "../../src/core/directory/kinds/record-schema.ts";
import { entriesIn } from "../../src/core/directory/record.ts";
import { indexRefOf } from "../../src/node/fleet/directory/cohort-records.ts";
import {
  VolumeLocations,
  type VolumeLocationsPorts,
} from "../../src/node/fleet/directory/volume-locations.ts";
import { decodeAs } from "../../src/wire/encoding/codec.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "../storage/one-volume.ts";
import { isolate } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode, World } from "../world/world.ts";

const hour = 3_600_000;
const year = 365 * 24 * hour;
const { tombstonesMax } = directoryDefaults;
const web = (version = 0): DeploymentSpec => ({ ...key, replicas: 1, template: templateOf("web", version) });
const exclusive: DeploymentSpec = { ...web(), guarantee: "exclusive" };

let fleet: OneVolume;
let world: World;
let requests = 0;
const id = () => ({ requestId: `q${++requests}`, createOnly: false });
const agentOf = (node: SimulatedNode) => defined(node.agent, "an agent");

afterEach(async () => {
  Object.assign(directoryDefaults, { tombstonesMax });
  await fleet[Symbol.asyncDispose]();
});

async function boot(nodes = 3, bound = tombstonesMax): Promise<[first: SimulatedNode, last: SimulatedNode]> {
  Object.assign(directoryDefaults, { tombstonesMax: bound });
  fleet = await OneVolume.empty({ nodes, recoverAfterMs: 5_000 });
  ({ world } = fleet);
  await world.run(12_000);
  return [world.node(1), world.node(nodes)];
}

async function must<T>(request: Promise<Outcome<T, unknown>>): Promise<T> {
  const outcome = await world.settle(request, 40_000);
  if (outcome?.ok !== true) throw new Error(`a request failed: ${JSON.stringify(outcome)}`);
  return outcome.value;
}

const put = (node: SimulatedNode, text: string, store = key) =>
  must(agentOf(node).stores.put(store, { key: "a", bytes: Buffer.from(text), secret: false }, {}, id()));
const get = async (node: SimulatedNode) =>
  Buffer.from((await must(agentOf(node).stores.get(key, "a", {}))).bytes).toString();

async function deleteStore(node: SimulatedNode, store = key): Promise<void> {
  await must(agentOf(node).stores.delete(store, id()));
  await world.run(500);
}

async function skip(ms: number): Promise<void> {
  await world.run(5_000);
  world.skip(ms);
  await world.run(15_000);
}

/** Deletes other names, by default enough to evict every tombstone from a table of 10. */
async function evict(node: SimulatedNode, count = 12): Promise<void> {
  for (let at = 0; at < count; at++) {
    const store = { ...key, name: `other-${requests}` };
    await put(node, "x", store);
    await deleteStore(node, store);
  }
  await world.run(70_000);
}

/** Leaves the running machines without their records, like old disks whose tombstones have expired. */
async function loseRecords(): Promise<void> {
  await world.run(70_000);
  const nodes = world.live;
  for (const node of nodes) {
    world.killAgent(node);
    node.disk.records.delete("directory");
  }
  for (const node of nodes) await world.startAgent(node);
  await world.run(15_000);
}

async function comeBack(node: SimulatedNode): Promise<void> {
  await world.startAgent(node);
  await world.run(50_000);
}

async function listed(node: SimulatedNode): Promise<readonly string[]> {
  const views = await world.settle(agentOf(node).deployments.list(key.namespace), 20_000);
  return defined(views, "a list").map(({ name }) => name);
}

/** Returns whether the node's copy of an index has the deployment, and not its tombstone. */
function isIndexed({ disk }: SimulatedNode, index: string): boolean | undefined {
  const row = disk.records.get("directory")?.get(`index:${indexRefOf(index).key}:${key.name}`);
  return row && entriesIn("index", decodeAs(recordSchema, row))[0]?.isPresent;
}

describe.each([
  ["a year", () => skip(year)],
  ["an eviction", evict],
  ["the loss of its records", loseRecords],
])("a name is used again after %s, and a machine returns", (_, forget) => {
  test("with its tombstone: the new deployment keeps its replica", async () => {
    const [first, away] = await boot(3, 10);
    for (const version of [1, 2]) {
      await fleet.apply(web(version));
      await fleet.delete();
    }
    world.powerOff(away);
    await forget(first);
    await fleet.apply(web(3));
    const before = fleet.replica;
    await comeBack(away);
    expect(world.running()).toEqual([defined(before, "the replica")]);
    expect(await listed(away)).toEqual([key.name]);
    await fleet.delete();
    expect(await listed(away)).toEqual([]);
  });

  test.each(["tombstone", "old store"])("with the %s: the new store keeps its values", async (state) => {
    const [first, away] = await boot(3, 10);
    await put(first, "oldest");
    await deleteStore(first);
    await put(first, "old");
    await world.run(2_000);
    if (state === "tombstone") await deleteStore(first);
    world.powerOff(away);
    await world.run(5_000);
    if (state !== "tombstone") await deleteStore(first);
    await forget(first);
    await put(first, "new");
    await comeBack(away);
    expect([await get(first), await get(away)]).toEqual(["new", "new"]);
  });

  test("with its tombstone: the new shared volume stays on its node", async () => {
    const [first, away] = await boot(3, 2);
    const on = (node: SimulatedNode, volume = data.volume): DeploymentSpec => ({
      ...plainSpec([{ ...data, volume, shared: true }]),
      place: { on: [`node=${node.name}`] },
    });
    const useAndRemove = async (volume: string): Promise<void> => {
      await fleet.apply(on(first, volume));
      await fleet.delete();
      await world.settle(agentOf(first).volumes.remove({ namespace: key.namespace }, volume), 5_000);
      await world.run(2_000);
    };
    await useAndRemove(data.volume);
    world.powerOff(away);
    await world.run(5_000);
    await (forget === evict ? useAndRemove("other") : forget(first));
    await fleet.apply(on(world.node(2)));
    await fleet.write("new");
    await fleet.delete();
    await comeBack(away);
    await fleet.apply(plainSpec([{ ...data, shared: true }]));
    expect(fleet.files()).toEqual(["new"]);
  });
});

test("a deployment that was deleted while a machine was off for a year stays deleted", async () => {
  const [, away] = await boot();
  await fleet.apply(web());
  world.powerOff(away);
  await world.run(10_000);
  await fleet.delete();
  await skip(year);
  await comeBack(away);
  expect([world.running(), await listed(away), agentOf(away).cohorts()]).toEqual([[], [], []]);
});

test.each([
  ["a year", () => skip(year)],
  ["an eviction", evict],
])("fencing tokens and store versions grow when a name is used again after %s", async (_, forget) => {
  const [node] = await boot(1, 10);
  await fleet.apply(exclusive);
  await must(agentOf(node).deployments.restart(key, id()));
  await world.run(15_000);
  const token = defined(fleet.replica?.token, "a token");
  const { version } = await put(node, "old");
  await fleet.delete();
  await deleteStore(node);
  await forget(node);
  world.killAgent(node);
  await comeBack(node);
  await fleet.apply(exclusive);
  expect(fleet.replica?.token).toBeGreaterThan(token);
  expect((await put(node, "new")).version).toBeGreaterThan(version);
});

test("after an eviction, an exclusive deployment with a new name waits for no lease", async () => {
  const [node] = await boot(1, 10);
  await evict(node);
  await fleet.declare(exclusive);
  expect(await fleet.replaced(undefined)).toBeLessThan(2_000);
});

test("after an eviction, a shared volume is claimed in a higher epoch only if its lookup was complete", async () => {
  const [node] = await boot(1);
  const { peers, discovery, witnessList } = agentOf(node);
  const claimed: unknown[] = [];
  for (const isComplete of [true, false]) {
    const directory: VolumeLocationsPorts["directory"] = {
      get: async () => ({ entries: [], respondents: [], isComplete, evictedEpoch: 7 }),
      put: async () => [],
      claimEntry: async (_ref, entry) => void claimed.push(entry),
    };
    const ports = {
      ...{ peers, discovery, witnessList, directory, clock: world.clock, membership: { isSettled: true } },
      ...{ imageOwners: { of: async () => [] }, keyring: { isForgotten: () => false } },
    };
    await world.settle(new VolumeLocations(ports, peers.self).claim(["default/data"], node.id), 5_000);
  }
  expect(claimed).toMatchObject([{ epoch: 8 }, { epoch: 1 }]);
});

describe("a partition heals", () => {
  async function heal(): Promise<void> {
    world.net.healAll();
    await world.run(70_000);
  }

  test.each([
    ["a new name", 0, 1],
    ["a used name", 1, 2],
  ])(
    "a deletion on the larger side spares the deployment that the smaller side has created, under %s",
    async (_, usesBefore, usesDuring) => {
      const [first, alone] = await boot();
      const use = async (count: number): Promise<void> => {
        for (let at = 0; at < count; at++) {
          await fleet.apply(web(1));
          await fleet.delete();
        }
      };
      await use(usesBefore);
      isolate(world, alone);
      await world.run(10_000);
      await use(usesDuring);
      await must(agentOf(alone).deployments.declare(web(2), id()));
      await world.run(5_000);
      const before = world.running();
      await heal();
      expect([before.length, world.running()]).toEqual([1, before]);
      expect(await listed(first)).toEqual([key.name]);
    },
  );

  test("a recovered deployment ends if the other side has deleted it and its successor", async () => {
    const [first, alone] = await boot();
    await fleet.apply(web(1));
    isolate(world, alone);
    await world.run(20_000);
    const { deployments } = agentOf(first);
    const remove = () => deployments.delete(key, id());
    for (const request of [remove, () => deployments.declare(web(2), id()), remove]) {
      await must(request());
      await world.run(3_000);
    }
    expect(world.running().map(({ node }) => node)).toEqual([alone]);
    await heal();
    expect([world.running(), await listed(alone)]).toEqual([[], []]);
  });

  test("a deletion stays, although the record of an earlier recovery reaches the leader first", async () => {
    await boot(4);
    await fleet.apply(web(1));
    await world.run(5_000);
    const leader = defined(
      world.nodes.find((node) => agentOf(node).cohorts()[0]?.isLeader),
      "the leader",
    );
    const { voters } = defined(agentOf(leader).cohorts()[0], "the cohort").status();
    const [partner, stale] = world.nodes.filter((node) => node !== leader && voters.includes(node.id));
    const last = defined(
      world.nodes.find(({ id }) => !voters.includes(id)),
      "the fourth node",
    );
    const off = defined(stale, "the third voter");
    for (const a of [leader, defined(partner, "a voter")])
      for (const b of [off, last]) world.net.cut(a.id, b.id);
    await world.run(25_000);
    world.powerOff(off);
    await world.run(20_000);
    await must(agentOf(last).deployments.delete(key, id()));
    await skip(hour);
    expect(agentOf(last).cohorts()).toEqual([]);
    world.powerOff(last);
    world.net.healAll();
    await world.startAgent(off);
    await world.run(15_000);
    expect((await fleet.view())?.epoch).toBeGreaterThan(2);
    await comeBack(last);
    expect([world.running(), await listed(leader)]).toEqual([[], []]);
  });

  test("after an eviction, the larger side wins a name that both have created, and records the conflict", async () => {
    const [first, alone] = await boot(3, 10);
    await evict(first);
    isolate(world, alone);
    await world.run(10_000);
    await fleet.apply(web(1));
    await must(agentOf(alone).deployments.declare(web(2), id()));
    await heal();
    expect((await fleet.view())?.spec.template).toEqual({ ...web(1).template, reach: [] });
    const events = Array.fromAsync(
      await must(
        agentOf(first).deployments.events(key, {
          follow: false,
          sinceIndex: 0,
          signal: new AbortController().signal,
        }),
      ),
    );
    expect((await world.settle(events, 5_000))?.map(({ kind }) => kind)).toContain("conflict");
  });

  /** Creates a deployment, evicts tombstones, and returns a node that has neither its record nor its log. */
  async function stranger(): Promise<SimulatedNode> {
    const [first] = await boot(6, 3);
    await fleet.apply({ ...web(1), place: { on: [`node=${first.name}`] } });
    await evict(first, 4);
    const row = `charter:${deploymentIdOf(key.namespace, key.name)}`;
    const alone = defined(
      world.nodes.find(({ disk }) => disk.records.get("directory")?.has(row) !== true),
      "a node without the record",
    );
    expect(agentOf(alone).cohorts()).toEqual([]);
    return alone;
  }

  test("after an eviction, a creation whose lookup was lost finds that the deployment exists", async () => {
    const alone = await stranger();
    isolate(world, alone);
    const created = agentOf(alone).deployments.declare(web(2), { ...id(), createOnly: true });
    await world.run(directoryDefaults.getTimeoutMs - 10);
    world.net.healAll();
    expect(await world.settle(created, 20_000)).toMatchObject({ error: { code: "already-exists" } });
  });

  test("after an eviction, the smaller side does not replace a deployment that it could not see", async () => {
    const alone = await stranger();
    isolate(world, alone);
    await skip(2 * hour);
    await must(agentOf(alone).deployments.declare(web(2), id()));
    await heal();
    expect((await fleet.view())?.spec.template).toEqual({ ...web(1).template, reach: [] });
    expect(world.running()).toHaveLength(1);
  });
});

test("a follower that has only its own deleted member creates the name above that cohort's last epoch", async () => {
  await boot(3, 2);
  await fleet.apply(web(1));
  await world.run(2_000);
  const leads = (node: SimulatedNode) => agentOf(node).cohorts()[0]?.isLeader === true;
  const leader = defined(world.nodes.find(leads), "the leader");
  const [follower = leader, away = leader] = world.nodes.filter((node) => node !== leader);
  // The leader raises its epoch above that of the cohort which the isolated machine recovers.
  isolate(world, away);
  await world.run(20_000);
  world.net.healAll();
  await world.run(20_000);
  world.powerOff(away);
  await world.run(5_000);
  await fleet.delete();
  for (const name of ["a", "b", "c"]) {
    await put(leader, "x", { ...key, name });
    await deleteStore(leader, { ...key, name });
  }
  await must(agentOf(follower).deployments.declare(web(2), id()));
  await world.run(5_000);
  const before = fleet.replica;
  await comeBack(away);
  expect(world.running()).toEqual([defined(before, "the replica")]);
});

test("the deletion of a restored deployment also ends the old cohort that returns later", async () => {
  await boot(1);
  await fleet.apply(web(1));
  const old = world.node(1);
  world.powerOff(old);
  const restoring = world.addNode();
  await comeBack(restoring);
  await must(
    agentOf(restoring)
      .deployments.restore({ epoch: 1, spec: web(1) })
      .then((one) => defined(one, "a restore")),
  );
  await fleet.replaced(undefined);
  await fleet.delete();
  await comeBack(old);
  await world.run(20_000);
  expect([world.running(), await listed(old)]).toEqual([[], []]);
});

test("a cohort without a leader keeps its data when the tombstone of an earlier one arrives", async () => {
  const [first, away] = await boot(5);
  await put(first, "old");
  await deleteStore(first);
  world.powerOff(away);
  await loseRecords();
  await put(first, "new");
  await world.run(2_000);
  const voters = world.live.filter((node) => agentOf(node).cohorts().length > 0);
  // Each voter meets the tombstone while the other two are off.
  for (const voter of voters) world.powerOff(voter);
  await world.startAgent(away);
  for (const voter of voters) {
    await comeBack(voter);
    world.powerOff(voter);
  }
  for (const voter of voters) await world.startAgent(voter);
  await world.run(50_000);
  expect(await get(away)).toBe("new");
});

test("a deployment is listed again after an old index tombstone alone has hidden it", async () => {
  const [, away] = await boot();
  await fleet.apply(web(1));
  await fleet.delete();
  await world.run(70_000);
  world.powerOff(away);
  const rows = defined(away.disk.records.get("directory"), "the directory");
  for (const row of rows.keys()) if (row.startsWith("charter:")) rows.delete(row);
  await loseRecords();
  await fleet.apply(web(2));
  await comeBack(away);
  expect(isIndexed(away, key.namespace)).toBe(true);
});

test("a removed replicated volume leaves only tombstones, which its successor replaces", async () => {
  const [first] = await boot();
  await fleet.apply(replicatedSpec());
  await fleet.hasCurrent(2);
  const nodes = [fleet.primary, fleet.secondary];
  await fleet.delete();
  for (const [at, node] of nodes.entries()) {
    await world.settle(agentOf(node).volumes.remove(key, data.volume), 5_000);
    await world.run(1_000);
    expect(isIndexed(first, "image:default/data")).toBe(at === 0);
  }
  await fleet.apply(replicatedSpec());
  expect(isIndexed(first, "image:default/data")).toBe(true);
});

test("a restored store issues higher versions than those of the epochs since its backup", async () => {
  const [node] = await boot(1);
  await put(node, "saved");
  const { store } = await must(agentOf(node).stores.saved(key, {}));
  await deleteStore(node);
  await put(node, "a");
  const { version } = await put(node, "b");
  await deleteStore(node);
  await loseRecords();
  await must(agentOf(node).stores.restore(store));
  expect((await put(node, "c")).version).toBeGreaterThan(version);
});

describe("the clock of a volume's machine is an hour ahead for a while", () => {
  async function move(to: SimulatedNode): Promise<void> {
    await must(agentOf(to).moves.begin({ ...key, to: to.name }, {}));
    await fleet.until("the move", () => fleet.replica?.node === to);
    await world.run(5_000);
  }

  test("a recreated deployment finds the volume that has left that machine and returned", async () => {
    await boot();
    await fleet.apply(plainSpec());
    await fleet.write("first");
    const first = fleet.primary;
    const home = defined(
      world.nodes.find((node) => node !== first),
      "another node",
    );
    await move(home);
    home.skewMs = hour;
    await move(first);
    home.skewMs = 0;
    await move(home);
    await fleet.delete();
    await fleet.apply(plainSpec());
    expect([fleet.primary.name, fleet.files()]).toEqual([home.name, ["first"]]);
  });

  test("the directory lists a volume as plain once it is no longer replicated", async () => {
    const [first] = await boot();
    for (const node of world.nodes) node.skewMs = hour;
    await fleet.apply(replicatedSpec());
    await fleet.hasCurrent(2);
    for (const node of world.nodes) node.skewMs = 0;
    await fleet.apply(plainSpec());
    await world.run(10_000);
    const places = [...defined(first.disk.records.get("directory"), "the directory").values()]
      .flatMap((row) => entriesIn("data-places", decodeAs(recordSchema, row)))
      .filter(({ isGone }) => !isGone);
    expect(places.map(({ node, isCopy }) => [node, isCopy])).toEqual([[fleet.primary.id, undefined]]);
  });

  test("a volume that is removed and created again on that machine is found, and then removed for good", async () => {
    const [, home] = await boot();
    const pinned: DeploymentSpec = { ...plainSpec(), place: { on: [`node=${home.name}`] } };
    const remove = async (): Promise<void> => {
      await fleet.delete();
      await world.settle(agentOf(home).volumes.remove(key, data.volume), 5_000);
      await world.run(2_000);
    };
    home.skewMs = hour;
    await fleet.apply(pinned);
    await remove();
    home.skewMs = 0;
    await fleet.apply(pinned);
    await fleet.write("second");
    await fleet.delete();
    await fleet.apply(plainSpec());
    expect([fleet.primary.name, fleet.files()]).toEqual([home.name, ["second"]]);
    await remove();
    world.powerOff(home);
    await world.run(5_000);
    await fleet.apply(plainSpec());
  });
});

test("a follower of an earlier deleted cohort creates the name above the evicted epochs", async () => {
  const [first, last] = await boot(3, 2);
  await fleet.apply(exclusive);
  await fleet.request((agent, options) => agent.deployments.delete(key, options));
  await world.run(2_000);
  world.powerOff(last);
  await world.run(5_000);
  await fleet.apply(exclusive);
  const before = defined(fleet.replica?.token, "a token");
  await fleet.delete();
  for (const name of ["a", "b", "c"]) {
    await put(first, "x", { ...key, name });
    await deleteStore(first, { ...key, name });
  }
  await skip(hour);
  await world.startAgent(last);
  await world.run(5_000);
  await must(agentOf(last).deployments.declare(exclusive, id()));
  await fleet.replaced(undefined);
  expect(fleet.replica?.token).toBeGreaterThan(before);
});

test("a machine that is cut off from all directory nodes of a shared volume does not start it empty", async () => {
  await boot(7);
  const spec = plainSpec([{ ...data, shared: true }]);
  await fleet.apply(spec);
  await world.run(5_000);
  const hasRecord = ({ disk }: SimulatedNode): boolean =>
    [...(disk.records.get("directory")?.keys() ?? [])].some((row) => row.startsWith("volume-home:"));
  const alone = defined(
    world.nodes.find((node) => node !== fleet.primary && !hasRecord(node)),
    "a node without the record",
  );
  isolate(world, alone);
  for (const ms of [0, year]) {
    await skip(ms);
    await world.settle(agentOf(alone).deployments.declare({ ...spec, name: `other-${ms}` }, id()), 40_000);
    await world.run(3_000);
    expect(world.running().map(({ node }) => node.name)).not.toContain(alone.name);
  }
});
