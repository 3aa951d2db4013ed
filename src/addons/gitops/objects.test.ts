/** Tests reconcile rounds for Kubernetes files, against an in-memory agent. */
import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { userAt, type User } from "../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";
import {
  deployment,
  addressPolicy,
  fileOf,
  object,
  secret,
  service,
  usesSecret,
} from "../../applying/testing/kubernetes-files.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { round } from "./round.ts";
import type { Status } from "./status.ts";

const self = { namespace: "shop", name: "gitops" };
const web = { namespace: "shop", name: "web" };
let node: MemoryNode;
let editor: User;
let client: MusterClient;
let output: string[];

beforeEach(async () => {
  node = await createMemoryNode();
  editor = userAt(node, { name: "gitops", role: "editor", namespaces: ["shop"] });
  ({ client } = editor);
  output = [];
});
afterEach(() => editor.close().then(() => node.close()));

async function sync(...documents: readonly string[]): Promise<Status> {
  const [folder, text] = [join(node.directory, "tree"), fileOf(...documents)];
  await Bun.write(join(folder, "all.yaml"), text);
  const { signal } = new AbortController();
  return round({ client, self, values: {}, signal, log: (line) => output.push(line) }, async () => ({
    commit: `${Bun.hash(text)}`,
    subject: "change",
    folder,
  }));
}

test("synced objects are no drift, and changed objects are reverted", async () => {
  const agent = deployment("agent").replace("Deployment", "DaemonSet").replace("replicas: 1", "");
  const files = [
    addressPolicy,
    object("Namespace", "shop"),
    deployment("web", usesSecret),
    agent,
    service("front", "web", 30080),
    secret("one"),
  ];
  expect(await sync(...files)).toMatchObject({ outcome: "applied" });
  expect(output.join("\n")).toMatch(/^warning: all.yaml:4:/m);
  const writes = [spyOn(client, "declare"), spyOn(client.documents, "put"), spyOn(client.stores, "put")];
  await sync(...files);
  for (const write of writes) expect(write).not.toHaveBeenCalled();

  const { spec } = await client.inspect(web);
  await node.muster("apply -n shop -f -", secret("two"));
  await node.muster("delete -n shop -f -", service("front", "web"));
  await node.muster("scale shop/web 3");
  expect((await sync(...files)).putBack.map(({ what }) => what)).toEqual([
    "Service.front, which was deleted",
    "Secret.db, changed in data.PASSWORD",
    expect.stringMatching(/^agent, changed in .*FRONT_SERVICE_HOST/),
    expect.stringMatching(/^web, changed in .*replicas/),
  ]);
  expect((await client.inspect(web)).spec).toMatchObject({
    replicas: 1,
    aliasMaps: spec.aliasMaps,
    template: { ownConfigs: spec.template.ownConfigs },
  });
});

test("a removed object is pruned, and a missing object is reported", async () => {
  const workload = deployment("web", usesSecret);
  expect(await sync(workload, service("front", "web"))).toMatchObject({
    outcome: "partly",
    faults: ["web waits for secret/db"],
  });
  await node.muster("apply -n shop -f -", secret("one"));
  await waitFor("the commit is applied", async () => {
    const status = await sync(workload);
    return status.outcome === "applied" ? status : notYet(JSON.stringify(status));
  });
  expect(await client.documents.list("shop")).toMatchObject([
    { name: "Secret.db" },
    { name: "muster-releases:gitops" },
  ]);
  expect((await client.inspect(web)).spec.aliasMaps).toBeUndefined();
  expect((await sync(workload)).putBack).toEqual([]);
});

test.each([
  ["not in the namespace shop", object("ConfigMap", "c, namespace: other")],
  ["same name as the GitOps add-on", deployment("gitops")],
  ["all.yaml:12:", deployment("web", "resources: {limits: {nvidia.com/gpu: 1}}")],
])("a commit is rejected with %j, and stores nothing", async (message, text) => {
  expect(await sync(text, secret("x"))).toMatchObject({
    outcome: "refused",
    faults: [expect.stringContaining(message)],
  });
  expect(await client.documents.list(undefined)).toEqual([]);
});
