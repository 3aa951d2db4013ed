/** The Kubernetes forms of the things in cli/machine/editor-additions.test.ts. kubectl and Helm use the object store. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { deployment, fileOf, object, service } from "../../applying/testing/kubernetes-files.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { defined } from "../../model/assert.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { keyOf } from "../object.ts";
import { validateObject } from "../schema/validate.ts";
import { openObjectStore } from "./object-store.ts";
import { reconcile } from "./reconcile.ts";
import { documentKeyOf, formatRecord } from "./records.ts";

let node: MemoryNode;
let client: MusterClient;
let editor: User;
beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
  editor = userAt(node, { name: "ann", role: "editor", namespaces: ["shop"] });
});
afterEach(() => editor.close().then(() => node.close()));

const ingress = (name: string, pathType: string) =>
  object(
    "Ingress",
    name,
    `spec: {rules: [{host: admin.test, http: {paths: [{path: /, pathType: ${pathType}, backend: {service: {name: ${name}, port: {number: 80}}}}]}}]}`,
    "networking.k8s.io/v1",
  );
const externalName = (name: string, target = "other.test") =>
  object("Service", name, `spec: {type: ExternalName, externalName: ${target}}`);
const admin = [
  deployment("admin", "securityContext: {privileged: true}"),
  service("panel", "admin"),
  ingress("panel", "Prefix"),
];
const web = (version: number) => [
  deployment("web", `env: [{name: V, value: "${version}"}]`),
  service("web", "web"),
];

const attempt = (user: Pick<User, "muster">, objects: readonly string[], flags = "") =>
  user.muster(`apply -n shop -f -${flags}`, fileOf(...objects));
async function applied(...args: Parameters<typeof attempt>): Promise<string> {
  const { code, errors } = await attempt(...args);
  expect(code, errors).toBe(0);
  return errors;
}
const parse = (text: string) =>
  defined(validateObject(Bun.YAML.parse(text), { namespace: "shop" }).object, "an object");
const state = async () => [
  (await client.deployments("shop")).filter(isKnown).map(({ spec }) => spec),
  await client.documents.list("shop"),
];

const things = [
  ["an Ingress on its host", ingress("web", "Exact"), "overlaps a host of shop/admin"],
  ["an ExternalName Service with its name", externalName("admin"), "the name admin leads to shop/admin"],
  ["a Service with its name", service("admin", "web"), "the name admin leads to shop/admin"],
  [
    "the labels that its Service selects",
    deployment("twin").replaceAll("app: twin", "app: admin"),
    "shop/admin",
  ],
  [
    "its ExternalName Service",
    externalName("db", "mine.test"),
    "an operator has pointed the name db to other.test",
  ],
];

test.each(things)("neither apply nor kubectl lets an editor add %s", async (_, text, refusal) => {
  await applied(node, [...admin, externalName("db")]);
  await applied(editor, web(1));
  const before = await state();
  expect((await attempt(editor, [object("ConfigMap", "a"), ...web(2), text])).errors).toContain(refusal);
  const store = openObjectStore(editor.client, (line) => expect(line).toBe(""));
  const written = store.write(keyOf(parse(text)), () => ({ object: parse(text) }));
  await expect(written.finally(() => store.close())).rejects.toThrow(refusal);
  expect(await state()).toEqual(before);
});

test.each(things.slice(0, 4))(
  "an editor's undo that restores %s changes nothing",
  async (_, text, refusal) => {
    const flags = " --application app --prune --wait";
    await applied(editor, [...web(1), text], flags);
    await applied(editor, web(2), flags);
    await applied(node, admin);
    const before = await state();
    expect((await editor.muster("rollout undo --application app -n shop")).errors).toContain(refusal);
    expect(await state()).toEqual(before);
  },
);

test("an operator's write does not route an operator-only host by an editor's stored Ingress", async () => {
  await applied(node, admin);
  await applied(editor, web(1));
  const planted = parse(ingress("web", "Exact"));
  await editor.client.documents.put({
    ...documentKeyOf(keyOf(planted)),
    content: formatRecord({ object: planted }),
  });
  await expect(reconcile(client, "shop")).rejects.toThrow("an object that an editor wrote");
  expect((await client.inspect({ namespace: "shop", name: "web" })).spec.programs).toBeUndefined();
});

const claim = object(
  "PersistentVolumeClaim",
  "data",
  "spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}",
);
const mounting = (text: string, readOnly: boolean) =>
  text
    .replace(
      "      containers:",
      "      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]\n      containers:",
    )
    .replace(
      "image: web",
      `image: web\n          volumeMounts: [{name: data, mountPath: /data, readOnly: ${readOnly}}]`,
    );
const adminWithClaim = mounting(deployment("admin", "securityContext: {privileged: true}"), false);

test.each([{}, { missing: "persistentvolumeclaim/data" }])(
  "an operator's write does not give an editor's altered record with %j an operator-only workload's claim",
  async (fields) => {
    await applied(node, [claim, adminWithClaim]);
    await applied(editor, [mounting(deployment("web"), true)]);
    const { template, ...spec } = (await client.inspect({ namespace: "shop", name: "web" })).spec;
    const document = (template.document ?? "").replaceAll('"readOnly":true', '"readOnly":false');
    const altered = { ...spec, template: { ...template, ...fields, document } };
    await editor.client.declare(altered, { createOnly: false });
    await expect(reconcile(client, "shop")).rejects.toThrow("would get a writable mount");
    expect((await client.inspect(spec)).spec.template.containers).toEqual(template.containers);
  },
);

test("an editor cannot store a writer of an operator-only workload's claim as a version that waits", async () => {
  await applied(node, [claim, adminWithClaim]);
  await applied(editor, [deployment("web")]);
  const before = await state();
  const waiting = mounting(deployment("web", "envFrom: [{configMapRef: {name: later}}]"), false);
  const store = openObjectStore(editor.client, () => {});
  const written = store.write(keyOf(parse(waiting)), () => ({ object: parse(waiting) }));
  await expect(written.finally(() => store.close())).rejects.toThrow("is mounted by shop/admin");
  expect(await state()).toEqual(before);
});

test("an operator can send two workloads before the claim that they share", async () => {
  const store = openObjectStore(client, (line) => expect(line).toBe(""));
  for (const text of [adminWithClaim, mounting(deployment("web"), false), claim])
    await store.write(keyOf(parse(text)), () => ({ object: parse(text) }));
  await store.close();
  const { spec } = await client.inspect({ namespace: "shop", name: "web" });
  expect(spec.template.containers[0]?.mounts).toContainEqual(expect.objectContaining({ volume: "data" }));
});

const refusalOf = async (objects: readonly string[]): Promise<string> => {
  await node.muster("access add ann --role editor -n shop");
  const before = await state();
  const { code, errors } = await node.muster("apply -f - -n shop", fileOf(...objects));
  expect([code, await state()]).toEqual([1, before]);
  return errors;
};

test("an operator cannot add a claim and its workload while an editor's workload waits for that claim", async () => {
  await applied(editor, [mounting(deployment("web"), false)]);
  expect(await refusalOf([claim, adminWithClaim])).toContain("shop/web, which editors can change");
});

test("an operator can share a host on purpose, and the editor can then update the workload", async () => {
  await applied(node, admin);
  await applied(editor, web(1));
  await applied(node, [ingress("web", "Exact")]);
  await applied(editor, [...web(2), ingress("web", "Exact")]);
  expect((await client.inspect({ namespace: "shop", name: "web" })).spec.programs).toBeDefined();
});

test("an operator who comes second to an editor's Ingress must apply both workloads together", async () => {
  await applied(editor, [...web(1), ingress("web", "Exact")]);
  expect(await refusalOf(admin)).toContain(
    "the host admin.test overlaps a host of shop/admin, but shop/web, which editors can change",
  );
  await applied(node, [...admin, ...web(1)]);
});

test("an operator's new Service cannot select both an operator-only workload and an editor's", async () => {
  await applied(editor, [deployment("twin").replaceAll("app: twin", "app: admin")]);
  expect(await refusalOf(admin)).toContain("the name panel leads to shop/admin, but shop/twin");
});
