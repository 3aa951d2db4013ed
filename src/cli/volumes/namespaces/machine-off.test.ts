/** Tests previews in a simulated fleet while a machine is off. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { userAt } from "../../../../test/callers.ts";
import { createMemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { commandsOf, filesIn } from "./testing/application.ts";

const node = await createMemoryNode({ nodes: 3 });
const editor = userAt(node, { name: "ci", role: "editor", namespaces: ["seed*", "pr-*"] });
const [root, ci] = [commandsOf(node), commandsOf(editor)];
afterAll(async () => {
  for (const one of [editor, node]) await one.close();
});

const service = (name: string, on?: string): string =>
  `{name: ${name}, image: web, mounts: [data:/data]${on === undefined ? "" : `, place: {on: [node=${on}]}`}}`;
const deletion = (namespace: string): string => `delete --all --volumes --yes -n ${namespace}`;

beforeAll(async () => {
  await root.apply("near", [service("db", "n2")]);
  await root.apply("split", [service("db", "n2"), service("files", "n3")]);
  await root.apply("pair", [
    "{name: db, image: web, replicas: 3, mounts: [{volume: data, target: /data, perReplica: true}], place: {on: [runs!=db]}}",
  ]);
  for (const name of ["near", "split", "pair"]) await root.run(`volume clone --all ${name} seed-${name}`);
  await ci.apply("pr-near", [service("db", "n2")]);
  await ci.apply("pr-far", [service("db", "n3")]);
  (await filesIn(node, "pr-far")).get("db/data")?.set("row", "old");
  // No spec and no document leads to this volume.
  await ci.apply("pr-hidden", [service("db", "n3")]);
  await ci.run("apply -f - -n pr-hidden --wait", "{name: db, image: web}");
  node.world.powerOff(node.world.node(3));
  await waitFor("the loss of n3", async () => /n3 .*dead/.test(await root.run("nodes")));
});

test.each(["pr-new", "pr-near"])(
  "CI replaces %s twice, and each deletion fails and names the machine",
  async (name) => {
    for (const _push of [1, 2]) {
      const output = await ci.exitsWith(1, deletion(name));
      expect(output).toContain("no response from n3");
      expect(output).not.toContain(`${name} is deleted\n`);
      expect(await root.run(`document ls -n ${name}`)).toContain("muster-unfinished-deletion");
      expect(await ci.exitsWith(1, `volume clone --all seed-near ${name}`)).toContain("no response from n3");
      await ci.run(`volume clone --all seed-near ${name} --partial`);
      await ci.apply(name, [service("db"), service("added")]);
    }
  },
);

test("a seed with a volume on the machine is not cloned in part", async () => {
  expect(await ci.exitsWith(1, "volume clone --all seed-split pr-split")).toContain("seed-split/files on n3");
  expect(await ci.exitsWith(1, "volume clone --all seed-pair pr-split")).toContain("seed-pair/db on n3");
  expect(await root.run("document ls -n pr-split --json")).toBe("[]\n");
});

test("the data on the machine fails each deletion, and does not become the data of a new preview", async () => {
  for (const _run of [1, 2]) expect(await ci.exitsWith(1, deletion("pr-far"))).toContain("pr-far/db on n3");
  await ci.exitsWith(1, deletion("pr-hidden"));
  const expectRefusals = async (): Promise<void> => {
    for (const name of ["pr-far", "pr-hidden"])
      for (const words of [
        "apply -f -",
        "run --name db -v data:/data web",
        `volume clone --all seed-near ${name}`,
      ])
        expect(await ci.exitsWith(1, `-n ${name} ${words}`, service("db"))).toContain("has not finished");
  };
  await expectRefusals();
  await node.world.startAgent(node.world.node(3));
  await waitFor("the return of n3", async () => (await root.run("volume ls -n pr-far")).includes("data"));
  await expectRefusals();
  await ci.run(deletion("pr-far"));
  expect(await root.run("document ls -n pr-far --json")).toBe("[]\n");
  await ci.apply("pr-far", [service("db", "n3")]);
  expect((await filesIn(node, "pr-far")).get("db/data")?.has("row")).toBe(false);
});
