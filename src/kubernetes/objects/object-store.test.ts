import { afterAll, beforeAll, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { waitFor } from "../../../test/wait-for.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { formatStatus } from "../../format/deployment-status.ts";
import { problemsOf } from "../../model/problems/diagnosis.ts";
import { defined } from "../../model/assert.ts";
import { keyOf, type KubernetesObject } from "../object.ts";
import { clientSideApply } from "../patch/apply.ts";
import { validateObject } from "../schema/validate.ts";
import { openObjectStore } from "./object-store.ts";
import { reconcile } from "./reconcile.ts";
import { documentKeyOf, formatRecord } from "./records.ts";
import { readNamespace } from "./snapshot.ts";
import { ProblemError, withUnknownOutcome } from "../../model/problems/problem.ts";

let node: MemoryNode;
let client: MusterClient;
beforeAll(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
});
afterAll(() => node.close());

const labels = { app: "web" };
const pod = (container = {}, more = {}) => ({
  metadata: { labels },
  spec: { containers: [{ name: "main", image: "web", ...container }], ...more },
});
const deployment = (container = {}, more = {}) => ({
  ...{ apiVersion: "apps/v1", kind: "Deployment", metadata: { name: "web" } },
  spec: { replicas: 2, selector: { matchLabels: labels }, template: pod(container), ...more },
});
const secret = (PASSWORD: string) => ({
  apiVersion: "v1",
  kind: "Secret",
  metadata: { name: "db" },
  stringData: { PASSWORD },
});
const usesSecret = { envFrom: [{ secretRef: { name: "db" } }] };
const service = (name: string, more = {}) => ({
  ...{ apiVersion: "v1", kind: "Service", metadata: { name } },
  spec: { selector: labels, ports: [{ port: 80 }], ...more },
});

const objectOf = (namespace: string, value: object): KubernetesObject =>
  defined(validateObject(value, { namespace }).object, "a valid object");
const open = (as = client) => openObjectStore(as, (line) => expect(line).toBe(""));
const web = (namespace: string) => client.inspect({ namespace, name: "web" });

/** Writes the objects through a store of their own, and reconciles. */
async function put(namespace: string, ...values: object[]) {
  const store = open();
  try {
    for (const object of values.map((value) => objectOf(namespace, value)))
      await store.write(keyOf(object), () => ({ object }));
  } finally {
    await store.close();
  }
}

async function remove(kind: string, namespace: string | undefined, name: string) {
  const store = open();
  return store.delete({ kind, namespace, name }).finally(() => store.close());
}

test("a later snapshot parses only the objects that have changed", async () => {
  await put("reuse", secret("one"), deployment());
  const previous = await readNamespace(client, "reuse");
  const reused = async (): Promise<readonly boolean[]> =>
    (await readNamespace(client, "reuse", { previous })).objects.map((one) => previous.objects.includes(one));
  expect(await reused()).toEqual([true, true]);
  await client.scale({ namespace: "reuse", name: "web" }, 0);
  await put("reuse", secret("two"));
  expect(await reused()).toEqual([false, false]);
});

test("a workload waits for its Secret, and keeps running when the Secret is deleted", async () => {
  const key = { kind: "Deployment", namespace: "late", name: "web" };
  await put("late", deployment(usesSecret));
  expect((await web("late")).desired).toBe(0);
  expect(await open().get(key)).toMatchObject({ missing: ["secret/db"], object: { spec: { replicas: 2 } } });
  await put("late", secret("one"));
  const { templateHash } = await web("late");
  await waitFor("two replicas run", async () => (await web("late")).running === 2);
  await remove("Secret", "late", "db");
  await put("late", service("front"));
  expect(await web("late")).toMatchObject({
    templateHash,
    desired: 2,
    spec: { aliasMaps: [{ name: "front" }] },
  });
  expect((await open().get(key))?.missing).toEqual(["secret/db"]);
});

test("a workload that lacks its Secret has a problem, and muster scale does not start it", async () => {
  const status = async () => {
    const view = await web("lacking");
    return formatStatus(view, problemsOf(view, { nowMs: Date.now() }));
  };
  await put("lacking", deployment(usesSecret));
  expect(await status()).toBe("waiting for secret/db");
  await expect(client.scale({ namespace: "lacking", name: "web" }, 1)).rejects.toThrow("secret/db");
  await put("lacking", secret("one"));
  await waitFor("it is healthy", async () => (await status()) === "ok");
  // A rollback must not reach the template without the Secret.
  expect(await client.documents.ofVersions({ namespace: "lacking", name: "web" })).toHaveLength(1);
  await remove("Secret", "lacking", "db");
  expect(await status()).toBe("ok; updates are waiting for secret/db");
  await put("lacking", secret("one"));
  expect(await status()).toBe("ok");
});

test("the count of muster scale appears in the object, and survives a reconciliation", async () => {
  await put("scaled", deployment());
  await client.scale({ namespace: "scaled", name: "web" }, 3);
  await put("scaled", service("front"));
  expect((await web("scaled")).desired).toBe(3);
  const stored = await open().get({ kind: "Deployment", namespace: "scaled", name: "web" });
  expect(stored?.object["spec"]).toMatchObject({ replicas: 3 });
});

test("a changed Secret reaches a Deployment and a Job without a new version", async () => {
  const template = pod({ image: "job", ...usesSecret }, { restartPolicy: "Never" });
  const job = { apiVersion: "batch/v1", kind: "Job", metadata: { name: "once" }, spec: { template } };
  const once = () => client.inspect({ namespace: "jobs", name: "once" });
  await put("jobs", job, deployment(usesSecret), secret("one"));
  await waitFor("the job has run", async () => (await once()).job?.last !== undefined);
  expect((await once()).job?.last?.reason).toBeUndefined();
  const [jobBefore, webBefore] = [await once(), await web("jobs")];
  await put("jobs", secret("two"), job);
  for (const [before, after] of [
    [jobBefore, await once()],
    [webBefore, await web("jobs")],
  ] as const) {
    expect(after.spec.template.ownConfigs).not.toEqual(before.spec.template.ownConfigs);
    expect(after.templateHash).toBe(before.templateHash);
    expect(after.job?.last?.number).toBe(before.job?.last?.number);
  }
});

test("a Secret that follows its workload in one apply reaches it without the delay", async () => {
  await put("late", secret("one"), deployment(usesSecret));
  const [before, store] = [await web("late"), open()];
  for (const object of [deployment(usesSecret, { replicas: 3 }), secret("two")].map((one) =>
    objectOf("late", one),
  ))
    await store.write(keyOf(object), () => ({ object }));
  const after = await web("late").finally(() => store.close());
  expect(after.spec.template.ownConfigs).not.toEqual(before.spec.template.ownConfigs);
});

test("concurrent writers leave a spec that reflects all their objects", async () => {
  const values = [service("a"), deployment(usesSecret), service("b"), secret("one"), service("c")];
  await Promise.all(values.map((value) => put("race", value)));
  const aliasMaps = [{ name: "a" }, { name: "b" }, { name: "c" }];
  expect((await web("race")).spec).toMatchObject({ replicas: 2, aliasMaps });
});

test("a visit repairs the write of a server that died before it reconciled", async () => {
  await put("broken", deployment());
  const object = objectOf("broken", service("front"));
  await client.documents.put({ ...documentKeyOf(keyOf(object)), content: formatRecord({ object }) }, {});
  await client.documents.put({ namespace: "broken", name: "Service.junk", content: "{" }, {});
  const store = open();
  store.visit("broken");
  await store.close();
  expect((await web("broken")).spec.aliasMaps).toMatchObject([{ name: "front" }]);
});

test("a refused write and a dry run store nothing", async () => {
  await expect(put("refused", service("out", { externalIPs: ["192.0.2.1"] }))).rejects.toThrow();
  const [store, object] = [open(), objectOf("refused", secret("one"))];
  expect((await store.write(keyOf(object), () => ({ object }), { dryRun: true })).isCreated).toBe(true);
  await store.close();
  expect(await client.documents.list("refused")).toEqual([]);
});

test("the field paused pauses and resumes updates", async () => {
  await put("paused", deployment(), deployment({}, { paused: true }));
  expect((await web("paused")).rollout?.status).toBe("paused");
  await put("paused", deployment());
  expect((await web("paused")).rollout?.status).not.toBe("paused");
});

test.each([
  [false, 2],
  [true, 1],
])(
  "a write with a lost response reports the doubt (cumulative: %p, attempts: %d)",
  async (isCumulative, attempts) => {
    const lossy = new MusterClient(node.socketPath);
    const store = open(lossy);
    const object = objectOf(`doubt-${attempts}`, secret("a"));
    const send = lossy.documents.put.bind(lossy.documents);
    spyOn(lossy.documents, "put").mockImplementationOnce(async (...request) => {
      await send(...request);
      throw new ProblemError(withUnknownOutcome({ code: "no-steward", message: "no response" }));
    });
    let runs = 0;
    const create = (current: unknown) => {
      runs += 1;
      if (current !== undefined) throw new Error("already exists");
      return { object };
    };
    await expect(store.write(keyOf(object), create, { isCumulative })).rejects.toMatchObject({
      problem: { isOutcomeUnknown: true },
    });
    expect(runs).toBe(attempts);
    await store.close();
  },
);

test("a write whose client has left stores nothing", async () => {
  const store = open();
  const object = objectOf("left", secret("a"));
  await expect(
    store.write(keyOf(object), () => ({ object }), { signal: AbortSignal.abort() }),
  ).rejects.toThrow("aborted");
  expect(await client.documents.get(documentKeyOf(keyOf(object)))).toBeUndefined();
  await store.close();
});

test("a deleted workload can be created again at once", async () => {
  await put("again", deployment());
  const { epoch } = await web("again");
  await remove("Deployment", "again", "web");
  await put("again", deployment());
  expect((await web("again")).epoch).toBeGreaterThan(epoch);
});

test("deleting a namespace deletes its objects, and names the deployments that stay", async () => {
  await put("gone", deployment(), service("front"));
  expect((await node.muster("run web --name other -n gone")).code).toBe(0);
  expect((await remove("Namespace", undefined, "gone"))?.diagnostics[0]?.message).toContain("(other)");
  expect(await client.documents.list("gone")).toEqual([]);
  const active = (await client.deployments("gone")).filter(({ status }) => status === "active");
  expect(active.map(({ name }) => name)).toEqual(["other"]);
});

test("an operator's reconciliation grants no privileges that only the stored object has", async () => {
  await put("altered", deployment());
  const { spec } = await web("altered");
  const object = objectOf("altered", deployment({ securityContext: { privileged: true } }));
  const template = { ...spec.template, document: formatRecord({ object }) };
  await client.declare({ ...spec, template }, { createOnly: false });
  await expect(reconcile(client, "altered")).rejects.toThrow("asks for privileges that its deployment lacks");
  expect((await web("altered")).spec.template.containers[0]?.privileged).toBeUndefined();
});

test("a workload with host access takes nothing from an editor's Secret, even after an operator's change", async () => {
  await put("mixed", secret("one"), deployment({ securityContext: { privileged: true }, ...usesSecret }));
  const { spec } = await web("mixed");
  const object = objectOf("mixed", secret("two"));
  await client.documents.put({
    ...documentKeyOf(keyOf(object)),
    content: formatRecord({ object }),
    byEditor: true,
  });
  await expect(reconcile(client, "mixed")).rejects.toThrow("an object that an editor wrote");
  await expect(put("mixed", secret("three"))).rejects.toThrow("an object that an editor wrote");
  expect((await web("mixed")).spec).toEqual(spec);
  await remove("Secret", "mixed", "db");
  await put("mixed", secret("three"));
  expect((await web("mixed")).spec).not.toEqual(spec);
});

test("an object is refused if the agent would refuse the spec that follows from it", async () => {
  expect(await node.muster("namespace quota tight --replicas 1")).toMatchObject({ code: 0 });
  await put("tight", deployment(usesSecret));
  await expect(put("tight", secret("one"))).rejects.toThrow("quota");
  expect(await client.documents.list("tight")).toEqual([]);
  const store = open();
  const object = objectOf("unmet", deployment({}, { template: pod({}, { nodeSelector: { disk: "ssd" } }) }));
  await expect(store.write(keyOf(object), () => ({ object }), { dryRun: true })).rejects.toThrow("disk=ssd");
  await store.close();
});

test("a deleted Service's node port is free before the reconciliation", async () => {
  const published = { type: "NodePort", ports: [{ port: 80, nodePort: 30080 }] };
  const other = {
    ...pod(),
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "other", labels: { app: "other" } },
  };
  await put("ports", service("old", published), deployment(), other);
  const [store, object] = [
    open(),
    objectOf("ports", service("new", { ...published, selector: { app: "other" } })),
  ];
  await store.delete({ kind: "Service", namespace: "ports", name: "old" });
  await store.write(keyOf(object), () => ({ object })).finally(() => store.close());
});

test("closing fails if a write could not be reconciled, but not after a mere visit", async () => {
  await put("failing", deployment(usesSecret));
  await node.muster("namespace quota failing --replicas 1");
  const stored = objectOf("failing", secret("one"));
  await client.documents.put({ ...documentKeyOf(keyOf(stored)), content: formatRecord({ object: stored }) });
  const [reader, writer] = [openObjectStore(client, () => {}), openObjectStore(client, () => {})];
  reader.visit("failing");
  await reader.close();
  const object = objectOf("failing", service("front", { selector: { app: "none" } }));
  await writer.write(keyOf(object), () => ({ object }));
  await expect(writer.close()).rejects.toThrow("the deployments in failing");
});

test("a workload gains no host access together with fields that its manifest lacks", async () => {
  const applied = (live: object) =>
    clientSideApply(
      objectOf("merged", live),
      objectOf("merged", deployment({ securityContext: { privileged: true } })),
    );
  const edited = deployment({ command: ["/other"] });
  await put("merged", edited);
  await expect(put("merged", applied(edited))).rejects.toThrow("fields that are not in its manifest");
  await put("merged", applied(deployment()));
});

test("a Secret cannot have another deployment's sealed value decrypted", async () => {
  await put("source", secret("one"), deployment(usesSecret));
  const { content } = defined((await web("source")).spec.template.ownConfigs?.[0], "a sealed config");
  await expect(put("copy", deployment(usesSecret), secret(content))).rejects.toThrow("sealed");
});

test("a LoadBalancer that is deleted and created again keeps its port", async () => {
  const object = objectOf("balanced", service("front", { type: "LoadBalancer" }));
  await put("balanced", object, deployment());
  const [{ templateHash }, store] = [await web("balanced"), open()];
  await store.delete(keyOf(object));
  await store.write(keyOf(object), () => ({ object })).finally(() => store.close());
  expect(await web("balanced")).toMatchObject({ templateHash });
});

test("a DaemonSet that tolerates all taints can be updated", async () => {
  for (const version of ["1", "2"]) {
    const template = pod({ args: [version] }, { tolerations: [{ operator: "Exists" }] });
    const spec = { selector: { matchLabels: labels }, template };
    await put("daemon", { ...deployment(), kind: "DaemonSet", spec });
  }
  expect((await web("daemon")).spec.template.containers[0]?.command).toEqual(["2"]);
});
