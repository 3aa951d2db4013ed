import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import {
  deployment,
  fileOf,
  object,
  secret,
  service,
  usesSecret,
} from "../../applying/testing/kubernetes-files.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { defined } from "../../model/assert.ts";
import { keyOf } from "../object.ts";
import { validateObject } from "../schema/validate.ts";
import { openObjectStore } from "./object-store.ts";
import { reconcile } from "./reconcile.ts";
import { documentKeyOf, formatRecord } from "./records.ts";
import { isLong } from "../../../test/rounds.ts";
import { withCurrentSets } from "../../model/storage/config-set.ts";
import { withBinding } from "../claims/binding.ts";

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

const admin = (field = "") => deployment("admin", `securityContext: {privileged: true}\n          ${field}`);
const policy = (name: string, rules: string) =>
  object(
    "NetworkPolicy",
    name,
    `spec: {podSelector: {matchLabels: {app: admin}}, ingress: [${rules}]}`,
    "networking.k8s.io/v1",
  );
const admitsFriend = policy("closed", "{from: [{podSelector: {matchLabels: {app: friend}}}]}");
const key = (name: string) => ({ namespace: "shop", name });
const spec = async (name = "admin") => (await client.inspect(key(name))).spec;
const attempt = (user: Pick<User, "muster">, command: string, ...objects: string[]) =>
  user.muster(`${command} -n shop -f -`, fileOf(...objects));
const run = async (...args: Parameters<typeof attempt>) =>
  expect(await attempt(...args)).toMatchObject({ code: 0 });

const parse = (text: string) =>
  defined(validateObject(Bun.YAML.parse(text), { namespace: "shop" }).object, "an object");

/** Stores an editor's object without translating it. */
const putAsEditor = (text: string, fields = {}) =>
  editor.client.documents.put({
    ...documentKeyOf(keyOf(parse(text))),
    content: formatRecord({ object: parse(text) }),
    ...fields,
  });

/** Changes the stored record of a workload without translating it. */
async function rewrite(as: MusterClient, name: string, edit: (text: string) => string) {
  const { template, ...rest } = await spec(name);
  await as.declare(
    { ...rest, template: { ...template, document: edit(template.document ?? "") } },
    { createOnly: false },
  );
}

test("no command of an editor changes or removes an object that an operator-only workload uses", async () => {
  const own = [deployment("web"), service("web", "web")];
  await run(node, "apply", admin(usesSecret), secret("one"), service("admin", "admin"));
  await run(node, "apply --application shop", ...own);
  await run(node, "apply --application shop", ...own, service("other", "web"), policy("closed", ""));
  const state = async () => [await spec(), await spec("web"), await client.documents.list("shop")];
  const before = await state();
  const refusal = "configures shop/admin, which only an operator may change";
  for (const name of ["NetworkPolicy.closed", "Secret.db", "Service.admin"]) {
    await expect(editor.client.documents.delete(key(name))).rejects.toThrow(refusal);
    await expect(editor.client.documents.put({ ...key(name), content: "" })).rejects.toThrow(refusal);
  }
  expect((await attempt(editor, "delete", ...own, policy("closed", ""))).errors).toContain(refusal);
  expect((await attempt(editor, "apply --application shop --prune", ...own)).errors).toContain(refusal);
  expect((await editor.muster("rollout undo --application shop -n shop")).errors).toContain(refusal);
  await reconcile(client, "shop");
  expect(await state()).toEqual(before);
  await run(editor, "delete", ...own);
  await run(node, "delete", policy("closed", ""));
  expect((await spec()).private).toBeUndefined();
});

test("an operator's workload is refused while an editor's object would change any of its fields", async () => {
  const scaler = "spec: {scaleTargetRef: {kind: Deployment, name: admin}, minReplicas: 2, maxReplicas: 3}";
  for (const planted of [
    policy("x", "{}"),
    service("x", "admin"),
    object("HorizontalPodAutoscaler", "x", scaler, "autoscaling/v2"),
  ]) {
    await run(editor, "apply", planted);
    expect(
      (await attempt(node, "apply", admin("resources: {requests: {cpu: 10m}}"), policy("closed", ""))).errors,
    ).toMatch(/an editor wrote \(\w+\/x\)/);
    await run(editor, "delete", planted);
  }
});

test("an editor's labels open an operator's workload only when an operator applies them", async () => {
  await run(node, "apply", admin(), admitsFriend, deployment("web"));
  const before = await spec();
  await rewrite(editor.client, "web", (text) => text.replaceAll('"app":"web"', '"app":"friend"'));
  await reconcile(client, "shop");
  expect((await attempt(node, "apply", admin(), admitsFriend)).errors).toContain(
    "now matches deployment/web",
  );
  expect(await spec()).toEqual(before);
  await run(node, "apply", deployment("web").replaceAll("app: web", "app: friend"));
  expect((await spec()).allow).toEqual(["shop/web"]);
});

test("the policy of an operator's workload follows an operator's writes, but not an editor's deletion", async () => {
  await run(node, "apply", admin(), admitsFriend);
  const store = openObjectStore(client, (line) => expect(line).toBe(""));
  const friend = parse(deployment("friend"));
  await store.write(keyOf(friend), () => ({ object: friend })).finally(() => store.close());
  expect((await spec()).allow).toEqual(["shop/friend"]);
  await run(editor, "delete", deployment("friend"));
  await reconcile(client, "shop");
  expect((await spec()).allow).toEqual(["shop/friend"]);
  await run(node, "apply", admin());
  expect((await spec()).allow).toBeUndefined();
});

test("an editor cannot alter the Helm history of an operator's workload", async () => {
  await run(
    node,
    "apply",
    admin().replace("name: admin", "name: admin, annotations: {meta.helm.sh/release-name: tools}"),
  );
  const put = (release: string) =>
    editor.client.documents.put({ ...key(`Secret.sh.helm.release.v1.${release}.v2`), content: "" });
  await expect(put("tools")).rejects.toThrow("only an operator");
  await put("shop");
});

test("a workload without recorded sources protects all objects of operators until an operator reconciles it", async () => {
  await run(node, "apply", admin(), secret("one"));
  await rewrite(client, "admin", (text) => JSON.stringify({ object: JSON.parse(text).object }));
  expect((await attempt(editor, "apply", admin(), deployment("web"))).errors).toContain(
    "nothing was changed",
  );
  await run(editor, "apply", deployment("web"), service("web", "web"));
  expect((await attempt(editor, "apply", secret("two"))).errors).toContain(
    "ask an operator to apply admin again",
  );
  await reconcile(client, "shop");
  await run(editor, "apply", secret("two"));
});

describe.if(isLong)("indirect changes", () => {
  test("an editor's copy of a policy stays the editor's, and cannot silently keep a workload open", async () => {
    await run(node, "apply", admin(), policy("own", "{}"));
    const before = await spec();
    await run(editor, "apply", policy("copy", "{}"));
    await reconcile(client, "shop");
    expect((await attempt(node, "apply", policy("own", ""))).errors).toContain("(networkpolicy/copy)");
    expect(await spec()).toEqual(before);
    await run(editor, "delete", policy("copy", "{}"));
    await run(node, "apply", policy("own", ""));
    expect((await spec()).private).toBe(true);
  });

  test("an editor cannot remove the other routes and Gateways of an operator's host", async () => {
    const version = "gateway.networking.k8s.io/v1";
    const route = (name: string) =>
      object(
        "HTTPRoute",
        name,
        `spec: {parentRefs: [{name: ${name}}], hostnames: [a.test], rules: [{matches: [{path: {value: /admin/${name}}}], backendRefs: [{name: ${name}, port: 80}]}]}`,
        version,
      );
    const gateway = "spec: {gatewayClassName: muster, listeners: [{name: http, port: 80, protocol: HTTP}]}";
    await run(
      node,
      "apply",
      admin(),
      service("admin", "admin"),
      route("admin"),
      route("closed"),
      object("Gateway", "closed", gateway, version),
    );
    expect(JSON.stringify((await spec()).programs)).toContain("/admin/closed");
    for (const name of ["HTTPRoute.closed", "Gateway.closed"])
      await expect(editor.client.documents.delete(key(name))).rejects.toThrow("only an operator");
  });

  test("an editor's labels do not add a workload to an operator's disruption budget", async () => {
    const budget = "spec: {selector: {matchLabels: {app: admin}}, minAvailable: 1}";
    await run(
      node,
      "apply",
      admin(),
      deployment("web"),
      object("PodDisruptionBudget", "one", budget, "policy/v1"),
    );
    await rewrite(editor.client, "web", (text) => text.replaceAll('"app":"web"', '"app":"admin"'));
    expect((await attempt(node, "apply", admin())).errors).toContain("now matches deployment/web");
  });

  test("an operator's reconciliation does not give a workload's name to an editor's Service", async () => {
    await run(node, "apply", admin());
    await putAsEditor(object("Service", "admin", "spec: {type: ExternalName, externalName: other.test}"));
    await reconcile(client, "shop");
    expect(await client.documents.get(key("Service.admin"))).not.toHaveProperty("alias");
  });

  test("an operator learns that an editor already has a name of a new workload", async () => {
    await run(
      editor,
      "apply",
      service("admin", "none"),
      deployment("web").replaceAll("app: web", "app: admin"),
    );
    await node.muster("access add ann --role editor -n shop");
    expect((await attempt(node, "apply", admin())).errors).toContain("the document shop/Service.admin");
    await run(node, "delete", service("admin", "none"));
    const { code, errors } = await attempt(node, "apply", admin(), service("admin", "admin"));
    expect([code, errors]).toEqual([1, expect.stringContaining("shop/web, which editors can change")]);
  });

  test("an editor's values reach no earlier version with host access", async () => {
    await run(node, "apply", admin(usesSecret), secret("one"));
    const { template } = await spec();
    await run(node, "apply --wait", deployment("admin", usesSecret), secret("two"));
    const current = await spec();
    expect(withCurrentSets(template, current.template)).toEqual(template);
    const added = defined(template.configSets, "sets").map(({ name }) => ({
      name,
      entries: [{ name: "ADDED", text: "1" }],
    }));
    const configSets = [...added, ...(current.template.configSets ?? [])];
    await editor.client.declare(
      { ...current, template: { ...current.template, configSets } },
      { createOnly: false },
    );
    await client.steer(key("admin"), { kind: "undo" });
    expect((await spec()).template).toEqual(template);
  });

  test("an editor's StatefulSet cannot reserve a PersistentVolume through an operator", async () => {
    const modes = "accessModes: [ReadWriteOnce]";
    await run(
      node,
      "apply",
      object(
        "PersistentVolume",
        "disk",
        `spec: {${modes}, capacity: {storage: 1Gi}, hostPath: {path: /srv/disk}}`,
      ),
    );
    const set = `${deployment("db").replace("Deployment", "StatefulSet")}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {${modes}, resources: {requests: {storage: 1Gi}}}}]`;
    const hostVolumes = [{ claim: "data-db-0", name: "disk", path: "/srv/disk", terms: [] }];
    await run(editor, "apply", deployment("db"));
    await rewrite(editor.client, "db", () =>
      formatRecord({ object: withBinding(parse(set), { hostVolumes }) }),
    );
    await reconcile(client, "shop");
    const volume = await client.documents.get({ namespace: "muster", name: "PersistentVolume.disk" });
    expect(volume?.content).not.toContain("claimRef");
  });

  test("an editor's document does not make an operator's prune delete a reserved Lease", async () => {
    const lease = object("Lease", "leader", "spec: {holderIdentity: a}", "coordination.k8s.io/v1");
    await run(node, "apply --application tools", admin());
    await run(node, "apply", lease);
    await client.stores.put(key("pod-api"), "owner.leader", "admin");
    await putAsEditor(lease, { application: "tools" });
    await run(node, "apply --application tools --prune", admin());
    expect(await client.documents.get(key("Lease.leader"))).toBeUndefined();
    expect(await client.stores.get(key("pod-api"), "shared.leader")).toBeDefined();
  });

  test("an editor's command with a reserved Lease changes nothing", async () => {
    const lease = object("Lease", "leader", "spec: {holderIdentity: a}", "coordination.k8s.io/v1");
    await run(node, "apply", admin(), lease, deployment("web"));
    await client.stores.put(key("pod-api"), "owner.leader", "admin");
    for (const command of ["apply", "delete"]) {
      const { errors } = await attempt(
        editor,
        command,
        secret("one"),
        deployment("web"),
        lease.replace(": a}", ": b}"),
      );
      expect(errors).toContain("only an operator");
    }
    expect(await client.documents.get(key("Secret.db"))).toBeUndefined();
    expect((await client.inspect(key("web"))).status).toBe("active");
  });
});
