/** Each way of adding a restriction stores it and fails while an ingress is silent, also when it is repeated. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { join } from "node:path";
import { SimulatedProxy } from "../../sim/network/simulated-proxy.ts";
import { round } from "../../src/addons/gitops/round.ts";
import { MusterClient } from "../../src/client/muster-client.ts";
import { keyOf } from "../../src/kubernetes/object.ts";
import { openObjectStore } from "../../src/kubernetes/objects/object-store.ts";
import { withLastApplied } from "../../src/kubernetes/patch/last-applied.ts";
import { validateObject } from "../../src/kubernetes/schema/validate.ts";
import { defined } from "../../src/model/assert.ts";
import { createMemoryNode, type MemoryNode } from "../memory-node.ts";

let node: MemoryNode;
let client: MusterClient;
let proxy: SimulatedProxy;
beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
  await node.muster("apply -n muster -f - --wait", JSON.stringify({ name: "entrance", image: "web" }));
  proxy = new SimulatedProxy(node.world, node.world.node(1));
});
afterEach(() => node.close());

const network = "192.0.2.0/24";
const silence = "shop/web is stored, but the ingress on n1 has not confirmed its restrictions";
const text = (objects: readonly object[]): string =>
  objects.map((one) => JSON.stringify(one)).join("\n---\n");

const manifests = (isRestricted: boolean) => [
  {
    ...{ name: "web", image: "web" },
    hosts: [{ host: "shop.test", port: 80, ...(isRestricted && { addresses: [network] }) }],
  },
  { name: "worker", image: "web", after: { web: "ready" }, env: { RESTRICTED: `${isRestricted}` } },
];

const labels = { app: "web" };
const workload = [
  {
    ...{ apiVersion: "apps/v1", kind: "Deployment", metadata: { name: "web" } },
    spec: {
      selector: { matchLabels: labels },
      template: { metadata: { labels }, spec: { containers: [{ name: "main", image: "web" }] } },
    },
  },
  {
    apiVersion: "v1",
    kind: "Service",
    metadata: { name: "web" },
    spec: { selector: labels, ports: [{ port: 80 }] },
  },
];

function ingress(isRestricted: boolean) {
  const annotations = isRestricted ? { "nginx.ingress.kubernetes.io/whitelist-source-range": network } : {};
  const backend = { service: { name: "web", port: { number: 80 } } };
  return {
    ...{ apiVersion: "networking.k8s.io/v1", kind: "Ingress", metadata: { name: "web", annotations } },
    spec: { rules: [{ host: "shop.test", http: { paths: [{ path: "/", pathType: "Prefix", backend }] } }] },
  };
}

/** Each way returns its error, or an empty text. */
async function apply(objects: readonly object[], flags = ""): Promise<string> {
  const { code, errors } = await node.muster(`apply -n shop -f -${flags}`, text(objects));
  return code === 0 ? "" : errors;
}

async function sync(isRestricted: boolean, atomic: string): Promise<string> {
  const folder = join(node.directory, "tree");
  await Bun.write(join(folder, "all.yaml"), text(manifests(isRestricted)));
  const { signal } = new AbortController();
  const self = { namespace: "shop", name: "gitops" };
  const running = { client, self, values: { path: "all.yaml", atomic }, signal, log: () => {} };
  const checkout = { commit: `${isRestricted}`, subject: "change", folder };
  // An atomic release takes several rounds.
  for (;;) {
    const { trouble, watch, outcome } = await round(running, async () => checkout);
    if (trouble !== undefined || watch === undefined)
      return trouble?.why ?? (outcome === "applied" ? "" : `${outcome}`);
  }
}

/** Like `kubectl apply`, sends nothing if the object has the record of this manifest. */
async function kubectlApply(isRestricted: boolean): Promise<string> {
  const manifest = ingress(isRestricted);
  const valid = defined(validateObject(manifest, { namespace: "shop" }).object, "a valid object");
  const object = withLastApplied(valid, manifest);
  const store = openObjectStore(client, () => {});
  try {
    const { annotations } = (await store.get(keyOf(object)))?.object.metadata ?? {};
    if (!Bun.deepEquals(annotations, object.metadata.annotations))
      await store.write(keyOf(object), () => ({ object }));
    return "";
  } catch (error) {
    return String(error);
  } finally {
    await store.close();
  }
}

const ways: Record<string, (isRestricted: boolean) => Promise<string>> = {
  apply: (isRestricted) => apply(manifests(isRestricted)),
  "apply --wait": (isRestricted) => apply(manifests(isRestricted), " --wait"),
  "apply --atomic": (isRestricted) => apply(manifests(isRestricted), " --atomic --application shop"),
  GitOps: (isRestricted) => sync(isRestricted, "false"),
  "atomic GitOps": (isRestricted) => sync(isRestricted, "true"),
  "apply of an Ingress": (isRestricted) => apply([ingress(isRestricted)]),
  "kubectl apply": kubectlApply,
};

test.each(Object.entries(ways))("%s fails until the ingress has confirmed", async (way, change) => {
  const isKubernetes = /Ingress|kubectl/.test(way);
  if (isKubernetes) expect(await apply(workload)).toBe("");
  expect(await change(false)).toBe("");
  proxy.disconnect();
  expect(await change(true)).toContain(silence);
  expect(await change(true)).toContain(silence);
  const [web, worker] = await client.deployments("shop");
  expect(JSON.stringify(web && "spec" in web && web.spec.programs)).toContain(network);
  if (!isKubernetes)
    expect(worker).toMatchObject({ spec: { template: { containers: [{ env: { RESTRICTED: "true" } }] } } });
  expect((await node.muster("ps -n shop")).out).toContain("an ingress has not confirmed");
  proxy.connect();
  expect(await change(true)).toBe("");
  expect(JSON.stringify(proxy.hosts.get("shop/web"))).toContain(network);
  expect((await node.muster("ps -n shop")).out).not.toContain("an ingress has not confirmed");
});

test("an apply that renames a deployment fails until the old one's restriction is confirmed", async () => {
  const flags = " --application shop --prune";
  expect(await apply(manifests(false).slice(0, 1), flags)).toBe("");
  const renamed = [{ ...manifests(true)[0], name: "site" }];
  proxy.disconnect();
  expect(await apply(renamed, flags)).toContain(silence);
  expect(await apply(renamed, flags)).toContain(silence);
  proxy.connect();
  expect(await apply(renamed, flags)).toBe("");
});

test("a host that moves is restricted on its old deployment, and stays there until that is confirmed", async () => {
  const other = { host: "other.test", port: 80 };
  const open = { ...other, host: "shop.test" };
  const web = { name: "web", image: "web" };
  expect(await apply([{ ...web, hosts: [other, open] }], " --wait")).toBe("");
  const moved = [
    { ...web, hosts: [other] },
    { ...manifests(true)[0], name: "site" },
  ];
  proxy.disconnect();
  expect(await apply(moved)).toContain(silence);
  expect(await apply(moved)).toContain(silence);
  const { spec } = await client.inspect({ namespace: "shop", name: "web" });
  expect(Object.values(spec.programs ?? {})).toEqual([[other, { ...open, addresses: [network] }]]);
  proxy.connect();
  expect(await apply(moved)).toBe("");
});
