/** The identity of a volume's data, and the replica that waits for missing data. */
import { expect, spyOn, test } from "bun:test";
import { MemoryLabels } from "../../src/adapters/volumes/labels/memory-labels.ts";
import { MemorySwaps } from "../../src/adapters/volumes/restore/memory-swaps.ts";
import { memoryLabels } from "../../src/model/storage/testing/memory-directory.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { isFinished, type DataRef, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import type { VolumeView } from "../../src/model/views.ts";
import { migrate } from "../../src/migrations/migrate.ts";
import type { Agent } from "../../src/node/agent.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import type { SimulatedNode } from "../world/world.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";

const deployment = deploymentIdOf(key.namespace, key.name);
const sharedSpec = plainSpec([{ ...data, shared: true }]);
const fresh = /^[0-9a-f]{16}$/;

async function ask<T>(
  { world }: OneVolume,
  send: (agent: Agent) => Promise<T>,
  node = world.live[0],
): Promise<T> {
  const result = await world.settle(Promise.allSettled([send(defined(node?.agent, "an agent"))]), 60_000);
  const [outcome] = defined(result, "a response");
  if (outcome.status === "rejected") throw outcome.reason;
  return outcome.value;
}

async function rows(fleet: OneVolume): Promise<readonly VolumeView[]> {
  return (await ask(fleet, (agent) => agent.volumes.listAll())).nodes.flatMap(({ volumes }) => volumes);
}

async function identityOf(fleet: OneVolume, name = key.name): Promise<string | undefined> {
  return (await rows(fleet)).find((one) => one.identity !== undefined && (one.name ?? name) === name)
    ?.identity;
}

async function operate(fleet: OneVolume, begin: (agent: Agent) => Promise<SnapshotOperation>) {
  let operation = await ask(fleet, begin);
  await fleet.until("the operation", async () => {
    operation = await ask(fleet, (agent) => agent.snapshots.operation(operation));
    return isFinished(operation);
  });
  expect(operation.problem).toBeUndefined();
  const { snapshots } = await ask(fleet, (agent) => agent.snapshots.list({}));
  const { namespace, node, id } = operation;
  return {
    key: { namespace, node, id },
    identity: snapshots.find((one) => one.id === id)?.identities?.["data"],
  };
}

const take = (fleet: OneVolume, fields = {}) =>
  operate(fleet, (agent) => agent.snapshots.take({ of: key, ...fields }, {}));
const restore = (fleet: OneVolume, from: Awaited<ReturnType<typeof take>>, into: DataRef = key) =>
  operate(fleet, (agent) => agent.snapshots.restore({ snapshot: from.key, into, replace: true }, {}));

/** Reboots the replica's machine, and runs `change` while it is off. */
async function reboot(fleet: OneVolume, change: (node: SimulatedNode) => unknown): Promise<SimulatedNode> {
  const node = fleet.primary;
  fleet.world.powerOff(node);
  await change(node);
  await fleet.world.startAgent(node);
  return node;
}

/** Removes the node's only volume as an unmounted disk does. Returns the node, and a function that mounts the disk. */
async function loseDisk(fleet: OneVolume) {
  const stored = defined((await fleet.primary.volumes.list())[0], "the volume");
  const files = defined(fleet.primary.volumes.files(stored.owner.deployment, "data"), "the files");
  const node = await reboot(fleet, ({ volumes }) => volumes.remove(stored.owner.deployment, "data"));
  await fleet.shows("the data of volume data is missing; mount its disk");
  return { node, mount: (content = files) => node.volumes.put(stored, content, [], 0) };
}

const runs = (fleet: OneVolume) => fleet.until("the replica", () => fleet.replica !== undefined);

test("data keeps its identity through a move, sharing, copies, a failover and the removal of copies", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const identity = await identityOf(fleet);
  expect(identity).toMatch(fresh);
  const before = fleet.replica?.promise;
  await fleet.request((agent) => agent.moves.begin(key, {}));
  await fleet.replaced(before);
  const seen = [await identityOf(fleet)];
  for (const spec of [sharedSpec, replicatedSpec()]) {
    await fleet.apply(spec);
    seen.push(await identityOf(fleet));
  }
  await fleet.hasCurrent(2);
  await fleet.failOver();
  seen.push(await identityOf(fleet));
  await fleet.apply(sharedSpec);
  expect([...seen, await identityOf(fleet), ...fleet.files()]).toEqual([...Array(5).fill(identity), "first"]);
  expect((await rows(fleet)).filter(({ missing }) => missing !== undefined)).toEqual([]);
});

test.each<[string, DeploymentSpec]>([
  ["plain", plainSpec()],
  ["shared", sharedSpec],
  ["perReplica", plainSpec([{ ...data, perReplica: true }])],
  ["replicated", replicatedSpec()],
])(
  "a %s volume gets the identity of restored data, and a reset or a clone gets a new one",
  async (_kind, spec) => {
    await using fleet = await OneVolume.start(spec);
    const snapshot = await take(fleet);
    expect(snapshot.identity).toMatch(fresh);
    expect(await identityOf(fleet)).toBe(snapshot.identity);
    expect((await restore(fleet, await take(fleet, { empty: ["data"] }))).identity).toBe(snapshot.identity);
    const reset = await identityOf(fleet);
    expect((await restore(fleet, snapshot)).identity).toBe(reset);
    expect(await identityOf(fleet)).toBe(snapshot.identity);
    await restore(fleet, snapshot, { ...key, name: "fork" });
    const fork = (await rows(fleet)).find(({ name }) => name === "fork")?.identity;
    expect([reset, fork]).toEqual([expect.stringMatching(fresh), expect.stringMatching(fresh)]);
    expect(new Set([snapshot.identity, reset, fork]).size).toBe(3);
  },
);

test("files without a valid label are adopted once accepted, and a snapshot without identities keeps that identity", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const snapshot = await take(fleet);
  const { volumes } = fleet.primary;
  const entry = defined(volumes.snapshots.get(snapshot.key.id), "the snapshot");
  const { identities: _identities, ...record } = defined(entry.record, "the record");
  entry.record = record;
  // A clone by 0.4.0 carries the label of its source.
  memoryLabels.set(defined(volumes.files(deployment, "data"), "the files"), `${"a".repeat(16)} other/data`);
  expect(await rows(fleet)).toMatchObject([{ missing: "replaced" }]);
  await fleet.request((agent, options) => agent.deployments.forgetData(key, fleet.primary.name, options));
  const adopted = await identityOf(fleet);
  expect(adopted).toMatch(/^adopted-(?!a{16})/);
  await restore(fleet, snapshot);
  expect(await identityOf(fleet)).toBe(adopted);
});

test("a removal with an identity keeps other data, and the next start gets a new identity", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const [node, identity] = [fleet.primary, defined(await identityOf(fleet), "the identity")];
  await fleet.delete();
  const remove = (wanted: string) =>
    ask(fleet, (agent) => agent.volumes.remove({ ...key, identity: wanted }, "data", node.id));
  expect(await remove("0".repeat(16)).catch(String)).toContain("now has other data");
  await remove(identity);
  await fleet.apply(plainSpec());
  expect(await identityOf(fleet)).not.toBe(identity);
});

test.each<[string, DeploymentSpec]>([
  ["plain", plainSpec()],
  ["shared", sharedSpec],
])("a replica waits for its missing %s volume, and starts when the disk is back", async (_kind, spec) => {
  await using fleet = await OneVolume.start(spec);
  const identity = await identityOf(fleet);
  const { node, mount } = await loseDisk(fleet);
  expect(await rows(fleet)).toMatchObject([{ identity, missing: "absent" }]);
  expect(await take(fleet).catch(String)).toContain("is missing");
  expect(JSON.stringify(await ask(fleet, (agent) => agent.moves.begin(key, {})))).toContain("is missing");
  expect([fleet.replica, await node.volumes.list()]).toEqual([undefined, []]);
  mount();
  await runs(fleet);
  expect(fleet.files()).toEqual(["first"]);
});

test("a restore brings missing data back, and volume forget starts it empty", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const snapshot = await take(fleet);
  await loseDisk(fleet);
  await restore(fleet, snapshot);
  await runs(fleet);
  expect([fleet.files(), await identityOf(fleet)]).toEqual([["first"], snapshot.identity]);
  const { node } = await loseDisk(fleet);
  await fleet.request((agent, options) => agent.deployments.forgetData(key, node.name, options));
  await runs(fleet);
  expect(fleet.files()).toEqual([]);
  expect(await identityOf(fleet)).not.toBe(snapshot.identity);
});

test("volume rm of missing data lets the next deployment start empty", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const { node } = await loseDisk(fleet);
  await fleet.delete();
  await ask(fleet, (agent) => agent.volumes.remove(key, "data"), node);
  expect(await rows(fleet)).toEqual([]);
  await fleet.apply(plainSpec());
});

test("a replica waits while its volume has data of another identity, and adding copies does not start it empty", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const { mount } = await loseDisk(fleet);
  const other = new Map([["other", "x"]]);
  memoryLabels.set(other, `${"a".repeat(16)} ${deployment}/data`);
  mount(other);
  await fleet.shows("has other data than its node has recorded");
  await fleet.declare(replicatedSpec());
  await fleet.world.run(30_000);
  expect(fleet.replica).toBeUndefined();
});

test("a node without a record waits for the volumes of the replicas that were running", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const store = defined(fleet.primary.store, "the store");
  await fleet.world.settle(store.commit([{ kind: "delete", table: "node", key: "volumes" }]), 1_000);
  await reboot(fleet, ({ volumes }) => volumes.remove(deployment, "data"));
  await fleet.shows("the data of volume data is missing");
});

/** Stops the deployment, and upgrades its machine from a release without a record, with its disk unmounted. */
async function upgradeStopped(fleet: OneVolume, spec: DeploymentSpec) {
  await fleet.write("first");
  const node = fleet.primary;
  const stored = defined((await node.volumes.list())[0], "the volume");
  const files = defined(node.volumes.files(stored.owner.deployment, stored.volume), "the files");
  await fleet.declare({ ...spec, replicas: 0 });
  await fleet.world.run(20_000);
  const store = defined(node.store, "the store");
  await fleet.world.settle(store.commit([{ kind: "delete", table: "node", key: "volumes" }]), 1_000);
  await fleet.world.settle(migrate(store), 1_000);
  fleet.world.powerOff(node);
  await node.volumes.remove(stored.owner.deployment, stored.volume);
  await fleet.world.startAgent(node);
  // The protection outlasts the first start.
  fleet.world.killAgent(node);
  await fleet.world.startAgent(node);
  await fleet.world.run(20_000);
  await fleet.declare(spec);
  await fleet.shows("is missing; mount its disk");
  expect(fleet.replica).toBeUndefined();
  return { node, mount: () => node.volumes.put(stored, files, [], 0) };
}

const plainKinds = [
  ["own", plainSpec()],
  ["per-replica", plainSpec([{ ...data, perReplica: true }])],
  ["shared", sharedSpec],
] as const;

test.each(plainKinds)(
  "an upgraded node waits for the %s volume of a stopped replica",
  async (_kind, spec) => {
    await using fleet = await OneVolume.start(spec);
    const { node, mount } = await upgradeStopped(fleet, spec);
    mount();
    await runs(fleet);
    expect(
      [...(await node.volumes.list())].map(({ owner, volume }) => [
        ...(node.volumes.files(owner.deployment, volume)?.keys() ?? []),
      ]),
    ).toEqual([["first"]]);
  },
);

test.each(plainKinds)(
  "an upgraded node creates an abandoned %s volume, and a new one",
  async (_kind, spec) => {
    await using fleet = await OneVolume.start(spec);
    const { node } = await upgradeStopped(fleet, spec);
    await fleet.request((agent, options) => agent.deployments.forgetData(key, node.name, options));
    const place = { on: [`node=${node.name}`] };
    await fleet.apply({ ...spec, place });
    await fleet.apply({ ...plainSpec([{ ...data, volume: "other" }]), place });
    expect((await rows(fleet)).map(({ missing }) => missing)).toEqual([undefined, undefined]);
  },
);

test("data that was abandoned while its machine was down keeps no replica waiting there", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const node = await reboot(fleet, async ({ volumes, name }) => {
    await volumes.remove(deployment, "data");
    await fleet.world.run(40_000);
    await fleet.request((agent, options) => agent.deployments.delete(key, options));
    await fleet.request((agent, options) => agent.deployments.forgetData(key, name, options));
  });
  await fleet.world.run(20_000);
  await fleet.apply({ ...plainSpec(), place: { on: [`node=${node.name}`] } });
  expect(fleet.primary).toBe(node);
});

test("a missing cache and a file system without labels keep no replica waiting", async () => {
  await using fleet = await OneVolume.start(plainSpec([{ ...data, cache: true }]));
  expect(await identityOf(fleet)).toBeUndefined();
  await reboot(fleet, ({ volumes }) => {
    volumes.storesLabels = false;
    return volumes.remove(deployment, "data");
  });
  await runs(fleet);
  await fleet.apply(plainSpec());
  await fleet.write("first");
  await restore(fleet, await take(fleet));
  await runs(fleet);
  expect([fleet.files(), await identityOf(fleet)]).toEqual([["first"], undefined]);
});

test("a replicated volume whose images are both missing does not start empty", async () => {
  await using fleet = await OneVolume.start();
  await fleet.hasCurrent(2);
  const nodes = [fleet.primary, fleet.secondary];
  for (const node of nodes) fleet.world.powerOff(node);
  for (const node of nodes) {
    node.disks.copies.clear();
    await fleet.world.startAgent(node);
  }
  await fleet.shows("the copy is missing");
  await fleet.world.run(30_000);
  expect(fleet.replica).toBeUndefined();
});

test("a failed restore leaves a volume without a recorded identity missing", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const snapshot = await take(fleet);
  const store = defined(fleet.primary.store, "the store");
  await fleet.world.settle(store.commit([{ kind: "delete", table: "node", key: "volumes" }]), 1_000);
  await loseDisk(fleet);
  {
    using _full = spyOn(MemorySwaps.prototype, "stage").mockRejectedValue(new Error("the disk is full"));
    expect(await restore(fleet, snapshot).catch(String)).toContain("the disk is full");
  }
  await fleet.world.run(60_000);
  expect(fleet.replica?.promise).toBeUndefined();
  await restore(fleet, snapshot);
  await runs(fleet);
  expect(fleet.files()).toEqual(["first"]);
});

test("a volume whose label cannot be read does not hide its node's volumes", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  using _broken = spyOn(MemoryLabels.prototype, "read").mockRejectedValue(new Error("Input/output error"));
  expect(await rows(fleet)).toMatchObject([{ volume: "data" }]);
});

test("missing data can be restored onto a disk without labels", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const snapshot = await take(fleet);
  const { node } = await loseDisk(fleet);
  node.volumes.storesLabels = false;
  memoryLabels.delete(defined(node.volumes.snapshots.get(snapshot.key.id)?.volumes.get("data"), "the files"));
  await restore(fleet, snapshot);
  await runs(fleet);
  expect(fleet.files()).toEqual(["first"]);
});

test("a restore through a deployment's former own name keeps its shared volume usable", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  await fleet.apply(sharedSpec);
  await restore(fleet, await take(fleet));
  await fleet.apply(plainSpec());
  expect(fleet.files()).toEqual(["first"]);
  const identity = await identityOf(fleet);
  const snapshot = await take(fleet);
  await restore(fleet, snapshot);
  expect(await rows(fleet)).toMatchObject([{ identity }]);
  expect(snapshot.identity).toBe(identity);
});

test("a missing volume cannot become shared, which would start it empty", async () => {
  await using fleet = await OneVolume.start(plainSpec());
  const { mount } = await loseDisk(fleet);
  expect(await fleet.declare(sharedSpec).catch(String)).toContain("the data of volume data is missing");
  await fleet.delete();
  expect(await fleet.declare(sharedSpec).catch(String)).toContain("the data of volume data is missing");
  mount();
  await fleet.apply(sharedSpec);
  expect(fleet.files()).toEqual(["first"]);
});

test("volume forget starts a replica whose copies wait to import a missing shared volume", async () => {
  await using fleet = await OneVolume.start(sharedSpec);
  const { node } = await loseDisk(fleet);
  await fleet.declare(replicatedSpec());
  await fleet.world.run(20_000);
  expect(fleet.replica?.promise).toBeUndefined();
  await fleet.request((agent, options) => agent.deployments.forgetData(key, node.name, options));
  await runs(fleet);
});

test("an editor cannot abandon the missing shared volume of a workload with host access", async () => {
  const mounts = [{ ...data, shared: true } as const];
  const template = { ...singleContainer({ image: "web", mounts, privileged: true }), document: "{}" };
  await using fleet = await OneVolume.start({ ...sharedSpec, template });
  const reader = { ...plainSpec([{ ...data, shared: true, readOnly: true }]), name: "reader" };
  await fleet.declare(reader);
  const { node } = await loseDisk(fleet);
  const options = { requestId: "forget", isConfined: true } as const;
  const forgotten = ask(fleet, (agent) => agent.deployments.forgetData(reader, node.name, options));
  expect(await forgotten.then(JSON.stringify, String)).toContain("privileged");
  expect(await rows(fleet)).toMatchObject([{ missing: "absent" }]);
});
