/** Tests `muster delete --all --volumes` in a simulated fleet. */
import { afterAll, expect, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { runAgainst } from "../../testing/cli-harness.ts";
import { application, commandsOf, filesIn } from "./testing/application.ts";

const node = await createMemoryNode({ nodes: 3 });
const editor = userAt(node, { name: "ci", role: "editor", namespaces: ["pr-*"] });
const [root, ci] = [commandsOf(node), commandsOf(editor)];
afterAll(async () => {
  for (const one of [editor, node]) await one.close();
});

const dbOn = (name: string): string =>
  `{name: db, image: web, mounts: [data:/data], place: {on: [node=${name}]}}`;
const listings = [
  "ps",
  "volume ls",
  "volume ls --old",
  "volume ls --snapshots",
  "secret ls",
  "config ls",
  "store ls",
  "document ls",
];

async function expectNothingIn(namespace: string): Promise<void> {
  for (const words of listings) expect(await root.run(`${words} -n ${namespace} --json`), words).toBe("[]\n");
  expect(await root.run("namespace ls")).not.toContain(`${namespace} `);
  await waitFor(`the metrics without ${namespace}`, async () => {
    const all = await Promise.all(node.world.live.map(({ agent }) => agent?.fleet.metrics()));
    return !JSON.stringify(all).includes(`"${namespace}"`);
  });
}

test("an editor removes everything of a namespace, and nothing of another", async () => {
  await root.apply("pr-10", [dbOn("n2")]);
  await ci.apply("pr-1", application);
  await ci.apply("pr-1", ["{name: moved, image: web, mounts: [data:/data], place: {prefer: [node=n2]}}"]);
  await ci.run("apply -f - -n pr-1", "{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {b: c}}");
  for (const words of [
    "volume move moved",
    "volume snapshot db",
    "secret set key",
    "config set motd",
    "store set flags a b",
  ])
    await ci.run(`${words} -n pr-1`, "x");
  const listed = await ci.exitsWith(2, "delete --all --volumes -n pr-1");
  for (const line of [
    "deployment pr-1/web",
    "volume pr-1/db/data on n2",
    "old copy pr-1/moved/data",
    "secret pr-1/key",
  ])
    expect(listed).toContain(`\n  ${line}`);
  expect(await ci.run("ps -n pr-1")).toContain("web");
  await ci.run("delete --all --volumes --yes -n pr-1");
  await expectNothingIn("pr-1");
  expect(node.world.nodes.flatMap(({ disks }) => [...disks.copies.keys()])).toEqual([]);
  expect((await filesIn(node, "pr-10")).size).toBe(1);
  expect(await ci.run("delete --all --volumes --yes -n pr-1")).toContain("nothing to delete");
});

test("an editor removes the data of deleted deployments", async () => {
  await ci.apply("pr-2", application);
  await ci.run("delete --all --yes -n pr-2");
  const { deleted } = JSON.parse(await ci.run("delete --all --volumes --yes -n pr-2 --json"));
  expect(deleted).toContainEqual({ kind: "volume", name: "pr-2/volume:uploads", node: "n3" });
  await expectNothingIn("pr-2");
});

test("an operator-only deployment stops an editor before the first deletion, and its host path stays", async () => {
  await root.apply("pr-3", [dbOn("n2"), "{name: host, image: web, mounts: [/srv:/srv]}"]);
  expect(await ci.exitsWith(1, "delete --all --volumes --yes -n pr-3")).toContain("pr-3/host");
  expect(await ci.run("ps -n pr-3")).toContain("db");
  expect(await root.run("delete --all --volumes --yes -n pr-3")).toContain("not deleted: the host path /srv");
});

test.each([
  "delete --all --volumes --yes",
  "delete --all --volumes --yes -n muster",
  "delete db --volumes -n pr-10",
  "delete -f - --volumes -n pr-10",
])("%s is a usage error, also with an empty $MUSTER_NAMESPACE", async (words) => {
  const env = { MUSTER_NAMESPACE: "" };
  expect((await runAgainst(node.socketPath, words.split(" "), "", { env })).code).toBe(2);
});

test("the suggested command accepts the data of an unfinished deletion", async () => {
  await editor.client.documents.put({ namespace: "pr-5", name: "muster-unfinished-deletion", content: "" });
  const [, words = ""] =
    /run muster (document rm .*)/.exec(await ci.exitsWith(1, "apply -f - -n pr-5", dbOn("n2"))) ?? [];
  await ci.run(words);
  await ci.apply("pr-5", [dbOn("n2")]);
});
