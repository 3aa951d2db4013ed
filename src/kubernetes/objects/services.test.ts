import { afterEach, beforeEach, expect, test } from "bun:test";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { deployment, fileOf, object, service } from "../../applying/testing/kubernetes-files.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { defined } from "../../model/assert.ts";
import { reconcile } from "./reconcile.ts";
import { waitFor } from "../../../test/wait-for.ts";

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

const key = (name: string) => ({ namespace: "shop", name });
const attempt = (user: Pick<User, "muster">, ...objects: string[]) =>
  user.muster("apply -n shop -f -", fileOf(...objects));
const apply = async (...objects: string[]) =>
  expect(await attempt(node, ...objects)).toMatchObject({ code: 0 });
const documentOf = async (name: string) =>
  defined(await client.documents.get(key(`Service.${name}`)), "the document");

test("a Service's document has its alias, which only an operator adds to an operator's old document", async () => {
  await apply(
    service("web", "none"),
    object("Service", "peers", "spec: {clusterIP: None}"),
    object("Service", "db", "spec: {type: ExternalName, externalName: secret.example.org.}"),
  );
  expect((await client.documents.list("shop")).map(({ alias, secret }) => secret ?? alias)).toEqual([
    "db=secret.example.org",
    undefined,
    "web",
  ]);
  expect(await client.deployments("shop")).toEqual([]);
  const { alias: _alias, ...old } = await documentOf("web");
  await client.documents.put(old);
  await reconcile(editor.client, "shop");
  expect((await documentOf("web")).byEditor).toBeUndefined();
  await reconcile(client, "shop");
  expect((await documentOf("web")).alias).toBe("web");
});

test("when two Services swap their workloads, each workload gains its alias before the other loses it", async () => {
  await apply(deployment("blue"), deployment("green"), service("live", "blue"), service("next", "green"));
  for (const document of await Promise.all(["live", "next"].map(documentOf))) {
    const content = document.content.replaceAll(/blue|green/g, (one) => (one === "blue" ? "green" : "blue"));
    await client.documents.put({ ...document, content });
  }
  const writes: string[] = [];
  const declare = client.declare.bind(client);
  client.declare = (spec, options) => {
    writes.push(`${spec.name}: ${spec.aliasMaps?.map(({ name }) => name).join()}`);
    return declare(spec, options);
  };
  await reconcile(client, "shop");
  expect(writes).toEqual(["blue: live,next", "green: live,next", "blue: next", "green: live"]);
});

test("an editor cannot get the connections of an operator-only workload", async () => {
  await apply(
    deployment("admin", "securityContext: {privileged: true}"),
    service("panel", "admin"),
    deployment("web"),
  );
  const refusal = "leads to shop/admin, which only an operator may change";
  const joining = deployment("canary").replaceAll("app: canary", "app: admin");
  for (const file of [joining, service("admin", "web"), service("admin", "none")])
    expect((await attempt(editor, file)).errors).toContain(refusal);
  const { spec } = await client.inspect(key("web"));
  const options = { createOnly: false };
  await expect(editor.client.declare({ ...spec, aliasMaps: [{ name: "panel" }] }, options)).rejects.toThrow(
    refusal,
  );
  const document = (spec.template.document ?? "").replaceAll('"app":"web"', '"app":"admin"');
  await editor.client.declare({ ...spec, template: { ...spec.template, document } }, options);
  await expect(reconcile(client, "shop")).rejects.toThrow("would get the connections to admin");
  expect((await client.inspect(key("web"))).spec.aliasMaps).toBeUndefined();
});

test("an editor cannot publish a privileged port through an alias", async () => {
  const balancer = object(
    "Service",
    "mail",
    "spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 25}]}",
  );
  expect((await attempt(editor, deployment("web"), balancer)).errors).toContain("25/tcp");
  expect(await client.deployments("shop")).toEqual([]);
});

test("a new number for a named target port gets a warning only beside a headless Service", async () => {
  const web = (port: number) => deployment("web", `ports: [{name: http, containerPort: ${port}}]`);
  await apply(
    web(81),
    object("Service", "web", "spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}"),
  );
  await waitFor("a replica runs", async () => (await client.inspect(key("web"))).running > 0);
  expect((await attempt(node, web(82))).errors).not.toContain("stops using");
  await apply(object("Service", "peers", "spec: {clusterIP: None, selector: {app: web}}"));
  await waitFor("a replica runs", async () => (await client.inspect(key("web"))).running > 0);
  expect((await attempt(node, web(83))).errors).toContain("stops using port 82");
});
