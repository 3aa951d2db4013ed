/** A host's restriction starts at once, and ends only by a change of its own. */
import { afterAll, expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { keyOf } from "../../kubernetes/object.ts";
import { openObjectStore } from "../../kubernetes/objects/object-store.ts";
import { reconcile } from "../../kubernetes/objects/reconcile.ts";
import { validateObject } from "../../kubernetes/schema/validate.ts";
import { defined } from "../../model/assert.ts";
import { hostItemsOf } from "../../model/ingress/claims.ts";

const node = await createMemoryNode({ images: ["next"] });
const client = new MusterClient(node.socketPath);
afterAll(() => node.close());

const open = { host: "a.test", port: 80 };
const addresses = ["192.0.2.0/24"];
const guarded = { ...open, addresses };
const wiki = (host: object, more: object = {}) => ({
  ...{ name: "wiki", image: "web", application: "docs", hosts: [host] },
  ...more,
});
const next = { image: "next" };
const broken = { image: "job", command: ["1"] };
const withVersion = "cannot remove a restriction of a.test together with a new version";

async function run(expected: number, command: string, ...manifests: readonly object[]): Promise<string> {
  const input = manifests.map((one) => JSON.stringify(one)).join("\n---\n");
  const { code, out, errors } = await node.muster(command, input);
  expect(code, out + errors).toBe(expected);
  return out + errors;
}

const viewOf = (namespace: string, name = "wiki") => client.inspect({ namespace, name });
const hostsOf = async (namespace: string, name?: string) => hostItemsOf((await viewOf(namespace, name)).spec);
const namesIn = async (namespace: string) => (await client.deployments(namespace)).map(({ name }) => name);

test("plan and apply refuse to open a host with a new version, and accept the two steps", async () => {
  await run(0, "apply -n steps -f - --wait", wiki(guarded));
  for (const command of ["plan", "apply"])
    expect(
      await run(1, `${command} -n steps -f -`, { name: "other", image: "web" }, wiki(open, next)),
    ).toContain(withVersion);
  expect(await namesIn("steps")).toEqual(["wiki"]);
  await run(0, "apply -n steps -f - --wait", wiki(guarded, next));
  await run(0, "apply -n steps -f -", wiki(open, next));
  expect(await hostsOf("steps")).toEqual([open]);
});

test("apply refuses to open a host during an update, before its first write", async () => {
  await run(0, "apply -n paused -f - --wait", wiki(guarded));
  await run(0, "rollout pause paused/wiki");
  await run(0, "apply -n paused -f -", wiki(guarded, next));
  const said = await run(1, "apply -n paused -f -", { name: "other", image: "web" }, wiki(open, next));
  expect(said).toContain("until its latest version runs and is fully rolled out");
  expect(await namesIn("paused")).toEqual(["wiki"]);
});

test("apply refuses to open a host by a rename, or with a new version of a dependency", async () => {
  const [api, after] = [{ name: "api", image: "web", application: "docs" }, { api: "ready" }];
  await run(0, "apply -n moved -f - --wait", api, wiki(guarded, { after }));
  expect(
    await run(1, "apply -n moved -f - --prune --application docs", api, wiki(open, { name: "pages" })),
  ).toContain(withVersion);
  expect(await run(1, "apply -n moved -f -", { ...api, ...next }, wiki(open, { after }))).toContain(
    `${withVersion} of moved/api`,
  );
  expect(await namesIn("moved")).toEqual(["api", "wiki"]);
});

test("a deployment that is about to be pruned gets its successor's restriction at once", async () => {
  await run(0, "apply -n ahead -f - --wait", wiki(open));
  await run(
    4,
    "apply -n ahead -f - --prune --application docs --wait --timeout 1s",
    wiki(guarded, { name: "pages", ...broken }),
  );
  expect(await hostsOf("ahead")).toEqual([guarded]);
});

test("a failed atomic apply keeps the restriction that it added, and its new verifier", async () => {
  const host = { ...open, auth: { service: "sso", port: 80 } };
  const sso = { name: "sso", image: "web", application: "docs", programs: { entrance: [] } };
  await run(0, "apply -n atomic -f - --wait", wiki(open));
  const { templateHash } = await viewOf("atomic");
  const said = await run(1, "apply -n atomic -f - --atomic", sso, wiki(host, broken));
  expect(said).toContain("not undone: atomic/wiki keeps the current restrictions of its hosts");
  expect(await viewOf("atomic")).toMatchObject({ templateHash });
  expect(await hostsOf("atomic")).toEqual([host]);
  expect(await viewOf("atomic", "sso")).toMatchObject({ desired: 1 });
});

test("an undo that keeps a host's auth also keeps the route to its existing verifier", async () => {
  const host = { ...open, auth: { service: "sso", port: 80 } };
  const sso = { name: "sso", image: "web", application: "docs" };
  await run(0, "apply -n routed -f - --wait", sso, wiki(open));
  await run(0, "apply -n routed -f - --wait", { ...sso, ...next, programs: { entrance: [] } }, wiki(host));
  expect(await run(0, "rollout undo -n routed --application docs")).toContain("sso returns to version 1");
  expect(await hostsOf("routed")).toEqual([host]);
  expect((await viewOf("routed", "sso")).spec.programs).toEqual({ "muster/entrance": [] });
});

test("an undo that keeps a host's auth also keeps the allow list of its private verifier", async () => {
  const host = { ...open, auth: { service: "sso", port: 80 } };
  const sso = { name: "sso", image: "web", application: "docs", private: true, programs: { entrance: [] } };
  await run(0, "apply -n allowed -f - --wait", sso, wiki(open));
  await run(0, "apply -n allowed -f - --wait", { ...sso, allow: ["allowed/wiki"] }, wiki(host, next));
  expect(await run(0, "rollout undo -n allowed --application docs")).toContain("stays a host's verifier");
  expect((await viewOf("allowed", "sso")).spec.allow).toEqual(["allowed/wiki"]);
});

test("the undo of a rename gives the restriction to the earlier deployment", async () => {
  await run(0, "apply -n back -f - --wait", { ...wiki(open), replicas: 0 });
  await run(0, "apply -n back -f - --wait --prune --application docs", wiki(guarded, { name: "pages" }));
  await run(0, "rollout undo -n back --application docs");
  expect(await hostsOf("back")).toEqual([guarded]);
});

test("an undo restores a restriction before the version that relied on it", async () => {
  await run(0, "apply -n order -f - --wait", wiki(guarded));
  await run(0, "apply -n order -f - --wait", wiki(guarded, next));
  await run(0, "apply -n order -f - --wait", wiki(open, next));
  await run(0, "rollout undo -n order --application docs --to 1");
  const changes = (await run(0, "events order/wiki")).match(/programs muster\/entrance|back to version/g);
  expect(changes?.slice(-2)).toEqual(["programs muster/entrance", "back to version"]);
});

const labels = { app: "wiki" };
const workload = (image: string, more: object = {}) => ({
  ...{ apiVersion: "apps/v1", kind: "Deployment", metadata: { name: "wiki" } },
  spec: {
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: { containers: [{ name: "main", image }] } },
    ...more,
  },
});
const service = {
  ...{ apiVersion: "v1", kind: "Service", metadata: { name: "wiki" } },
  spec: { selector: labels, ports: [{ port: 80 }] },
};
function ingress(name: string, path: string, isGuarded: boolean) {
  const annotations = isGuarded ? { "nginx.ingress.kubernetes.io/whitelist-source-range": addresses[0] } : {};
  const backend = { service: { name: "wiki", port: { number: 80 } } };
  return {
    ...{ apiVersion: "networking.k8s.io/v1", kind: "Ingress", metadata: { name, annotations } },
    spec: { rules: [{ host: "a.test", http: { paths: [{ path, pathType: "Prefix", backend }] } }] },
  };
}

test("an undo keeps the Ingress objects that restrict a host, so that no later translation opens it", async () => {
  const apply = "apply -n objects -f - --application docs --wait";
  await run(0, apply, workload("web"), service, ingress("site", "/", false));
  await run(
    0,
    apply,
    workload("next"),
    service,
    ingress("site", "/", false),
    ingress("admin", "/admin", true),
  );
  const hosts = await hostsOf("objects");
  expect(hosts).toContainEqual(expect.objectContaining({ path: "/admin", addresses }));
  const said = await run(0, "rollout undo -n objects --application docs --wait");
  expect(said).toContain("stays as it is, because a host would lose a restriction");
  await reconcile(client, "objects");
  expect(await hostsOf("objects")).toEqual(hosts);
  expect((await viewOf("objects")).spec.template.containers[0]?.image).toBe("web");
});

test("the Kubernetes API neither stores an open Ingress nor deletes a restricted one during an update", async () => {
  const objects = [service, ingress("site", "/", false), ingress("admin", "/admin", true)];
  await run(0, "apply -n helm -f - --wait", workload("web"), ...objects);
  await run(0, "apply -n helm -f -", workload("next", { paused: true }), ...objects);
  const store = openObjectStore(client, () => {});
  const object = defined(
    validateObject(ingress("admin", "/admin", false), { namespace: "helm" }).object,
    "it",
  );
  const refusal = "cannot remove a restriction of a.test/admin until";
  expect(await store.write(keyOf(object), () => ({ object })).catch(String)).toContain(refusal);
  expect(await store.delete(keyOf(object)).catch(String)).toContain(refusal);
  expect((await store.get(keyOf(object)))?.object.metadata.annotations).not.toBeEmpty();
  await store.close();
});

test("a restore from a backup keeps a restriction that the fleet has added since", async () => {
  await run(0, "apply -n saved -f - --wait", wiki(open));
  const { spec, epoch } = await viewOf("saved");
  await run(0, "apply -n saved -f - --wait", wiki(guarded));
  expect(await node.agent.deployments.restore({ spec, epoch })).toMatchObject({ ok: true });
  expect(await hostsOf("saved")).toEqual([guarded]);
});
