/** Kubernetes objects as each release stored them: see kubernetes.record.ts. The tests are consecutive steps. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { fileOf } from "../../src/applying/testing/kubernetes-files.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { keyOf, type KubernetesObject } from "../../src/kubernetes/object.ts";
import { openObjectStore } from "../../src/kubernetes/objects/object-store.ts";
import { reconcile } from "../../src/kubernetes/objects/reconcile.ts";
import { objectInDeployment } from "../../src/kubernetes/objects/records.ts";
import { object, service, validated, workload } from "../../src/kubernetes/translate/testing/objects.ts";
import { defined } from "../../src/model/assert.ts";
import { allVolumeMountsOf } from "../../src/model/deployment/template.ts";
import { allPortsOf } from "../../src/model/network/published-aliases.ts";
import { parseManifests } from "../kubernetes/upgrades.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";
import { waitFor } from "../wait-for.ts";
import type { Recording } from "./kubernetes.record.ts";
import { withoutEmptyReach } from "../../src/model/network/destinations.ts";

const packed = await Bun.file(`${import.meta.dir}/kubernetes.json.gz`).bytes();
const recording: Recording = JSON.parse(Buffer.from(Bun.gunzipSync(packed)).toString());
const manifests = parseManifests(await Bun.file(`${import.meta.dir}/kubernetes.yaml`).text()).map(validated);

/** Returns an object of kubernetes.yaml, after a replacement in its JSON. */
function edited(kind: string, name: string, before = "", after = ""): KubernetesObject {
  const text = JSON.stringify(manifests.find((one) => one.kind === kind && one.metadata.name === name));
  expect(text).toContain(before);
  return JSON.parse(text.replace(before, after));
}

const restarted = (kind: string, name: string) =>
  edited(
    kind,
    name,
    '"template":{"metadata":{',
    '"template":{"metadata":{"annotations":{"restarted":"now"},',
  );

describe.each(Object.entries(recording))("objects of %s", (version, { stored, reconciled }) => {
  const [isFirst, isLast] = [version === "0.3.0", version === "0.5.0"];
  let node: MemoryNode;
  let client: MusterClient;
  let first: Awaited<ReturnType<typeof state>>;

  const view = (name: string) => client.inspect({ namespace: "shop", name });
  const translationOf = async (name: string) => objectInDeployment((await view(name)).spec)?.translation;
  const attempt = (...objects: readonly object[]) =>
    node.muster("apply -n shop -f -", fileOf(...objects.map((one) => JSON.stringify(one))));

  async function apply(...objects: readonly object[]): Promise<string> {
    const { code, out, errors } = await attempt(...objects);
    expect(code, errors).toBe(0);
    return out + errors;
  }

  /** Writes as the API server does for kubectl and Helm. */
  async function send(...objects: readonly KubernetesObject[]): Promise<void> {
    const store = openObjectStore(client, console.error);
    for (const one of objects) await store.write(keyOf(one), () => ({ object: one }));
    await store.close();
  }

  async function state() {
    const views = await Promise.all(stored.specs.map(({ name }) => view(name)));
    const { job, spec } = await view("migrate");
    return {
      hashes: Object.fromEntries(views.map(({ name, templateHash }) => [name, templateHash])),
      volumes: views.map(({ spec: { template } }) => [
        template.copies,
        allVolumeMountsOf(template).map(({ volume, from, shared, perReplica }) => [
          volume,
          from,
          shared,
          perReplica,
        ]),
      ]),
      migration: [job?.last, job?.working, spec.job],
    };
  }

  /** Returns the workloads that get a new template. No change may affect a volume or the finished Job. */
  async function replacedBy(change: () => Promise<unknown>): Promise<readonly string[]> {
    const before = await state();
    await change();
    const { hashes, volumes, migration } = await state();
    expect([volumes, migration]).toEqual([first.volumes, first.migration]);
    return Object.keys(hashes)
      .filter((name) => hashes[name] !== before.hashes[name])
      .toSorted();
  }

  beforeAll(async () => {
    node = await createMemoryNode();
    client = new MusterClient(node.socketPath);
    for (const document of stored.documents) await client.documents.put(document, { createOnly: true });
    for (const spec of stored.specs) await client.declare(spec, { createOnly: true });
    await waitFor("the Job has finished", async () => (await view("migrate")).job?.last);
    first = await state();
  });
  afterAll(() => node.close());

  test("a reconciliation replaces no pod, and writes the same specs as the last release", async () => {
    expect(await replacedBy(() => reconcile(client, "shop"))).toEqual([]);
    for (const spec of reconciled.specs) {
      const { exposure: _exposure, ...stored } = withoutEmptyReach((await view(spec.name)).spec);
      expect(stored).toEqual(await client.sealed(spec));
    }
  });

  test("applying the same objects replaces no pod", async () => {
    const objects = manifests.filter(({ metadata }) => !isLast || metadata.name !== "odd");
    expect(await replacedBy(() => apply(...objects))).toEqual([]);
    expect(await replacedBy(() => send(...objects))).toEqual([]);
    expect((await view("migrate")).spec.job?.expireAfterMs === undefined).toBe(isFirst);
  });

  test("a finished Job with the labels of a new chart neither runs nor gains an expiry", async () => {
    expect(await replacedBy(() => apply(edited("Job", "migrate", '"one"', '"two"')))).toEqual([]);
  });

  test("a mounted file and an autoscaler change in place", async () => {
    const changes = [
      edited("ConfigMap", "settings", "green", "blue"),
      edited("HorizontalPodAutoscaler", "web", '"maxReplicas":4', '"maxReplicas":5'),
    ];
    expect(await replacedBy(() => send(...changes))).toEqual([]);
    expect((await view("app")).spec.template.ownConfigs).toContainEqual(
      expect.objectContaining({ content: "blue" }),
    );
    expect((await view("web")).spec.scale).toMatchObject({ max: 5 });
  });

  test("a new Service adds no variable to a kept template, and a canary can share its port", async () => {
    const canary = workload({ name: "canary", app: "site", container: "image: web" });
    expect(await replacedBy(() => apply(service("", "redis"), canary))).toEqual([]);
    expect(JSON.stringify((await view("site")).spec).includes("REDIS_PORT")).toBe(isLast);
    for (const name of ["site", "canary"])
      expect(
        allPortsOf((await view(name)).spec).filter(({ published }) => published === 30_080),
      ).toHaveLength(1);
  });

  if (!isLast)
    test("a value that is now refused blocks only a new pod template", async () => {
      const scaled = edited("Deployment", "odd", '"spec":{', '"spec":{"replicas":2,');
      expect(await apply(scaled, service("", "odd"))).toContain("the pods keep running");
      expect(await view("odd")).toMatchObject({
        templateHash: first.hashes["odd"],
        spec: { replicas: 2, aliasMaps: [{ name: "odd" }] },
      });
      expect(await attempt(restarted("Deployment", "odd"))).toMatchObject({
        code: 1,
        errors: expect.stringContaining("needs a directory"),
      });
    });

  test("a workload that lacks a Secret keeps running, and still follows its Services", async () => {
    const store = openObjectStore(client, console.error);
    const remove = () =>
      store.delete({ kind: "Secret", namespace: "shop", name: "login" }).then(() => store.close());
    expect(await replacedBy(remove)).toEqual([]);
    expect(await replacedBy(() => send(service("selector: {app: site}", "second")))).toEqual([]);
    expect((await view("site")).spec.aliasMaps).toContainEqual(expect.objectContaining({ name: "second" }));
    expect(await replacedBy(() => send(edited("Secret", "login")))).toEqual(isFirst ? ["site", "web"] : []);
    expect(await translationOf("site")).toBe(3);
  });

  test("a new key reaches the pods, with a new template only if the stored one lists the keys", async () => {
    const settings = object("ConfigMap", "settings", "data: {colour: blue, shape: round}");
    expect(await replacedBy(() => send(settings))).toEqual(isFirst ? ["app"] : []);
    expect((await view("app")).spec.template.ownConfigs).toContainEqual(
      expect.objectContaining({ content: "round" }),
    );
  });

  test("a new pod template gets today's translation, with the same volumes", async () => {
    const objects = [restarted("Deployment", "app"), restarted("StatefulSet", "member")];
    expect(await replacedBy(() => apply(...objects))).toEqual(["app", "member"]);
    expect([await translationOf("app"), await translationOf("member")]).toEqual([3, 3]);
    expect(allVolumeMountsOf((await view("member")).spec.template)).toMatchObject([{ group: 2000 }]);
  });
});

/** Starts a node with the documents of 0.3.0, and with one of its workloads. */
async function withOldWorkload(name: string) {
  const node = await createMemoryNode();
  const client = new MusterClient(node.socketPath);
  const { documents, specs } = defined(recording["0.3.0"], "the recording").stored;
  for (const document of documents) await client.documents.put(document, { createOnly: true });
  const stored = defined(
    specs.find((one) => one.name === name),
    name,
  );
  await client.declare(stored, { createOnly: true });
  return {
    client,
    stored,
    async apply(changed: KubernetesObject) {
      expect(await node.muster("apply -n shop -f -", JSON.stringify(changed))).toMatchObject({ code: 0 });
    },
    async expectTranslated(text: string) {
      const { spec } = await client.inspect(stored);
      expect(objectInDeployment(spec)?.translation).toBe(3);
      expect(JSON.stringify(spec.template) + JSON.stringify(spec.aliasMaps)).toContain(text);
    },
    [Symbol.asyncDispose]: () => node.close(),
  };
}

const cronJobWith = (fields: string) =>
  edited("CronJob", "cronjob", '"jobTemplate":{"spec":{', `"jobTemplate":{"spec":{${fields},`);

test.each([
  ["variable", "site", edited("ConfigMap", "conf", "red", "pink"), "pink"],
  ["node port", "site", edited("Service", "site", "30080", "30081"), '"published":[30081]'],
  ["backoff limit", "cronjob", cronJobWith('"backoffLimit":0'), '"restart":"never"'],
  [
    "completion mode",
    "cronjob",
    cronJobWith('"completionMode":"Indexed","completions":3'),
    '"JOB_COMPLETION_INDEX"',
  ],
])("a changed %s gives a workload of 0.3.0 today's translation", async (_what, name, changed, expected) => {
  await using old = await withOldWorkload(name);
  await old.apply(changed);
  await old.expectTranslated(expected);
});

test("a ConfigMap that Helm replaces as a hook reaches a workload of 0.3.0", async () => {
  await using old = await withOldWorkload("site");
  const changed = edited("ConfigMap", "conf", "red", "pink");
  const metadata = { ...changed.metadata, annotations: { "helm.sh/hook": "pre-upgrade" } };
  const store = openObjectStore(old.client, console.error);
  await store.delete(keyOf(changed));
  await store.write(keyOf(changed), () => ({ object: { ...changed, metadata } }));
  await store.close();
  await reconcile(old.client, "shop");
  await old.expectTranslated("pink");
});

test("an apply restores the image of a kept template that was changed directly", async () => {
  await using old = await withOldWorkload("daemonset");
  const { template } = old.stored;
  const containers = template.containers.map((one) => ({ ...one, image: "job" }));
  await old.client.declare({ ...old.stored, template: { ...template, containers } }, { createOnly: false });
  await old.apply(edited("DaemonSet", "daemonset"));
  await old.expectTranslated('"image":"web"');
});
