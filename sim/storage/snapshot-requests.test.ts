/** The checks before and during an operation on snapshots: names, access, disk space, and other work on the volume. */
import { afterEach, expect, test } from "bun:test";
import { sentBytesPerMs } from "../../src/adapters/volumes/memory-copier.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { outcomeOf } from "../../src/model/problems/problem.ts";
import { isFinished, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { data, key, OneVolume, plainSpec } from "./one-volume.ts";

let fleet: OneVolume;
afterEach(() => fleet[Symbol.asyncDispose]());

const editor = { isConfined: true, by: "editor" } as const;
const agent = () => defined(fleet.world.live[0]?.agent, "an agent");
const api = () => agent().snapshots;
const withApi = (spec: DeploymentSpec): DeploymentSpec => ({
  ...spec,
  template: { ...spec.template, api: "self" },
});
const take = (name?: string) => api().take({ of: key, ...(name && { name }) }, {});
const restore = (snapshot: SnapshotOperation, requester = {}) =>
  api().restore({ snapshot, into: key, replace: true }, requester);
const names = async () => (await settled(api().list({}))).snapshots.map(({ name }) => name);

async function settled<T>(call: Promise<T>): Promise<T> {
  return defined(await fleet.world.settle(call, 60_000), "a response");
}

async function refusal(call: Promise<unknown>): Promise<string> {
  const outcome = await settled(outcomeOf(call));
  return outcome.ok ? "accepted" : `${outcome.error.code}: ${outcome.error.message}`;
}

async function ended(begun: SnapshotOperation): Promise<SnapshotOperation> {
  await fleet.until("the end", async () => isFinished(await settled(api().operation(begun))));
  return settled(api().operation(begun));
}

async function done(call: Promise<SnapshotOperation>): Promise<SnapshotOperation> {
  const operation = await ended(await settled(call));
  expect(operation.problem).toBeUndefined();
  return operation;
}

/** Adds a file whose copy takes `copyMs`. */
function enlarge(copyMs: number): void {
  fleet.primary.volumes
    .files(deploymentIdOf(key.namespace, key.name), "data")
    ?.set("large", "x".repeat(copyMs * sentBytesPerMs));
}

async function move(): Promise<void> {
  const { promise } = defined(fleet.replica, "the replica");
  await fleet.request((one) => one.moves.begin(key, {}));
  await fleet.replaced(promise);
  await fleet.world.run(10_000);
}

test("names are unique across nodes, and a restore fetches the snapshot from the former node", async () => {
  fleet = await OneVolume.start(plainSpec());
  const snapshot = await done(take("one"));
  await fleet.write("second");
  await move();
  expect(await refusal(take("one"))).toBe("already-exists: the snapshot default/db@one already exists");
  const restored = await done(restore(snapshot));
  expect(restored.node).not.toBe(snapshot.node);
  await fleet.until("the replica", () => fleet.replica !== undefined);
  expect(fleet.files()).toEqual(["first"]);
  for (let count = 0; count < 3; count++) await done(take());
  expect(new Set(await names()).size).toBe(5);
});

test("the loss of the snapshot's node fails the restore, and leaves the replica running", async () => {
  fleet = await OneVolume.start(plainSpec());
  const [former, snapshot] = [fleet.primary, await done(take())];
  await move();
  await fleet.write("second");
  fleet.world.powerOff(former);
  expect(await refusal(restore(snapshot))).toStartWith(
    `unreachable: node ${snapshot.nodeName} does not respond`,
  );
  expect((await settled(api().list({}))).unreachable).toEqual([snapshot.nodeName]);
  expect(fleet.files()).toEqual(["first", "second"]);
});

test("a snapshot neither starts nor continues in the disk's reserve", async () => {
  fleet = await OneVolume.start(plainSpec());
  const { volumes } = fleet.primary;
  enlarge(2_000);
  const begun = await settled(take());
  volumes.capacityBytes = -1;
  expect((await ended(begun)).problem?.message).toContain("need the remaining disk space");
  volumes.capacityBytes = 1_000;
  expect(await refusal(take())).toContain("beyond its reserve for live volumes");
  expect(volumes.snapshots.size).toBe(0);
});

test("a volume takes part in one snapshot, restore or move at a time", async () => {
  fleet = await OneVolume.start(plainSpec());
  enlarge(3_000);
  const begun = await settled(take());
  const message = "the snapshot of default/db is in progress";
  expect(await refusal(take())).toBe(`conflict: ${message}`);
  expect(await settled(agent().moves.begin(key, {}))).toMatchObject({ error: { message } });
  const restoring = await settled(restore(await ended(begun)));
  await fleet.world.run(500);
  expect(await refusal(api().remove(begun, {}))).toContain("is using the snapshot");
  await ended(restoring);
  await fleet.world.run(10_000);
  await fleet.request((one) => one.moves.begin(key, {}));
  expect(await refusal(restore(begun))).toStartWith("conflict: volume data is moving");
});

test("an editor copies nothing into or out of an operator-only deployment, even after its deletion", async () => {
  fleet = await OneVolume.start(plainSpec());
  const open = await done(api().take({ of: key }, editor));
  await fleet.apply(withApi(plainSpec()));
  const closed = await done(take());
  expect(await refusal(api().take({ of: key }, editor))).toStartWith("forbidden");
  expect(await refusal(restore(open, editor))).toStartWith("forbidden");
  const replaced = await done(restore(open));
  await fleet.delete();
  expect(await refusal(restore(open, editor))).toStartWith("forbidden");
  for (const snapshot of [closed, replaced]) {
    expect(await refusal(api().restore({ snapshot, into: { ...key, name: "other" } }, editor))).toStartWith(
      "forbidden",
    );
    expect(await refusal(api().remove(snapshot, editor))).toStartWith("forbidden");
  }
  expect(await refusal(api().remove({ ...open, namespace: "blog" }, editor))).toStartWith("not-found");
  expect(await refusal(api().remove(open, editor))).toBe("accepted");
});

test("an editor's restore fails if the target becomes operator-only during the copy", async () => {
  fleet = await OneVolume.start(plainSpec());
  enlarge(3_000);
  const snapshot = await done(take());
  await fleet.write("second");
  const begun = await settled(restore(snapshot, editor));
  await fleet.apply(withApi(plainSpec()));
  expect((await ended(begun)).problem?.code).toBe("forbidden");
  expect(fleet.files()).toContain("second");
});

test("a restore names the volumes that the snapshot lacks, and leaves them alone", async () => {
  const old = { ...data, volume: "old", target: "/old" };
  fleet = await OneVolume.declared(plainSpec([old]));
  await fleet.world.run(2_000);
  const snapshot = await done(take());
  await fleet.apply(plainSpec([old, data]));
  await fleet.write("kept");
  expect((await done(restore(snapshot))).notes).toEqual([
    "the snapshot does not contain the volume data, which is not restored",
  ]);
  await fleet.until("the replica", () => fleet.replica !== undefined);
  expect(fleet.files()).toEqual(["kept"]);
});

test("a request must name data that has snapshots, and one replica if their data is separate", async () => {
  fleet = await OneVolume.declared({ ...plainSpec([{ ...data, perReplica: true }]), replicas: 2 });
  const remote = { type: "nfs", device: "nas:/data" } as const;
  await fleet.declare({ ...plainSpec([{ ...data, remote }]), name: "nfs", replicas: 0 });
  await fleet.world.run(3_000);
  const refused = (of: object) => refusal(api().take({ of: { namespace: key.namespace, ...of } }, {}));
  expect(await refused(key)).toBe("invalid-request: the replicas of default/db have separate data");
  expect(await refused({ ...key, replica: 2 })).toBe("not-found: default/db has no replica 2");
  expect(await refused({ name: "absent" })).toStartWith("not-found");
  expect(await refused({ volume: "absent" })).toStartWith("not-found");
  expect(await refused({ name: "nfs" })).toMatch(/^unsupported: .* the network volume data /);
  expect((await done(api().take({ of: { ...key, replica: 1 } }, {}))).of.replica).toBe(1);
});

test("a clone cannot create the volumes that the holder of a shared volume would import", async () => {
  fleet = await OneVolume.start(plainSpec());
  const request = { snapshot: await done(take()), into: { ...key, name: "volume--data" } };
  expect(await refusal(api().restore(request, editor))).toStartWith("not-found: there is no deployment");
});

test("a draft whose removal has failed is removed without a restart", async () => {
  fleet = await OneVolume.start(plainSpec());
  const { snapshots } = fleet.primary.volumes;
  snapshots.set("a".repeat(16), { volumes: new Map() });
  await fleet.world.run(61_000);
  expect(snapshots.size).toBe(0);
});
