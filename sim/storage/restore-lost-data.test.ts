/** Restores and clones into targets whose data no live node has. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import {
  isFinished,
  type DataRef,
  type SnapshotKey,
  type SnapshotOperation,
} from "../../src/model/storage/snapshot.ts";
import { unknownDataNode } from "../../src/model/storage/unknown-data-node.ts";
import { dataNodesField } from "../../src/backup/saved-data.ts";
import { isLong } from "../../test/rounds.ts";
import type { Doubles, SimulatedNode } from "../world/world.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";
import { cutOff, group, held, isRedundant, plain, users, usersRun, volume } from "./shared-copies-harness.ts";

const { namespace } = key;
const logs = { ...data, volume: "logs", target: "/logs" };
const shared = { namespace, volume: "data" };
const apiOf = ({ world }: OneVolume) => defined(world.live[0]?.agent, "an agent").snapshots;

/** Gives a node a snapshot in which each volume has the file `restored`. */
function plant(
  node: SimulatedNode | undefined,
  volumes: readonly string[] = ["data"],
  bytes = 1,
): SnapshotKey {
  const { id: nodeId, volumes: store } = defined(node, "a node");
  const id = String(store.snapshots.size).padStart(16, "0");
  store.snapshots.set(id, {
    volumes: new Map(volumes.map((name) => [name, new Map([["restored", "x"]])])),
    record: { id, of: { namespace, name: "source" }, name: id, atMs: 0, volumes, bytes },
  });
  return { namespace, node: nodeId, id };
}

async function begin(fleet: OneVolume, into: DataRef, snapshot: SnapshotKey): Promise<SnapshotOperation> {
  const begun = apiOf(fleet).restore({ snapshot, into, replace: true, forgetLost: true }, {});
  defined(await fleet.world.settle(Promise.allSettled([begun]), 30_000), "a response");
  return begun;
}

async function resultOf(fleet: OneVolume, operation: SnapshotOperation): Promise<SnapshotOperation> {
  let last = operation;
  await fleet.until("the end of the restore", async () =>
    isFinished((last = (await fleet.world.settle(apiOf(fleet).operation(operation), 5_000)) ?? last)),
  );
  return last;
}

async function restore(
  fleet: OneVolume,
  into: DataRef,
  snapshot = plant(fleet.world.live.at(-1)),
): Promise<SnapshotOperation> {
  const result = await resultOf(fleet, await begin(fleet, into, snapshot));
  expect(result.problem).toBeUndefined();
  return result;
}

/** Returns the files that the first replica to run sees. */
async function firstFiles(fleet: OneVolume): Promise<readonly string[]> {
  await fleet.replaced(undefined);
  return fleet.files();
}

/** Declares the specs, writes the file `first`, and powers off all machines with the data. */
async function loseData(
  fleet: OneVolume,
  specs: readonly DeploymentSpec[],
): Promise<readonly SimulatedNode[]> {
  const { world } = fleet;
  for (const spec of specs) await fleet.declare(spec);
  await fleet.replaced(undefined);
  await world.run(3_000);
  await fleet.write("first");
  const hasCopies = specs.some(({ template }) => template.copies !== undefined);
  const lost = hasCopies ? [fleet.secondary, fleet.primary] : [fleet.primary];
  // No other machine has room for a new copy, and the cohorts replace one voter before they lose the next.
  for (const { disks } of world.nodes) disks.capacityBytes = 0;
  for (const node of lost) {
    world.powerOff(node);
    await world.run(hasCopies ? 20_000 : 5_000);
  }
  for (const { disks } of world.nodes) disks.capacityBytes = 2 ** 40;
  expect(fleet.replica).toBeUndefined();
  return lost;
}

/** Returns whether the node has the file `first` in a volume or a copy that never expires. */
async function hasFirst({ volumes, disks }: SimulatedNode): Promise<boolean> {
  const own = (await volumes.owners()).map(({ owner }) => volumes.files(owner.deployment, "data"));
  const copies = [...disks.copies.values()].filter(({ expires }) => expires !== true);
  return [...own, ...copies.map(({ image }) => image.filesOf("data"))].some((files) =>
    new Map(files).has("first"),
  );
}

const kinds = [
  { kind: "a plain volume", specs: [plainSpec()], into: key },
  { kind: "a shared volume", specs: users(plain), into: shared },
  { kind: "a replicated volume", specs: [replicatedSpec()], into: key },
  { kind: "a shared replicated volume", specs: [volume(), ...users(held())], into: shared },
];

test.each(kinds)("a clone becomes $kind of deployments that are declared later", async ({ specs, into }) => {
  await using fleet = await OneVolume.empty();
  await restore(fleet, into);
  for (const spec of specs) await fleet.declare(spec);
  expect(await firstFiles(fleet)).toEqual(["restored"]);
});

test.each(["before", "after"])(
  "a deployment that is declared stopped %s a clone starts on the clone",
  async (order) => {
    await using fleet = await OneVolume.empty({ nodes: 5 });
    if (order === "after") await restore(fleet, key);
    await fleet.declare({ ...plainSpec(), replicas: 0 });
    if (order === "before") await restore(fleet, key);
    expect((await fleet.view())?.homes).toHaveLength(1);
    await fleet.declare(plainSpec());
    expect(await firstFiles(fleet)).toEqual(["restored"]);
  },
);

test.each(isLong ? kinds : kinds.slice(2, 3))(
  "a restore replaces $kind of lost machines, which keep their data when they return",
  async ({ specs, into }) => {
    await using fleet = await OneVolume.empty({ nodes: 5 });
    const lost = await loseData(fleet, specs);
    await restore(fleet, into);
    expect(await firstFiles(fleet)).toEqual(["restored"]);
    if (specs.length > 1) await usersRun(fleet);
    for (const node of lost) await fleet.world.startAgent(node);
    await fleet.world.run(isLong ? 700_000 : 5_000);
    expect([fleet.files(), await Promise.all(lost.map(hasFirst))]).toEqual([
      ["restored"],
      lost.map(() => true),
    ]);
    await fleet.delete();
    for (const spec of specs) await fleet.declare(spec);
    expect(await firstFiles(fleet)).toEqual(["restored"]);
  },
);

/** Recreates the deployments as `muster up --restore` does. */
async function restoreFleet(
  fleet: OneVolume,
  specs: readonly DeploymentSpec[],
  node = unknownDataNode,
): Promise<void> {
  for (const spec of specs) {
    const saved = { epoch: 1, spec, dataNodes: [{ replica: 0, node }] };
    await fleet.request(async (agent) => (await agent.deployments.restore(saved)) ?? { ok: false });
  }
  await fleet.world.run(3_000);
  expect(fleet.world.running()).toEqual([]);
}

test.each(isLong ? kinds : kinds.slice(0, 2))(
  "a restored fleet waits for the restore of $kind, which outranks a returning machine",
  async ({ specs, into }) => {
    await using fleet = await OneVolume.empty({ nodes: 2 });
    const { world } = fleet;
    const old = [...world.nodes];
    for (const spec of specs) await fleet.declare(spec);
    await fleet.replaced(undefined);
    await fleet.write("first");
    const { primary } = fleet;
    for (const node of old) world.powerOff(node);
    const fresh = world.addNode();
    fresh.isApart = true;
    await world.startAgent(fresh);
    delete fresh.isApart;
    await restoreFleet(fleet, specs, primary.id);
    await restore(fleet, into);
    expect(await firstFiles(fleet)).toEqual(["restored"]);
    for (const node of old) await world.startAgent(node);
    await world.run(isLong ? 700_000 : 20_000);
    expect([fleet.files(), await hasFirst(primary)]).toEqual([["restored"], true]);
    expect(world.running().filter(({ node }) => node !== fresh)).toEqual([]);
    await fleet.delete();
    for (const spec of specs) await fleet.declare(spec);
    expect(await firstFiles(fleet)).toEqual(["restored"]);
  },
);

test.each(kinds.slice(0, 3))("volume forget ends a restored fleet's wait for $kind", async ({ specs }) => {
  await using fleet = await OneVolume.empty({ nodes: 1 });
  await restoreFleet(fleet, specs);
  await fleet.request((agent, options) =>
    agent.deployments.forgetData(key, unknownDataNode.slice(0, 8), options),
  );
  expect(await firstFiles(fleet)).toEqual([]);
});

test.if(isLong)("the volumes of a group are restored on one node", async () => {
  await using fleet = await OneVolume.empty();
  await restoreFleet(fleet, group());
  const first = await restore(fleet, { namespace, volume: "logs" }, plant(fleet.world.nodes[1]));
  expect((await restore(fleet, shared)).node).toBe(first.node);
  expect(await firstFiles(fleet)).toEqual(["restored"]);
  await isRedundant(fleet, group());
});

test("a restore of a second deployment leaves their restored shared volume alone", async () => {
  await using fleet = await OneVolume.empty();
  await restoreFleet(fleet, users(plain, logs));
  await restore(fleet, key, plant(fleet.world.nodes[1], ["data", "logs"]));
  await fleet.replaced(undefined);
  await fleet.write("later");
  await fleet.world.run(2_000);
  expect(fleet.world.running()).toHaveLength(1);
  const { notes } = await restore(
    fleet,
    { namespace, name: "web" },
    plant(fleet.world.nodes[2], ["data", "logs"]),
  );
  await usersRun(fleet);
  expect([notes, fleet.files()]).toEqual([
    ["the volume data is not lost, and keeps its data"],
    ["later", "restored"],
  ]);
});

test("a restore chooses a node that fits the deployment, or gives each node's reason", async () => {
  await using fleet = await OneVolume.empty();
  const node = defined(fleet.world.nodes[1], "a node");
  await restoreFleet(fleet, [{ ...plainSpec(), place: { on: [`node=${node.name}`] } }]);
  const large = plant(fleet.world.nodes[0], ["data"], 2 ** 41);
  expect(await begin(fleet, key, large).catch(String)).toContain(`${node.name}: needs`);
  expect((await restore(fleet, key)).node).toBe(node.id);
});

test("a restore keeps away from the directory of another replica", async () => {
  await using fleet = await OneVolume.empty();
  await fleet.declare({ ...plainSpec(), replicas: 0 });
  const first = await restore(fleet, key);
  expect((await restore(fleet, { ...key, replica: 1 })).node).not.toBe(first.node);
});

/** Starts a restore of two volumes, and returns when the last node has begun to stage them. */
async function untilStaging(fleet: OneVolume): Promise<readonly [SimulatedNode, SnapshotOperation]> {
  const { world } = fleet;
  const node = defined(world.live.at(-1), "a node");
  const request = { snapshot: plant(node, ["data", "logs"]), into: key, replace: true, forgetLost: true };
  const begun = defined(node.agent, "an agent").snapshots.restore(request, {});
  for (let ms = 0; ms < 5_000 && node.volumes.incoming.size === 0; ms++) await world.run(1);
  expect(node.volumes.incoming.size).toBe(1);
  return [node, await begun];
}

const delays = isLong ? Array.from({ length: 60 }, (_, ms) => ms) : [0, 12, 24];

for (const specOf of isLong ? [plainSpec, replicatedSpec] : [plainSpec])
  test.each(delays)(
    `a power cut %d ms into an installation leaves all volumes or none (${specOf.name})`,
    async (delayMs) => {
      await using fleet = await OneVolume.empty();
      const { world } = fleet;
      await restoreFleet(fleet, [specOf([logs, data])]);
      const [node] = await untilStaging(fleet);
      await world.run(delayMs);
      world.powerOff(node);
      await world.startAgent(node);
      await world.run(isLong ? 30_000 : 5_000);
      expect(node.volumes.incoming.size).toBe(0);
      if (fleet.replica === undefined) {
        expect(await node.volumes.owners()).toEqual([]);
        await restore(fleet, key, plant(node, ["data", "logs"]));
      }
      expect(await firstFiles(fleet)).toEqual(["restored"]);
    },
  );

test.each([plainSpec, replicatedSpec])(
  "an installation fails if a replica has started elsewhere meanwhile (%#)",
  async (specOf) => {
    const { promise: slowSync, resolve: resume } = Promise.withResolvers<void>();
    const copier: Doubles["copier"] = (inner) => {
      const receive = inner.receiveDraft.bind(inner);
      inner.receiveDraft = (...args) => receive(...args).then(() => slowSync);
      return inner;
    };
    await using fleet = await OneVolume.empty({ doubles: { copier } });
    const { world } = fleet;
    const [node, operation] = await untilStaging(fleet);
    await fleet.apply({ ...specOf([logs, data]), place: { on: [`node=${world.nodes[0]?.name}`] } });
    await fleet.write("first");
    resume();
    expect((await resultOf(fleet, operation)).problem?.message).toContain("has other data by now");
    expect([fleet.files(), await node.volumes.owners(), node.volumes.incoming.size]).toEqual([
      ["first"],
      [],
      0,
    ]);
  },
);

test.if(isLong)(
  "an interrupted installation is discarded if the lost machine has returned and runs the replica",
  async () => {
    await using fleet = await OneVolume.empty({ nodes: 5 });
    const { world } = fleet;
    const lost = await loseData(fleet, [plainSpec([logs, data])]);
    const [node] = await untilStaging(fleet);
    cutOff(fleet, node);
    await world.run(500);
    world.powerOff(node);
    for (const one of lost) await world.startAgent(one);
    expect(await firstFiles(fleet)).toEqual(["first"]);
    for (const other of world.nodes) world.net.heal(node.id, other.id);
    await world.startAgent(node);
    await fleet.until("the discard", () => fleet.lines.some((line) => line.includes("discarded restored")));
    expect([fleet.files(), await node.volumes.owners()]).toEqual([["first"], []]);
  },
);

test("a restore succeeds on the node from which the data had moved to the lost one", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const { node, promise } = defined(fleet.replica, "the replica");
  await fleet.world.run(1_000);
  await fleet.request((agent) => agent.moves.begin(key, {}));
  await fleet.replaced(promise);
  await fleet.world.run(3_000);
  fleet.world.powerOff(fleet.primary);
  await fleet.world.run(5_000);
  await restore(fleet, key, plant(node));
  expect([await firstFiles(fleet), fleet.primary.name]).toEqual([["restored"], node.name]);
});

test.if(isLong).each([0, 1, 2])(
  "a restore on node %d replaces an unusable and an outdated copy",
  async (index) => {
    await using fleet = await OneVolume.start();
    await fleet.hasCurrent(2);
    const { world, primary, secondary } = fleet;
    for (const node of world.nodes) if (node !== primary) node.disks.missing = "qemu";
    world.powerOff(secondary);
    await fleet.write("second");
    await world.startAgent(secondary);
    world.powerOff(primary);
    primary.disks.copies.clear();
    for (const { disks } of world.nodes) disks.missing = undefined;
    await world.startAgent(primary);
    await fleet.shows("abandon it with muster volume forget");
    await restore(fleet, key, plant(world.nodes[index]));
    expect(await firstFiles(fleet)).toEqual(["restored"]);
    await fleet.hasCurrent(2);
    expect([await fleet.failOver(), await hasFirst(secondary)]).toEqual([["restored"], true]);
  },
);

test.if(isLong).each(kinds)(
  "an update survives a long wait for $kind, because the old image may be lost",
  async ({ specs, into }) => {
    await using fleet = await OneVolume.empty({ nodes: 2 });
    await restoreFleet(fleet, specs);
    for (const spec of specs.filter(({ holder }) => holder === undefined))
      await fleet.declare({ ...spec, template: { ...spec.template, labels: { build: "new" } } });
    await fleet.world.run(1_200_000);
    await restore(fleet, into);
    expect(await firstFiles(fleet)).toEqual(["restored"]);
    await fleet.world.run(30_000);
    expect((await fleet.view())?.spec.template.labels).toEqual({ build: "new" });
  },
);

test.if(isLong).each(kinds)("a restored fleet with partial views restores $kind", async ({ specs, into }) => {
  await using fleet = await OneVolume.empty({ nodes: 14, viewSize: 10 });
  await fleet.world.run(45_000);
  await restoreFleet(fleet, specs);
  await restore(fleet, into);
  expect(await firstFiles(fleet)).toEqual(["restored"]);
});

test.each([data, plain])(
  "a fleet that is restored on a surviving machine uses that machine's volume (%#)",
  async (mount) => {
    await using old = await OneVolume.start(plainSpec([mount]), { nodes: 1 });
    await using fleet = await OneVolume.empty({ nodes: 1 });
    for (const { owner } of await old.primary.volumes.owners())
      fleet.world
        .node(1)
        .volumes.put(
          { owner, volume: "data" },
          new Map([["first", "x"]]),
          [{ replica: 0, promise: "old", atMs: 1 }],
          1,
        );
    const saved = { epoch: 1, spec: plainSpec([mount]), dataNodes: [{ replica: 0, node: unknownDataNode }] };
    await fleet.request(async (agent) => (await agent.deployments.restore(saved)) ?? { ok: false });
    expect(await firstFiles(fleet)).toEqual(["first"]);
  },
);

test.each(["restore", "forget"])(
  "a user of two lost shared volumes waits for the %s of the second",
  async (end) => {
    await using fleet = await OneVolume.empty();
    await restoreFleet(fleet, [plainSpec([plain, { ...logs, shared: true }])]);
    await restore(fleet, shared);
    await fleet.world.run(5_000);
    expect(fleet.replica).toBeUndefined();
    if (end === "restore") await restore(fleet, { namespace, volume: "logs" }, plant(fleet.world.nodes[0]));
    else await fleet.request((agent, options) => agent.deployments.forgetData(key, unknownDataNode, options));
    expect(await firstFiles(fleet)).toEqual(["restored"]);
  },
);

test.if(isLong)(
  "an installation on a failing disk reports the error, and finishes once the disk works",
  async () => {
    let isFull = true;
    const copier: Doubles["copier"] = (inner) => {
      const take = inner.takeIntoUse.bind(inner);
      inner.takeIntoUse = (...args) =>
        isFull ? Promise.reject(new Error("the disk is full")) : take(...args);
      return inner;
    };
    await using fleet = await OneVolume.empty({ doubles: { copier } });
    await restoreFleet(fleet, [plainSpec()]);
    const operation = await begin(fleet, key, plant(fleet.world.nodes[1]));
    await fleet.world.run(400_000);
    expect((await resultOf(fleet, operation)).problem?.message).toContain("not finished: the disk is full");
    expect(fleet.replica).toBeUndefined();
    isFull = false;
    expect(await firstFiles(fleet)).toEqual(["restored"]);
  },
);

test.each([data, { ...data, perReplica: true as const }])(
  "each replica of a restored everywhere deployment waits for its own restore (%#)",
  async (mount) => {
    const spec: DeploymentSpec = { ...plainSpec([mount]), place: { everywhere: true } };
    const saved = await savedEverywhere(spec);
    await using fleet = await OneVolume.empty({ nodes: 1 });
    const { world } = fleet;
    await fleet.request(async (agent) => (await agent.deployments.restore(saved)) ?? { ok: false });
    await world.startAgent(world.addNode());
    await world.run(15_000);
    expect(world.running()).toEqual([]);
    for (const [count, replica] of [1, 0].entries()) {
      await restore(fleet, { ...key, replica }, plant(world.nodes[0]));
      await world.run(10_000);
      expect(world.running()).toHaveLength(count + 1);
    }
    const files = await Promise.all(
      world.nodes.map(async ({ volumes }) =>
        (await volumes.list()).map(({ owner, volume }) => [
          ...(volumes.files(owner.deployment, volume)?.keys() ?? []),
        ]),
      ),
    );
    expect(files).toEqual([[["restored"]], [["restored"]]]);
    await world.startAgent(world.addNode());
    await fleet.until("a replica on a further machine", () => world.running().length === 3);
  },
);

test("volume forget ends the wait of a restored everywhere deployment", async () => {
  const saved = await savedEverywhere({ ...plainSpec(), place: { everywhere: true } });
  await using fleet = await OneVolume.empty({ nodes: 2 });
  await fleet.request(async (agent) => (await agent.deployments.restore(saved)) ?? { ok: false });
  await fleet.world.run(5_000);
  expect(fleet.world.running()).toEqual([]);
  await fleet.request((agent, options) => agent.deployments.forgetData(key, unknownDataNode, options));
  await fleet.until("a replica on each machine", () => fleet.world.running().length === 2);
});

/** Returns the entry in the backup of a fleet of two machines. */
async function savedEverywhere(spec: DeploymentSpec) {
  await using old = await OneVolume.empty({ nodes: 2 });
  await old.declare(spec);
  await old.until("the data of both replicas", async () => (await old.view())?.homes?.length === 2);
  const view = defined(await old.view(), "the view");
  return { epoch: 1, spec: view.spec, ...dataNodesField(view, [view]) };
}
