/** Plain volumes without room for a second copy: uploads of their live files, and restores in place. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { jobDefaults, restartOfJob } from "../../src/model/jobs/job.ts";
import { problemsOf } from "../../src/model/problems/diagnosis.ts";
import { outcomeOf } from "../../src/model/problems/problem.ts";
import { snapshotMount } from "../../src/model/storage/snapshot-mount.ts";
import { isFinished, type ImportRequest, type SnapshotOperation } from "../../src/model/storage/snapshot.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import type { SimulatedNode } from "../world/world.ts";
import { data, key, OneVolume, plainSpec, replicatedSpec } from "./one-volume.ts";
import { plain, users } from "./shared-copies-harness.ts";

let fleet: OneVolume;
afterEach(() => fleet[Symbol.asyncDispose]());

const agent = () => defined(fleet.world.live[0]?.agent, "an agent");
const api = () => agent().snapshots;
const waiting = "a restore in place has not finished";
const request: ImportRequest = {
  of: key,
  name: "download",
  atMs: 1,
  volumes: ["data"],
  bytes: 1,
  identities: { data: "0123456789abcdef" },
};
const upload = (requester = {}) => api().take({ of: key, live: true }, requester);

async function settled<T>(call: Promise<T>): Promise<T> {
  return defined(await fleet.world.settle(call, 60_000), "a response");
}

async function refusal(call: Promise<unknown>): Promise<string> {
  const outcome = await settled(outcomeOf(call));
  return outcome.ok ? "accepted" : `${outcome.error.message}; ${outcome.error.next}`;
}

/** Returns the operation when it is in this stage, or has finished. */
async function reach(call: Promise<SnapshotOperation>, stage = "done"): Promise<SnapshotOperation> {
  let last = await settled(call);
  await fleet.until(stage, async () => {
    last = await settled(api().operation(last));
    return last.stage === stage || isFinished(last);
  });
  return last;
}

const discard = () => reach(api().beginImport({ ...request, inPlace: "discard" }, {}), "importing");

async function restoreInPlace(node: SimulatedNode): Promise<SnapshotOperation> {
  const snapshot = await discard();
  node.volumes.snapshots.get(snapshot.id)?.volumes.set("data", new Map([["restored", "x"]]));
  await reach(api().finishImport(snapshot));
  return reach(api().restore({ snapshot, into: key, replace: true, consume: true }, {}));
}

async function identities(): Promise<Record<string, string | undefined>> {
  const volumes = await settled(defined(fleet.primary.agent, "an agent").volumes.list());
  return Object.fromEntries(
    volumes.map(({ volume, identity }) => [volume, defined(identity, "an identity")]),
  );
}

function jobSpec(mounts = [data]): DeploymentSpec {
  const job = { ...jobDefaults, tries: 1 };
  const template = singleContainer({ image: "web", mounts }, { restart: restartOfJob(job) });
  return { ...key, name: "job", replicas: 1, job, template };
}

test("an upload needs no room, shows a job the live files read-only, and keeps the volume in place", async () => {
  fleet = await OneVolume.start(plainSpec());
  const { primary } = fleet;
  const snapshot = await reach(api().take({ of: key }, {}));
  primary.volumes.capacityBytes = -1;
  expect(await settled(outcomeOf(api().take({ of: key }, {})))).toMatchObject({
    error: { lacksRoom: true, next: expect.stringContaining("live-upload=true") },
  });
  expect(await refusal(upload({ isConfined: true }))).toContain("only an operator");
  const begun = await reach(upload(), "uploading");
  expect(begun).toMatchObject({ stage: "uploading", volumes: ["data"], identities: await identities() });
  const reader = (readOnly: boolean): DeploymentSpec => ({
    ...jobSpec([snapshotMount(begun.id, "/in/data", readOnly)]),
    name: readOnly ? "reader" : "writer",
    place: { on: [`node=${primary.name}`] },
  });
  await fleet.declare(reader(false));
  await fleet.shows("set readOnly", reader(false));
  await fleet.declare(reader(true));
  await fleet.until("the reader", () => fleet.world.running().length === 2);
  expect(primary.machine.all().flatMap(({ spec }) => spec.mounts ?? [])).toContainEqual(
    expect.objectContaining({ source: `/volumes/${deploymentIdOf("default", "db")}/data`, readOnly: true }),
  );
  expect(await refusal(api().restore({ snapshot, into: key, replace: true }, {}))).toContain("in progress");
  expect(JSON.stringify(await settled(agent().moves.begin(key, {})))).toContain("in progress");
});

test("with reflinks, a snapshot starts without room for a full copy", async () => {
  fleet = await OneVolume.start(plainSpec());
  Object.assign(fleet.primary.volumes, { capacityBytes: 0, hasReflinks: true });
  expect(await settled(api().take({ of: key }, {}))).toMatchObject({ method: "reflinks" });
});

test("a replicated volume is neither uploaded live nor restored in place", async () => {
  fleet = await OneVolume.start();
  expect(await refusal(upload())).toContain("only plain volumes");
  expect(await refusal(api().beginImport({ ...request, inPlace: "discard" }, {}))).toContain("only plain");
});

test("a check, and a backup that does not fit the disk, leave the data and its users alone", async () => {
  fleet = await OneVolume.start(plainSpec());
  const { replica } = fleet;
  const checked = await reach(api().beginImport({ ...request, inPlace: "check" }, {}), "importing");
  expect(checked).toMatchObject({ stage: "importing", volumes: ["data"] });
  const tooLarge = await reach(api().beginImport({ ...request, bytes: 2 ** 41, inPlace: "discard" }, {}));
  expect(tooLarge.problem?.message).toContain("nothing was changed");
  expect([fleet.replica?.promise, fleet.files()]).toEqual([replica?.promise, ["first"]]);
});

test.each([
  { kind: "own", specs: [plainSpec()] },
  { kind: "shared", specs: users(plain) },
])("a restore in place of an $kind volume may use the reserve, and keeps no snapshot", async ({ specs }) => {
  fleet = await OneVolume.empty();
  for (const spec of specs) await fleet.declare(spec);
  const count = specs.reduce((sum, { replicas }) => sum + replicas, 0);
  await fleet.until("the users", () => fleet.world.running().length === count);
  await fleet.write("first");
  await fleet.world.run(2_000);
  const { primary } = fleet;
  primary.volumes.capacityBytes = 1;
  const done = await restoreInPlace(primary);
  expect([done.problem, done.name]).toEqual([undefined, undefined]);
  await fleet.until("the users", () => fleet.world.running().length === count);
  expect([fleet.files(), primary.volumes.snapshots.size]).toEqual([["restored"], 0]);
});

test("after an interrupted restore in place, nothing runs on the volume or copies it until a repetition", async () => {
  const spec = plainSpec([plain]);
  fleet = await OneVolume.start(spec);
  const { primary, world } = fleet;
  await reach(api().cancel(await discard(), {}));
  const staysStopped = async (): Promise<void> => {
    await world.run(15_000);
    await fleet.shows(waiting);
    expect(world.running()).toEqual([]);
  };
  await staysStopped();
  const problems = problemsOf(defined(await fleet.view(), "the view"), { nowMs: world.clock.now() });
  expect(JSON.stringify(problems)).toContain("--in-place");
  world.powerOff(primary);
  await world.startAgent(primary);
  await staysStopped();
  await fleet.declare({ ...spec, template: { ...spec.template, labels: { build: "new" } } });
  await fleet.declare(jobSpec([plain]));
  await staysStopped();
  expect(await refusal(api().take({ of: key }, {}))).toContain(waiting);
  expect(await refusal(upload())).toContain(waiting);
  await fleet.request((one, options) => one.deployments.delete(jobSpec(), options));
  await world.run(3_000);
  expect((await restoreInPlace(primary)).problem).toBeUndefined();
  await fleet.replaced(undefined);
  expect([fleet.files(), await identities()]).toEqual([["restored"], { ...request.identities }]);
});

test("a snapshot is restored over the open import of a killed command", async () => {
  fleet = await OneVolume.start(plainSpec());
  const snapshot = await reach(api().take({ of: key }, {}));
  await discard();
  expect((await reach(api().restore({ snapshot, into: key, replace: true }, {}))).problem).toBeUndefined();
  await fleet.replaced(undefined);
  expect(fleet.files()).toEqual(["first"]);
});

test("removing the volume ends the wait for an unfinished restore in place", async () => {
  fleet = await OneVolume.start(plainSpec());
  const { volumes } = defined(fleet.primary.agent, "an agent");
  await discard();
  await fleet.declare({ ...plainSpec(), replicas: 0 });
  await fleet.world.run(3_000);
  expect(await refusal(volumes.remove(key, "data", undefined, true))).toBe("accepted");
  await fleet.apply(plainSpec());
  expect(fleet.files()).toEqual([]);
});

test("adding copies does not import a volume whose restore in place is unfinished", async () => {
  fleet = await OneVolume.start(plainSpec());
  await reach(api().cancel(await discard(), {}));
  await fleet.declare(replicatedSpec());
  await fleet.world.run(20_000);
  expect([fleet.replica, fleet.world.nodes.flatMap(({ disks }) => [...disks.copies])]).toEqual([
    undefined,
    [],
  ]);
});
