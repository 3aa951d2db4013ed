import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { keyOf, type KubernetesObject } from "../object.ts";
import { openObjectStore } from "../objects/object-store.ts";
import { reconcile } from "../objects/reconcile.ts";
import { claim, object, workload, type Parts } from "../translate/testing/objects.ts";
import { matchingVolume } from "./persistent-volumes.ts";
import { holderSpec } from "../../model/storage/volume-holder.ts";
import { withoutPlaceholders } from "../../model/deployment/listed-deployment.ts";
import { singleContainer } from "../../model/deployment/template.ts";

let node: MemoryNode;
let client: MusterClient;
let editor: User;
beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
  editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
});
afterEach(async () => {
  await editor.close();
  await node.close();
});

const onHost = "hostPath: {path: /srv/photos, type: DirectoryOrCreate}";
const volume = (spec = onHost, name = "photos", size = "1Gi") =>
  object(
    "PersistentVolume",
    name,
    `metadata: {name: ${name}, labels: {disk: ${name}}}, spec: {capacity: {storage: ${size}}, accessModes: [ReadWriteOnce], storageClassName: manual, ${spec}}`,
  );
const byClass = claim("storageClassName: manual");
const byName = claim("storageClassName: manual, volumeName: photos");
const web = (parts: Parts = {}) =>
  workload({
    pod: "volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]",
    container: "image: web, volumeMounts: [{name: data, mountPath: /data}]",
    ...parts,
  });
const set = (template: object, replicas = 1) =>
  web({
    kind: "StatefulSet",
    pod: "",
    spec: `replicas: ${replicas}, volumeClaimTemplates: [${JSON.stringify(template)}]`,
  });
const spec = async () => (await client.inspect({ namespace: "shop", name: "web" })).spec;
const mount = async () => (await spec()).template.containers[0]?.mounts[0];

async function send(as: MusterClient, ...objects: readonly KubernetesObject[]): Promise<void> {
  const store = openObjectStore(as, console.error);
  try {
    for (const one of objects) await store.write(keyOf(one), () => ({ object: one }));
  } finally {
    await store.close();
  }
}

test("a claim matches the volume that is reserved for it, or else the smallest that fits", () => {
  const volumes = [
    volume(onHost, "big", "9Gi"),
    volume(onHost, "tiny", "1Mi"),
    volume(),
    volume(`${onHost}, claimRef: {namespace: shop, name: own}`, "kept"),
  ];
  const claims = [
    byClass,
    claim("storageClassName: manual, selector: {matchLabels: {disk: big}}"),
    claim("", "own"),
    claim(),
    claim("storageClassName: manual, accessModes: [ReadWriteMany]"),
  ];
  expect(claims.map((one) => matchingVolume(one, volumes)?.metadata.name)).toEqual([
    "photos",
    "big",
    "kept",
    undefined,
    undefined,
  ]);
});

test("a workload gets the path and the nodes of its volume, which no other namespace can claim", async () => {
  const affinity =
    "nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: slow, operator: DoesNotExist}]}]}}";
  await send(client, byName, volume(`${onHost}, ${affinity}`), web());
  await reconcile(editor.client, "shop");
  expect([await mount(), (await spec()).place]).toMatchObject([{ source: "/srv/photos" }, { on: ["!slow"] }]);
  const elsewhere = [byName, web()].map((one) => ({
    ...one,
    metadata: { ...one.metadata, namespace: "blog" },
  }));
  await expect(send(client, ...elsewhere)).rejects.toThrow("no free PersistentVolume");
});

test("a claim template binds a volume for one replica only, and an NFS volume is refused", async () => {
  await expect(send(client, volume("nfs: {server: files, path: /a}"), set(byClass))).rejects.toThrow(
    "only hostPath and local",
  );
  await send(client, volume(), set(byClass));
  expect(await mount()).toMatchObject({ source: "/srv/photos" });
  await expect(send(client, set(byClass, 2))).rejects.toThrow("only with one replica");
});

test.each([
  ["manual", "claim"],
  ["''", "workload"],
  ["disks", "claim"],
  ["custom", "claim"],
  ["custom", "workload"],
])("a volume of the class %s that comes last is bound by a second apply (%s first)", async (name, first) => {
  const data = claim(`storageClassName: ${name}`);
  const disk = object(
    "PersistentVolume",
    "disk",
    `spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], storageClassName: ${name}, ${onHost}}`,
  );
  await send(client, object("StorageClass", "disks", "provisioner: kubernetes.io/no-provisioner"));
  const objects = first === "claim" ? [data, web(), disk] : [web(), data, disk];
  const [store, errors] = [openObjectStore(client, console.error), new Array<string>()];
  for (const one of [...objects, ...objects])
    await store
      .write(keyOf(one), () => ({ object: one }))
      .catch((error: unknown) => errors.push(String(error)));
  await store.close();
  expect(errors).toEqual([expect.stringContaining("no free PersistentVolume")]);
  expect(await mount()).toMatchObject({ source: "/srv/photos" });
});

test.each(["standard", "local-path", "gp3"])(
  "a claim of the default class %s gets a volume",
  async (name) => {
    await send(client, claim(`storageClassName: ${name}`), web());
    expect(await mount()).toMatchObject({ volume: "data" });
  },
);

test("a claim of an unknown class needs its StorageClass only for its first volume", async () => {
  const [data, fast] = [claim("storageClassName: fast"), object("StorageClass", "fast", "provisioner: any")];
  await expect(send(client, data, web())).rejects.toThrow("apply a StorageClass fast");
  await send(client, fast, data, web());
  await waitFor("the volume", async () =>
    (await client.allVolumes()).nodes.some(({ volumes }) => volumes.length > 0),
  );
  const store = openObjectStore(client, console.error);
  await store.delete(keyOf(fast));
  await store.close();
  await send(client, data, web());
  await client.delete(await spec());
  await send(client, data, web());
  expect(await mount()).toMatchObject({ volume: "data" });
});

test("a claim that has data keeps it when a matching volume appears", async () => {
  await send(client, object("StorageClass", "manual", "provisioner: any"), byClass, web());
  await waitFor("the volume", async () =>
    (await client.allVolumes()).nodes.some(({ volumes }) => volumes.length > 0),
  );
  const store = openObjectStore(client, console.error);
  const { diagnostics } = await store.write(keyOf(volume()), () => ({ object: volume() }));
  await store.close();
  expect(diagnostics[0]?.message).toContain("came first and has a volume of its own");
  await client.delete(await spec());
  await send(client, volume(), byClass, web());
  expect(await mount()).toMatchObject({ volume: "data" });
});

test("a StatefulSet is refused if a claim of another class has the name of its pod's claim", async () => {
  await expect(
    send(client, claim("storageClassName: replicated", "data-web-0"), set(claim())),
  ).rejects.toThrow("cannot pass between statefulset/web and other workloads");
});

test("an editor's workload gets no volume, whether it comes before or after the claim", async () => {
  await send(editor.client, web());
  await expect(send(client, volume(), byName)).rejects.toThrow("would gain host access");
  await expect(send(editor.client, byName)).rejects.toThrow("an operator must create");
  await client.delete(await spec());
  await send(client, byName);
  await expect(send(editor.client, web())).rejects.toMatchObject({ problem: { code: "forbidden" } });
});

test("an editor cannot delete a claim of an operator-only workload", async () => {
  await send(
    client,
    volume(),
    set(byClass),
    claim(),
    web({
      name: "admin",
      container:
        "image: web, securityContext: {privileged: true}, volumeMounts: [{name: data, mountPath: /data}]",
    }),
  );
  const store = openObjectStore(editor.client, console.error);
  for (const name of ["data", "data-web-0"])
    await expect(store.delete(keyOf(claim("", name)))).rejects.toMatchObject({
      problem: { code: "forbidden" },
    });
  await store.close();
});

test("an editor can neither overwrite, remove nor convert the volume of a stopped operator-only workload", async () => {
  const container =
    "image: web, securityContext: {privileged: true}, volumeMounts: [{name: data, mountPath: /data}]";
  await send(client, claim(), web({ name: "admin", container, spec: "replicas: 0" }));
  for (const request of [
    () => send(editor.client, web()),
    () => editor.client.removeVolume({ namespace: "shop" }, "data"),
    () => editor.client.declare(holderSpec("data", { namespace: "shop" }), { createOnly: true }),
  ])
    await expect(request()).rejects.toThrow(
      /only an operator can change that volume|the volume data is mounted by shop\/admin/,
    );
  await send(
    editor.client,
    web({ container: "image: web, volumeMounts: [{name: data, mountPath: /data, readOnly: true}]" }),
  );
});

test("an editor cannot remove a shared volume or add a writer while a possible user does not respond", async () => {
  const container =
    "image: web, securityContext: {privileged: true}, volumeMounts: [{name: data, mountPath: /data}]";
  await send(client, claim(), web({ name: "admin", container, spec: "replicas: 0" }));
  const admin = await client.inspect({ namespace: "shop", name: "admin" });
  const silent = withoutPlaceholders({ ...admin, freshness: { ...admin.freshness, source: "charter" } });
  using _list = spyOn(node.agent.deployments, "list").mockResolvedValue([silent]);
  const mounts = [
    { kind: "volume", volume: "data", target: "/data", readOnly: false, shared: true },
  ] as const;
  const writer = {
    namespace: "shop",
    name: "web",
    replicas: 1,
    template: singleContainer({ image: "web", mounts }),
  };
  for (const request of [
    () => editor.client.declare(writer, { createOnly: true }),
    () => editor.client.removeVolume({ namespace: "shop" }, "data"),
  ])
    await expect(request()).rejects.toThrow("it is not known whether the volume data requires an operator");
});

test("an operator's workload may precede its local volume and its claim", async () => {
  await send(client, web(), volume("local: {path: /srv/photos}"), byClass);
  expect([await mount(), await spec()]).toMatchObject([{ source: "/srv/photos" }, { replicas: 1 }]);
});

test("a workload that an editor changes while it waits for its claim gets no volume", async () => {
  const store = openObjectStore(client, console.error);
  const write = (one: KubernetesObject) => store.write(keyOf(one), () => ({ object: one }));
  for (const one of [web(), volume()]) await write(one);
  await send(editor.client, web({ annotations: "by: ann" }));
  await expect(write(byClass)).rejects.toThrow("would gain host access");
  await store.close();
});
