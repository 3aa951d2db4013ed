import { afterEach, beforeEach, expect, test } from "bun:test";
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
  const friend = defined(
    validateObject(Bun.YAML.parse(deployment("friend")), { namespace: "shop" }).object,
    "an object",
  );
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

test("a workload from 0.3.0 protects all objects of operators until an operator reconciles it", async () => {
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
