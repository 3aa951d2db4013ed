import { describe, expect, spyOn, test as always } from "bun:test";
import { ClaimDeletion } from "../../src/kubernetes/claims/deletion.ts";
import { withBinding } from "../../src/kubernetes/claims/binding.ts";
import type { KubernetesObject } from "../../src/kubernetes/object.ts";
import { formatRecord } from "../../src/kubernetes/objects/records.ts";
import { translate } from "../../src/kubernetes/translate/translate.ts";
import { defined } from "../../src/model/assert.ts";
import {
  claim,
  object,
  specOf,
  workload,
  type Parts,
} from "../../src/kubernetes/translate/testing/objects.ts";
import { waitFor } from "../../test/wait-for.ts";
import type { SimulatedNode } from "../world/world.ts";
import { claimNames, client, muster, namespace, pod, send, startFleet } from "./claims-harness.ts";
import { world } from "./harness.ts";
import { isLong } from "../../test/rounds.ts";
import { undoRelease } from "../../src/applying/releases/undo.ts";
import { withoutDocument } from "../../src/model/deployment/template-document.ts";

const test = always.skipIf(!isLong);
const pvc = "PersistentVolumeClaim";
const replicated = claim("storageClassName: replicated");
const user = (name: string, parts: Parts = {}, claims = ["data"]) =>
  workload({
    name,
    pod: `volumes: [${claims.map((one) => `{name: ${one}, persistentVolumeClaim: {claimName: ${one}}}`).join()}]`,
    container: `image: web, volumeMounts: [${claims.map((one) => `{name: ${one}, mountPath: /${one}}`).join()}]`,
    ...parts,
  });
const set = (template: object, replicas: number, policy = "", container = "") =>
  user("db", {
    container: `image: web, volumeMounts: [{name: data, mountPath: /data}], ${container}`,
    kind: "StatefulSet",
    pod: "",
    spec: `replicas: ${replicas}, volumeClaimTemplates: [${JSON.stringify(template)}], persistentVolumeClaimRetentionPolicy: {${policy}}`,
  });
const files = async (...args: Parameters<typeof pod>) => (await pod(...args)).files;
const write = async (...args: Parameters<typeof pod>) => (await pod(...args)).write("rows");
const volumes = async () => (await client.allVolumes()).nodes.flatMap((node) => node.volumes);
const refusal = (request: Promise<void>) => request.then(() => "accepted", String);
const deletePod = async (replica: number) =>
  (await ClaimDeletion.open(client, namespace)).resetMember("db", replica);

async function powerOff(node: SimulatedNode): Promise<void> {
  world.powerOff(node);
  const untilMs = world.clock.now() + 30_000;
  await waitFor("the elections", () => world.clock.now() > untilMs);
}

describe.each([
  ["plain", claim()],
  ["replicated", replicated],
])("a %s claim", (_class, data) => {
  test("keeps its data for any workload until it is deleted and unused", async () => {
    await using _ = await startFleet();
    await send(user("old"), data);
    await write("old");
    await send("Deployment/old", user("new"), user("job", { kind: "Job" }));
    expect([await files("new"), await files("job")]).toEqual([["rows"], ["rows"]]);
    await muster("volume snapshot new");
    await send("Job/job", `${pvc}/data`);
    expect([await claimNames(), await files("new")]).toEqual([["data Terminating"], ["rows"]]);
    await send(user("new", { spec: "replicas: 0" }));
    expect([await claimNames(), await volumes()]).toEqual([[], []]);
    await send(data, user("new"));
    expect(await files("new")).toEqual([]);
  });

  test("keeps its data through muster delete -f and pruning", async () => {
    await using _ = await startFleet();
    const apply = "apply -f - --application shop --prune";
    await muster(apply, data, user("first"));
    await write("first");
    await muster("delete --yes -f - --wait", data, user("first"));
    await muster(apply, data, user("second"));
    expect(await files("second")).toEqual(["rows"]);
    await muster(apply, user("web", {}, []));
    expect((await client.deployments(namespace)).filter(({ status }) => status === "active")).toHaveLength(1);
    await send(data, user("third"));
    expect(await files("third")).toEqual(["rows"]);
  });

  test.each(["Deployment", "StatefulSet"])(
    "of a %s starts empty after a deletion that its machine missed",
    async (kind) => {
      await using _ = await startFleet();
      const objects = kind === "Deployment" ? [data, user("db")] : [set(data, 1)];
      await send(...objects);
      await write("db");
      const { node } = await pod("db");
      await powerOff(node);
      await send(`${kind}/db`, `${pvc}/data`, `${pvc}/data-db-0`);
      expect(await claimNames()).toEqual([]);
      await world.startAgent(node);
      await send(...objects);
      expect(await files("db")).toEqual([]);
    },
  );

  test("of a template outlives its pod and its StatefulSet, and loses its data when it is deleted", async () => {
    await using _ = await startFleet();
    await send(set(data, 3));
    for (const replica of [0, 1, 2]) await write("db", replica);
    await send(set(data, 1), `${pvc}/data-db-2`);
    expect(await claimNames()).toEqual(["data-db-0", "data-db-1"]);
    await send("StatefulSet/db", `${pvc}/data-db-0`);
    expect(await claimNames()).toEqual(["data-db-1"]);
    expect(await refusal(send(user("thief", {}, ["data-db-1"])))).toContain("apply it with replicas: 0");
    await send(set(data, 3));
    expect([await files("db", 0), await files("db", 1), await files("db", 2)]).toEqual([[], ["rows"], []]);
  });

  test.each(["up", "down"])("of one member is reset with its pod while its machine is %s", async (state) => {
    await using _ = await startFleet();
    await send(set(data, 4));
    for (const replica of [0, 1, 2, 3]) await write("db", replica);
    const others = () => Promise.all([0, 1, 2].map((replica) => pod("db", replica)));
    const [{ node, promise }, before] = [await pod("db", 3), await others()];
    await send(`${pvc}/data-db-3`);
    expect(await files("db", 3)).toEqual(["rows"]);
    if (state === "down") await powerOff(node);
    expect([await deletePod(0), await deletePod(3)]).toEqual([false, true]);
    expect(await files("db", 3)).toEqual([]);
    expect((await pod("db", 3)).promise).not.toBe(promise);
    if (state === "down") await world.startAgent(node);
    expect(await others()).toMatchObject(
      before.map((one) => ({ files: ["rows"], ...(state === "up" && { id: one.id }) })),
    );
    expect(await claimNames()).toContain("data-db-3");
  });

  test("of a template follows the retention policy, except at muster stop", async () => {
    await using _ = await startFleet();
    const policy = "whenScaled: Delete, whenDeleted: Delete";
    await send(set(data, 2, policy));
    for (const replica of [0, 1]) await write("db", replica);
    await muster("stop db --wait");
    await send(object("ConfigMap", "other", ""));
    await send(set(data, 2, policy));
    expect(await files("db", 1)).toEqual(["rows"]);
    await send(set(data, 1, policy), set(data, 2, policy));
    expect([await files("db", 0), await files("db", 1)]).toEqual([["rows"], []]);
    await send("StatefulSet/db");
    expect([await claimNames(), await volumes()]).toEqual([[], []]);
  });
});

/** Stores a workload as 0.3.0 did: the claim is its own replicated volume, and its record has no `translation`. */
async function declareAsOwner(owner: KubernetesObject): Promise<void> {
  const owners = [owner.metadata.name];
  const { workloads } = translate({
    objects: [withBinding(replicated, { owners }), owner],
    compatibility: { isStored: () => true },
  });
  const { spec } = defined(workloads[0], "the workload");
  await client.declare(
    { ...spec, template: { ...spec.template, document: formatRecord({ object: owner }) } },
    { createOnly: true },
  );
}

always("a replicated claim from 0.3.0 keeps its data, and another workload is refused", async () => {
  await using _ = await startFleet();
  await send(replicated);
  await declareAsOwner(user("db"));
  await write("db");
  const { id } = await pod("db");
  await send(replicated, user("db"));
  expect(await pod("db")).toMatchObject({ id });
  await send(user("db", { annotations: "restarted: now" }));
  expect(await files("db")).toEqual(["rows"]);
  expect(await refusal(send(user("new")))).toContain("belongs to the workload db");
  await send(user("db", {}, []));
  await pod("db");
  await send(user("db"));
  expect(await files("db")).toEqual(["rows"]);
  await muster("delete --yes -f - --wait", replicated, user("db"));
  expect(await refusal(muster("apply -f -", replicated, user("new")))).toContain(
    "belongs to the workload db",
  );
  const listing = spyOn(client, "allVolumes").mockResolvedValue({ nodes: [], unreachable: ["n2", "n3"] });
  expect(await refusal(send(replicated, user("db")))).toContain("may have its copies on n2, n3");
  listing.mockRestore();
  await muster("apply -f -", replicated, user("db"));
  expect(await files("db")).toEqual(["rows"]);
  await send("Deployment/db", `${pvc}/data`, replicated, user("db"));
  expect(await files("db")).toEqual([]);
});

test("a plain claim beside a replicated one keeps its data, and follows it at a failover", async () => {
  await using _ = await startFleet();
  await send(claim("", "logs"), user("db", {}, ["logs"]));
  await write("db", 0, "/logs");
  await send(replicated, user("db", {}, ["data", "logs"]));
  await write("db");
  await waitFor(
    "the second copies",
    async () => (await volumes()).filter(({ copy }) => copy?.isConsistent).length === 4,
  );
  await powerOff((await pod("db")).node);
  expect([await files("db"), await files("db", 0, "/logs")]).toEqual([["rows"], ["rows"]]);
});

test("a replicated claim grows within the storage quota, and cannot shrink", async () => {
  await using _ = await startFleet();
  const sized = (size: string) =>
    claim(`storageClassName: replicated, resources: {requests: {storage: ${size}}}`);
  await muster("namespace quota shop --storage 5Gi");
  await send(replicated, user("db"));
  await write("db");
  await send(sized("2Gi"));
  expect((await client.inspect({ namespace, name: "volume--data" })).spec.storageBytes).toBe(2 ** 31);
  expect(await refusal(send(sized("6Gi")))).toContain("quota");
  expect(await refusal(send(sized("1Gi")))).toContain("cannot shrink");
});

const prune = "apply -f - --application shop --prune";
test.each<[string, KubernetesObject, () => Promise<void>]>([
  ["muster delete", user("db"), () => muster("delete db --yes")],
  ["muster delete of a StatefulSet", set(claim(), 1), () => muster("delete db --yes")],
  ["muster delete --all", user("db"), () => muster("delete --all --yes")],
  ["muster delete -f", user("db"), () => muster("delete --yes -f -", user("db"))],
  ["pruning", user("db"), () => muster(prune, claim())],
  ["an update by muster apply", user("db"), () => muster(prune, claim(), user("db", {}, []))],
  ["an update by kubectl", user("db"), () => send(user("db", {}, []))],
])(
  "deleting a claim deletes its data, if the claim lost its workload through %s",
  async (_way, db, leave) => {
    await using _ = await startFleet();
    await muster(prune, claim(), db);
    await write("db");
    await leave();
    await send(`${pvc}/data`, `${pvc}/data-db-0`);
    expect([await claimNames(), await volumes()]).toEqual([[], []]);
  },
);

test("a class with Retain keeps the data of a deleted claim, and a new claim still starts empty", async () => {
  await using _ = await startFleet();
  const data = claim("storageClassName: kept");
  await send(object("StorageClass", "kept", "provisioner: any, reclaimPolicy: Retain"), data, user("db"));
  await write("db");
  await send("Deployment/db", `${pvc}/data`, data, user("db"));
  expect(await files("db")).toEqual([]);
  expect(await volumes()).toHaveLength(2);
});

test("a stopped replicated claim is mounted again for its next pod", async () => {
  await using _ = await startFleet();
  await send(replicated, user("db"));
  await write("db");
  for (const name of ["db", "volume:data"]) await muster(`stop ${name} --wait`);
  await send(user("db"));
  expect(await files("db")).toEqual(["rows"]);
});

test("a member keeps its other claim at a reset, and its enlarged claim enlarges the copies", async () => {
  await using _ = await startFleet();
  const spec = `volumeClaimTemplates: ${JSON.stringify([replicated, claim("storageClassName: replicated", "logs")])}`;
  await send(user("db", { kind: "StatefulSet", pod: "", spec }, ["data", "logs"]));
  for (const target of ["/data", "/logs"]) await write("db", 0, target);
  await send(
    `${pvc}/logs-db-0`,
    claim("storageClassName: replicated, resources: {requests: {storage: 2Gi}}", "logs-db-0"),
  );
  await deletePod(0);
  expect([await files("db"), await files("db", 0, "/logs")]).toEqual([["rows"], []]);
  expect((await client.inspect({ namespace, name: "db" })).spec.storageBytes).toBe(3 * 2 ** 30);
});

test("a Job mounts the replicated claim of a running member", async () => {
  await using _ = await startFleet();
  const job = (name: string) => user(name, { kind: "Job" }, ["data-db-1"]);
  await muster("apply -f -", set(replicated, 2), job("first"));
  await write("db", 1);
  await send(job("second"));
  for (const name of ["first", "second"]) expect(await files(name, 0, "/data-db-1")).toEqual(["rows"]);
  await send(set(replicated, 0));
  expect(await refusal(send(job("third")))).toContain("only while the pod db-1 runs");
});

test("a ReadWriteOncePod claim passes from a stopped workload to a Job, and back when that has ended", async () => {
  await using _ = await startFleet();
  const idle = (name: string) => user(name, { spec: "replicas: 0" });
  await send(claim("accessModes: [ReadWriteOncePod]"), idle("db"), user("job", { kind: "Job" }), idle("web"));
  await write("job");
  expect(await refusal(send(user("db")))).toContain("several pods");
  const { node, id } = await pod("job");
  node.machine.end(id, 0);
  await waitFor("the Job's end", async () => (await client.inspect({ namespace, name: "job" })).job?.last);
  await send(user("db"));
  expect(await files("db")).toEqual(["rows"]);
});

describe("data stays", () => {
  const kept = object("StorageClass", "kept", "provisioner: any, reclaimPolicy: Retain");
  const db = { namespace, name: "db" };

  test.each(["kubectl", "muster"])("if %s deletes a class with Retain before its claim", async (tool) => {
    await using _ = await startFleet();
    // With kubectl, the class gets its policy after the claim's last reconciliation.
    const first = tool === "muster" ? kept : { ...kept, reclaimPolicy: "Delete" };
    await send(first, claim("storageClassName: kept"), user("db"));
    await write("db");
    await (tool === "muster"
      ? muster("delete --yes -f -", kept)
      : send("StorageClass/kept", kept, "StorageClass/kept"));
    await send("Deployment/db", `${pvc}/data`);
    expect([await claimNames(), (await volumes()).length]).toEqual([[], 1]);
  });

  test.each([claim(), replicated])("if a deployment of another format mounts it (%#)", async (data) => {
    await using _ = await startFleet();
    await send(data, user("db"));
    await write("db");
    const { spec } = await client.inspect(db);
    const native = { ...spec, name: "native", template: withoutDocument(spec.template) };
    await client.declare(native, { createOnly: true });
    await send("Deployment/db", `${pvc}/data`);
    await muster("delete native --yes --wait");
    await send(object("ConfigMap", "other", ""));
    await client.declare(native, { createOnly: true });
    expect([await claimNames(), await files("native")]).toEqual([[], ["rows"]]);
  });

  always.each(["the API", ...(isLong ? ["never used", "muster delete", "pruning"] : [])])(
    "of a newer volume of the claim's name (%s)",
    async (way) => {
      await using _ = await startFleet();
      const apply = "apply -f - --application shop --prune";
      await (way === "never used" ? send(claim()) : muster(apply, claim(), user("db")));
      if (way !== "never used") {
        const { node } = await pod("db");
        if (way === "the API") await client.delete({ namespace, name: "db" });
        else await (way === "pruning" ? muster(apply, claim()) : muster("delete db --yes --wait"));
        await waitFor("the removal", () =>
          client.removeVolume({ namespace }, "data", { node: node.id }).then(
            () => true,
            () => false,
          ),
        );
      }
      const native = specOf(user("native"), claim());
      await client.declare(native, { createOnly: true });
      await write("native");
      await muster("delete native --yes --wait");
      await send(object("ConfigMap", "other", ""), `${pvc}/data`);
      await client.declare(native, { createOnly: true });
      expect([await claimNames(), await files("native")]).toEqual([[], ["rows"]]);
    },
  );

  test("of a newer volume with the name of a member's claim", async () => {
    await using _ = await startFleet();
    await send(set(claim(), 1));
    const [{ node }, { spec }] = [await pod("db"), await client.inspect(db)];
    await send(object("ConfigMap", "other", ""));
    await client.delete(db);
    await waitFor("the removal", () =>
      client.removeVolume(db, "data.0", { node: node.id }).then(
        () => true,
        () => false,
      ),
    );
    const native = { ...spec, template: withoutDocument(spec.template) };
    await client.declare(native, { createOnly: true });
    await write("db");
    await muster("delete db --yes --wait");
    await send(`${pvc}/data-db-0`);
    await client.declare(native, { createOnly: true });
    expect([await claimNames(), await files("db")]).toEqual([[], ["rows"]]);
  });

  always("under a retention policy, until the finalizers are removed", async () => {
    await using _ = await startFleet();
    const finalized = (one: KubernetesObject) => ({
      ...one,
      metadata: { ...one.metadata, finalizers: ["example.com/backup"] },
    });
    const policy = "whenScaled: Delete, whenDeleted: Delete";
    await send(finalized(set(finalized(claim()), 2, policy)));
    await pod("db", 1);
    expect(await refusal(send("StatefulSet/db"))).toContain("has a finalizer");
    await send(set(finalized(claim()), 1, policy), "StatefulSet/db");
    expect([await claimNames(), (await volumes()).length]).toEqual([
      ["data-db-0 Terminating", "data-db-1 Terminating"],
      2,
    ]);
    await send(claim("", "data-db-1"));
    expect([await claimNames(), (await volumes()).length]).toEqual([["data-db-0 Terminating"], 1]);
  });

  always.each(["before", "after"])("if other data takes the name %s the claim is deleted", async (time) => {
    await using _ = await startFleet();
    await send(claim(), user("db"));
    const [{ node }, { spec }] = [await pod("db"), await client.inspect(db)];
    await (time === "before"
      ? send("Deployment/db")
      : send(`${pvc}/data`).then(() => muster("delete db --yes --wait")));
    await waitFor("the removal", () =>
      client.removeVolume({ namespace }, "data", { node: node.id }).then(
        () => true,
        () => false,
      ),
    );
    const native = { ...spec, name: "native", template: withoutDocument(spec.template) };
    await client.declare(native, { createOnly: true });
    await write("native");
    await muster("delete native --yes --wait");
    await send(time === "before" ? `${pvc}/data` : object("ConfigMap", "other", ""));
    expect(await claimNames()).toEqual([]);
    await send(claim(), user("db"));
    await client.declare(native, { createOnly: true });
    expect([await files("db"), await files("native")]).toEqual([[], ["rows"]]);
  });

  test.each(["Deployment", "StatefulSet"])(
    "if a %s had abandoned it on a machine that has returned",
    async (kind) => {
      await using _ = await startFleet();
      await send(...(kind === "Deployment" ? [claim(), user("db")] : [set(claim(), 1)]));
      await write("db");
      const { node } = await pod("db");
      await powerOff(node);
      await client.forgetData(db, node.name);
      await write("db");
      await world.startAgent(node);
      await waitFor("both volumes", async () => (await volumes()).length === 2);
      await send(`${kind}/db`, `${pvc}/data`, `${pvc}/data-db-0`);
      const left = (await client.allVolumes()).nodes.filter((one) => one.volumes.length > 0);
      expect([await claimNames(), left.map(({ nodeName }) => nodeName)]).toEqual([[], [node.name]]);
    },
  );

  test("as a snapshot, if a member gets other data between the deletions of its claim and its pod", async () => {
    await using _ = await startFleet();
    await send(set(claim(), 2));
    await write("db", 1);
    await send(`${pvc}/data-db-0`);
    await muster("volume snapshot db/1 --name second");
    await muster("volume clone db/1@second db/0 --replace");
    expect(await files("db", 0)).toEqual(["rows"]);
    const count = async () => (await client.snapshots.list({ namespace })).snapshots.length;
    const before = await count();
    expect(await deletePod(0)).toBe(true);
    expect([await files("db", 0), await count()]).toEqual([[], before + 1]);
  });

  test("at the next pod deletion, if the writer died at the end of a reset", async () => {
    await using _ = await startFleet();
    await send(set(claim(), 1));
    await write("db");
    await send(`${pvc}/data-db-0`);
    spyOn(client.snapshots, "remove").mockRejectedValueOnce(new Error("killed"));
    expect(await deletePod(0).catch(String)).toContain("killed");
    await (await pod("db")).write("new");
    expect([await deletePod(0), await files("db")]).toEqual([false, ["new"]]);
  });

  test.each([false, true])("of an earlier volume, unless its claim was used (%p)", async (isUsed) => {
    await using _ = await startFleet();
    await send(claim(), user("db"));
    await write("db");
    await muster("delete --yes -f - --wait", claim(), user("db"));
    await send(claim(), ...(isUsed ? [user("db"), "Deployment/db"] : []), `${pvc}/data`);
    expect([await claimNames(), (await volumes()).length]).toEqual([[], isUsed ? 0 : 1]);
  });

  test("at whenDeleted, if only an earlier StatefulSet had a pod for it", async () => {
    await using _ = await startFleet();
    await send(set(claim(), 3));
    await write("db", 2);
    const later = [2, 1].map((replicas) => set(claim(), replicas, "whenDeleted: Delete"));
    await send("StatefulSet/db", ...later, "StatefulSet/db");
    expect(await claimNames()).toEqual(["data-db-2"]);
  });

  test("if a StatefulSet with whenScaled only waits for a Secret", async () => {
    await using _ = await startFleet();
    await send(set(claim(), 1));
    await write("db");
    const waiting = set(claim(), 1, "whenScaled: Delete", "envFrom: [{secretRef: {name: login}}]");
    await send("StatefulSet/db", waiting);
    await send(waiting);
    await send(object("Secret", "login", ""));
    expect(await files("db")).toEqual(["rows"]);
  });

  test("if a scale-down is taken back before its claims are deleted", async () => {
    await using _ = await startFleet();
    await send(set(claim(), 2, "whenScaled: Delete"));
    await write("db", 1);
    const finish = spyOn(ClaimDeletion.prototype, "finish").mockResolvedValue([]);
    await send(set(claim(), 1, "whenScaled: Delete"));
    finish.mockRestore();
    await client.scale(db, 2);
    await pod("db", 1);
    expect(await deletePod(1)).toBe(false);
    await send(object("ConfigMap", "other", ""));
    expect([await claimNames(), await files("db", 1)]).toEqual([["data-db-0", "data-db-1"], ["rows"]]);
  });

  test("if whenDeleted is set in a later StatefulSet with another template", async () => {
    await using _ = await startFleet();
    const spec = `volumeClaimTemplates: ${JSON.stringify([claim("", "old")])}`;
    await send(user("db", { kind: "StatefulSet", pod: "", spec }, ["old"]));
    await send("StatefulSet/db", set(claim(), 1, "whenDeleted: Delete"), "StatefulSet/db");
    expect(await claimNames()).toEqual(["old-db-0"]);
  });

  test.each([claim(), replicated])(
    "through the undo of a release that pruned its claim (%#)",
    async (data) => {
      await using _ = await startFleet();
      const apply = "apply -f - --application shop --prune";
      await muster(apply, data, user("db"));
      await write("db");
      await muster(apply, user("db", {}, []));
      await pod("db");
      expect((await undoRelease(client, { namespace, application: "shop" }, { to: 1 })).refusals).toEqual([]);
      expect(await files("db")).toEqual(["rows"]);
    },
  );

  test("while a pod of an earlier version mounts its replicated claim", async () => {
    await using _ = await startFleet();
    await send(replicated, user("db"));
    await write("db");
    await send(user("db", { spec: "paused: true" }, []), `${pvc}/data`);
    expect(await claimNames()).toEqual(["data Terminating"]);
    expect((await client.inspect({ namespace, name: "volume--data" })).status).toBe("active");
    await send(user("db", {}, []));
    await pod("db");
    await send(object("ConfigMap", "other", ""));
    expect([await claimNames(), await volumes()]).toEqual([[], []]);
  });
});
