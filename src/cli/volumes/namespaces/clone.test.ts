/** Tests `muster volume clone --all` in a simulated fleet. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { runAgainst } from "../../testing/cli-harness.ts";
import { application, commandsOf, filesIn } from "./testing/application.ts";

const node = await createMemoryNode({ nodes: 3 });
const editor = userAt(node, { name: "ci", role: "editor", namespaces: ["seed*", "pr-*"] });
const viewer = userAt(node, { name: "ann", role: "viewer" });
const [root, ci] = [commandsOf(node), commandsOf(editor)];
afterAll(async () => {
  for (const one of [editor, viewer, node]) await one.close();
});

const db = "{name: db, image: web, mounts: [data:/data]}";
const plain = [
  "cron/state",
  "db/data",
  "queue/log.0",
  "queue/log.1",
  "shared/sockets",
  "shared/themes",
  "shared/uploads",
];

async function write(namespace: string, version: string): Promise<void> {
  for (const [name, files] of await filesIn(node, namespace)) files.set("row", `${name} ${version}`);
}

async function expectRows(namespace: string, version: string, names = plain): Promise<void> {
  const files = await filesIn(node, namespace);
  expect(names.map((name) => files.get(name)?.get("row"))).toEqual(names.map((name) => `${name} ${version}`));
}

const snapshotsIn = async (namespace: string) => (await node.agent.snapshots.list({ namespace })).snapshots;

beforeAll(async () => {
  await root.apply("shop", application);
  await root.run("secret set db-password -n shop", "x");
  await write("shop", "first");
});

test("a clone before the first apply has every volume, and a later one needs --replace", async () => {
  const output = await root.run("volume clone --all shop staging");
  for (const data of ["mail", "volume:media"]) expect(output).toContain(`staging/${data} on `);
  expect(output).toMatch(/the secrets that staging lacks \(db-password\).* secret set -n staging/);
  await root.apply("staging", application);
  await expectRows("staging", "first");
  await write("staging", "changed");
  expect(await root.exitsWith(1, "volume clone --all shop staging")).toContain("--replace");
  await expectRows("staging", "changed");
  const { cloned } = JSON.parse(await root.run("volume clone --all shop staging --replace --json"));
  for (const { replaced } of cloned) expect(replaced).toContain("@before-restore-");
  await expectRows("staging", "first");
  expect(await snapshotsIn("shop")).toEqual([]);
});

test("editors clone concurrently from a namespace that has only data", async () => {
  await root.run("volume clone --all shop seed");
  await write("seed", "outdated");
  await root.run("volume clone --all shop seed --replace");
  expect(await root.run("volume ls -n seed")).not.toContain("left over");
  const previews = ["pr-1", "pr-2", "pr-3"];
  await Promise.all(previews.map((name) => ci.run(`volume clone --all seed ${name}`)));
  await ci.run("volume clone --all seed pr-1 --replace");
  await ci.apply("pr-1", application);
  for (const name of previews) await expectRows(name, "first");
  expect(await ci.exitsWith(1, "volume clone --all seed pr-1 --replace")).toContain("stop --all");
  await ci.run("stop --all --wait -n pr-1");
  await write("pr-1", "changed");
  await ci.run("volume clone --all seed pr-1 --replace");
  await expectRows("pr-1", "first");
  expect(await ci.exitsWith(1, "volume clone --all shop pr-4")).toContain("no access to the namespace shop");
  expect(await commandsOf(viewer).exitsWith(1, "volume clone --all seed pr-4")).toContain("viewer role");
});

test("volumes of one service stay together when the source's node takes no more data", async () => {
  await root.run("node cordon n3");
  await root.run("volume clone --all shop together").finally(() => root.run("node uncordon n3"));
  const rows: readonly { volume: string; node: string }[] = JSON.parse(
    await root.run("volume ls -n together --json"),
  );
  const nodes = rows.filter(({ volume }) => ["uploads", "themes"].includes(volume)).map((row) => row.node);
  expect(nodes).toEqual([expect.not.stringMatching("n3"), nodes[0]]);
});

test("an editor cannot clone undeclared data that an operator-only deployment has written or mounted", async () => {
  const host = "{name: db, image: web, mounts: [data:/data, /srv:/host]}";
  await root.apply("bank", [host]);
  expect(await root.exitsWith(1, "volume clone --all bank seed-copied")).toContain("add --partial");
  expect(await root.run("volume ls -n seed-copied --json")).toBe("[]\n");
  expect(await root.run("volume clone --all bank seed-copied --partial")).toContain(
    "not cloned: the host path /srv",
  );
  await root.apply("small", [db]);
  await root.run("volume clone --all small seed-mounted");
  await root.apply("seed-mounted", [host]);
  await ci.exitsWith(1, "volume clone --all seed-mounted pr-bank");
  await root.run("delete --all --yes --wait -n seed-mounted");
  await root.run("volume clone --all small seed-replaced");
  await root.run("volume clone --all bank seed-replaced --replace --partial");
  for (const source of ["seed-copied", "seed-mounted", "seed-replaced"])
    expect(await ci.exitsWith(1, `volume clone --all ${source} pr-bank`)).toContain("only an operator");
  expect((await filesIn(node, "pr-bank")).size).toBe(0);
  expect(await root.run("document ls -n pr-bank --json")).toBe("[]\n");
});

test("an editor clones a seed that an operator has imported, and that a job has cleaned", async () => {
  const archive = await root.run("volume export shop/volume:uploads -");
  for (const volume of ["db", "uploads"]) await root.run(`volume import seed-in/volume:${volume} -`, archive);
  const clone = async (target: string): Promise<void> => {
    await ci.run(`volume clone --all seed-in ${target}`);
    expect([...(await filesIn(node, target)).keys()].toSorted()).toEqual(["shared/db", "shared/uploads"]);
  };
  await clone("pr-imported");
  await root.apply("seed-in", [
    "{name: clean, image: web, mounts: [{volume: db, target: /db, shared: true}]}",
  ]);
  await root.run("stop --all --wait -n seed-in");
  await clone("pr-stopped");
  await root.run("delete --all --yes --wait -n seed-in");
  await clone("pr-deleted");
});

test("a clone that the quota refuses leaves nothing in its target", async () => {
  await root.run("namespace quota full --storage 0");
  expect(await root.exitsWith(1, "volume clone --all shop full")).not.toContain("has not finished");
  expect(await root.run("document ls -n full --json")).toBe("[]\n");
});

test("an interrupted clone names what it has written, and the same command finishes it", async () => {
  const stop = new AbortController();
  const words = "volume clone --all shop halfway";
  const { code, errors } = await runAgainst(node.socketPath, words.split(" "), "", {
    interrupted: stop.signal,
    wrote: () => stop.abort(),
  });
  expect(errors).toMatch(/it has written halfway\/[\w:]+, but not halfway/);
  expect([code, await snapshotsIn("shop")]).toEqual([130, []]);
  expect(await root.exitsWith(4, "volume clone --all halfway other --timeout 1s")).toContain(
    "has not finished",
  );
  await root.run(words);
  await expectRows("halfway", "first");
  await root.exitsWith(1, words);
});

test("a target may share or replicate a volume unlike its source", async () => {
  const shared = "{name: db, image: web, mounts: [{volume: data, target: /data, shared: true}]}";
  await root.apply("own", [db]);
  await root.apply("common", [shared]);
  await write("own", "first");
  await root.run("volume clone --all own common --replace");
  expect((await filesIn(node, "common")).get("shared/data")?.get("row")).toBe("db/data first");
  await write("common", "second");
  await root.run("volume clone --all common own --replace");
  expect((await filesIn(node, "own")).get("db/data")?.get("row")).toBe("shared/data second");
});

test("replicas with a volume of the same name get separate nodes", async () => {
  const pair = "{name: db, image: web, mounts: [data:/data], place: {everywhere: true}}";
  await root.apply("pair", [pair]);
  await root.run("volume clone --all pair seed-pair");
  const { cloned } = JSON.parse(await ci.run("volume clone --all seed-pair pr-pair --json"));
  expect(new Set(cloned.map(({ nodeName }: { nodeName: string }) => nodeName)).size).toBe(
    node.world.nodes.length,
  );
  await ci.apply("pr-pair", [pair]);
});

test.each([
  [2, "shop shop"],
  [2, "shop/db other"],
  [2, "shop other --backup 12345678"],
  [2, "shop other --forget-lost"],
  [1, "typo other"],
  [1, "shop other --backup latest"],
])("volume clone --all exits with %d for %s", async (code, words) => {
  await root.exitsWith(code, `volume clone --all ${words}`);
  expect((await filesIn(node, "other")).size).toBe(0);
});
