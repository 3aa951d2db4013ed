/** Tests of the field names in release histories, against an in-memory agent. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { readReleases } from "../../../applying/releases/history.ts";
import { updateHistory } from "../../../applying/releases/stored.ts";
import { fileOf, object, secret } from "../../../applying/testing/kubernetes-files.ts";
import { MusterClient } from "../../../client/muster-client.ts";

let node: MemoryNode;
let client: MusterClient;
beforeEach(async () => {
  node = await createMemoryNode();
  client = new MusterClient(node.socketPath);
});
afterEach(() => node.close());

const shop = { namespace: "default", application: "shop" };
const historyKey = { namespace: "default", name: "muster-releases:shop" };
const apply = "apply -f - --application shop --prune --wait";
const service = (name: string, pool: string, more = ""): string =>
  `{name: ${name}, image: web, env: {POOL_SIZE: ${pool}}, update: {watch: 10ms}, ${more}}`;

async function run(command: string, ...files: string[]): Promise<string> {
  const { code, out, errors } = await node.muster(command, fileOf(...files));
  expect(code, errors).toBe(0);
  return out;
}

const details = async (target: string) =>
  (await run(`rollout history ${target}`)).split(/\n(?=RELEASE|VERSION)/)[0];

test("the history names the fields that each apply and undo changed, and stores no value", async () => {
  await run(apply, service("web", "hunter1"), service("worker", "hunter1"), service("old", "a"));
  await run(apply, service("web", "hunter2"), service("worker", "hunter2"), service("new", "a"));
  await run(
    apply,
    service("web", "hunter2", "replicas: 2"),
    service("worker", "hunter2"),
    service("new", "a"),
  );
  const versions = "version 2 is from release 2, which changed env.POOL_SIZE\n";
  expect(await details("web")).toBe(versions);
  expect(JSON.parse(await run("rollout history web --json")).changes).toEqual([
    { version: 1, release: 1, fields: [] },
    { version: 2, release: 2, fields: ["env.POOL_SIZE"] },
  ]);
  await run("rollout undo shop --to 1 --wait");
  expect((await details("shop"))?.trim().split("\n")).toEqual([
    "release 1 created web, worker, old",
    "release 2 changed web, worker: env.POOL_SIZE",
    "release 2 created new",
    "release 2 deleted old",
    "release 3 changed web: replicas",
    "release 4 changed web: replicas, env.POOL_SIZE",
    "release 4 changed worker: env.POOL_SIZE",
    "release 4 changed new: replicas",
    "release 4 created old",
  ]);
  expect((await client.documents.get(historyKey))?.content).not.toContain("hunter");
  const viewer = userAt(node, { name: "viewer", role: "viewer" });
  const { out } = await viewer.muster("rollout history shop --json");
  await viewer.close();
  expect(JSON.parse(out)[1].changes[0]).toMatchObject({ name: "web", fields: ["env.POOL_SIZE"] });
});

test("the history names the changed keys of objects, and stores no value of a Secret", async () => {
  await run(apply, object("ConfigMap", "app", "data: {MODE: a}"), secret("hunter1"));
  await run(
    apply,
    object("ConfigMap", "app", "data: {MODE: b}"),
    secret("hunter2"),
    object("ConfigMap", "new"),
  );
  await run("rollout undo shop");
  const text = await details("shop");
  expect(text).toContain("release 2 changed Secret.db: data.");
  expect(text).toEndWith("release 3 changed ConfigMap.app: data.MODE\nrelease 3 deleted ConfigMap.new\n");
  expect((await client.documents.get(historyKey))?.content).not.toMatch(/hunter|aHVudGVy/);
});

test("a record of 0.4.0 is listed with its names, and can be undone", async () => {
  for (const pool of ["a", "b"]) await run(apply, service("web", pool));
  const stored: unknown = JSON.parse((await client.documents.get(historyKey))?.content ?? "");
  const added = ["fields", "isCreated", "isNewVersion"];
  const content = JSON.stringify(stored, (key, value: unknown) => (added.includes(key) ? undefined : value));
  await client.documents.put({ ...historyKey, content }, {});
  expect(await run("rollout history shop")).toMatch(/^RELEASE.*\n1 .*\n2 .* web /);
  await run("rollout undo shop");
  expect(await details("shop")).toBe("release 3 changed web: env.POOL_SIZE\n");
});

test("too many names are dropped from the oldest releases, which stay in the history", async () => {
  const fields = Array.from({ length: 4_000 }, (_, at) => `env.VARIABLE_${10_000 + at}`);
  await updateHistory(client, shop, () =>
    Array.from({ length: 10 }, (_, at) => ({
      number: at + 1,
      atMs: 0,
      outcome: "succeeded",
      deployments: [{ name: "web", fields }],
      objects: [],
    })),
  );
  const counts = (await readReleases(client, shop)).map(({ changes }) => changes[0]?.fields.length);
  expect(counts).toEqual([...Array<number>(9).fill(0), 4_000]);
});
