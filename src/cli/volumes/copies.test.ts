/** Tests what the commands and metrics report about replicated volumes in a simulated fleet. */
import { afterEach, expect, test } from "bun:test";
import { join } from "node:path";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { defined } from "../../model/assert.ts";
import { metricsText } from "../../server/http/metrics-text.ts";
import { createApi } from "../../server/server.ts";
import { runAgainst } from "../testing/cli-harness.ts";
import { notYet, waitFor } from "../../../test/wait-for.ts";

let node: MemoryNode;
afterEach(() => node.close());

const db = (fields: string): string => `{name: db, image: web, mounts: ["data:/d", "logs:/l"], ${fields}}`;
const agentOf = (index: number) => defined(node.world.node(index).agent, "an agent");
const remove = (index: number, volumes = "data,logs"): Promise<string | void> =>
  agentOf(index).volumes.remove({ namespace: "default", name: "db" }, volumes).catch(String);

async function output(words: string, input?: string): Promise<string> {
  const { out, errors } = await node.muster(words, input);
  return `${out}${errors}`.replace(/ +/g, " ");
}

async function until(words: string, text: string): Promise<void> {
  await waitFor(text, async () => {
    const seen = await output(words);
    return seen.includes(text) || notYet(seen);
  });
}

test.each([
  ["node cordon n3", true],
  ["node taint n3 gpu", true],
  ["node label n3 disk=ssd", false],
])("after %s, a drain warns that a copy stays: %p", async (change, isWarned) => {
  node = await createMemoryNode({ nodes: 3 });
  await output("node label n3 spare=yes");
  await until("nodes", "spare=yes");
  await output("apply -f - --wait", db("copies: 2, storage: 128Mi, place: {prefer: [spare!=yes]}"));
  await waitFor("both copies are current", async () => / (n1\+n2|n2\+n1) /.test(await output("ps")));
  await output(change);
  await until("nodes", change.split(" ")[3] ?? "cordoned");
  const notes = await output("node drain n2 --no-wait");
  expect(notes).toContain("n2 stays a voter of default/db");
  expect(notes.includes("default/db/0, so their copies stay on n2")).toBe(isWarned);
});

test("plan reports the cost of each change, and the limits of two machines", async () => {
  node = await createMemoryNode({ nodes: 2 });
  const replicated = db("copies: 2, storage: 128Mi");
  await output("apply -f - --wait", db(""));
  expect(await output("plan -f -", replicated)).toMatch(
    /adding copies stops each replica once.*\n two machines cannot/,
  );
  expect(await node.muster("apply -f - --wait", replicated)).toMatchObject({ code: 0 });
  expect(
    await node.muster("plan -f -", await node.muster("inspect db --manifest").then(({ out }) => out)),
  ).toMatchObject({ code: 0 });
  expect(await output("plan -f -", db("copies: 2"))).toContain("growing the volumes stops no replica");
  expect(await output("plan -f -", db("copies: 2, storage: 64Mi"))).toContain(
    "cannot shrink from 128Mi to 64Mi",
  );
  expect(await output("plan -f -", db(""))).toContain("removing copies stops each replica once");
});

test("on one machine, --wait succeeds and ps reports the missing copy", async () => {
  node = await createMemoryNode();
  expect(await node.muster("run web --name db -v data:/d --copies 2 --storage 64Mi --wait")).toMatchObject({
    code: 0,
  });
  expect(await output("ps")).toContain("one current copy");
  expect(await output("plan -f -", db("copies: 2"))).toContain("its data has one copy");
  await output("stop db --wait");
  expect(await output("ps")).not.toContain("one current copy");
});

test("ps and volume ls follow the loss of each copy, and volume rm removes the latest copy last", async () => {
  node = await createMemoryNode({ nodes: 3 });
  const { world } = node;
  await output("node taint n1 voter");
  await output("node label n2 first=yes");
  await output("apply -f - --wait", db("copies: 2, storage: 64Mi, place: {prefer: [first=yes]}"));
  await until("ps", "n2+n3 ok");
  expect(await remove(3)).toContain("in use by replica 0");

  world.powerOff(world.node(3));
  await until("ps", "n2+n3(outdated,down) n1,n2 one current copy: n3 is down");
  const rows: unknown[] = JSON.parse(await node.muster("volume ls --json").then(({ out }) => out));
  expect(rows.slice(1, 3)).toMatchObject([
    { node: "n2", copy: { role: "primary", state: "current", sizeBytes: 2 ** 26 } },
    { node: "n3", copy: { role: "secondary", state: "outdated", isNodeUp: false } },
  ]);
  const metrics = metricsText([...(await agentOf(1).fleet.metrics()), ...(await agentOf(2).fleet.metrics())]);
  expect(metrics).toMatch(/^muster_volume_current_copies\S+ 1$/m);
  expect(metrics).toMatch(/^muster_deployment_stops_without\S+member="n2"/m);
  expect(metrics).toMatch(/^muster_volume_size_bytes\S+ 67108864$/m);

  world.powerOff(world.node(2));
  await world.startAgent(world.node(3));
  await until("ps", "waits for n2, which has the data (volumes data, logs); the data on n3 is outdated");
  expect(await output("volume ls")).toContain("data n2 64Mi ? primary: current, machine down");

  await output("delete db --yes --wait");
  await until("volume ls", "data n2 64Mi ? copy: unknown, machine down");
  expect(await remove(3)).toContain("n2 does not respond");
  await world.startAgent(world.node(2));
  await until("volume ls", "copy: latest");
  await waitFor(
    "a refusal that names n3",
    async () => (await remove(2))?.includes("n3 has an older copy") === true,
  );
  expect(await remove(3, "data")).toContain("can only be removed together");
  expect([await remove(3), await remove(2)]).toEqual([undefined, undefined]);
  expect(JSON.parse(await output("volume ls --json"))).toEqual([]);
});

test("a volume that has not grown keeps its size in volume ls, and ps gives the reason", async () => {
  node = await createMemoryNode({ nodes: 2 });
  for (const { disks } of node.world.live) disks.canGrowMounted = false;
  await output("apply -f - --wait", db("copies: 2, storage: 64Mi"));
  expect(await output("apply -f - --wait", db("copies: 2, storage: 128Mi"))).toMatch(
    /note: default\/db: the volume cannot grow: .*run muster restart default\/db/,
  );
  expect(await output("ps")).toMatch(/the volume cannot grow: .*run muster restart/);
  expect(await output("volume ls")).toContain("of 64Mi now primary");
  expect((await output("inspect db")).match(/cannot grow/g)).toHaveLength(1);
  expect(await node.muster("restart db --wait")).toMatchObject({ code: 0 });
  await until("volume ls", "of 128Mi now primary");
  await until("ps", " ok\n");
});

test.each([
  [true, /ready, replicated, 128Mi\n(?![^]*(cannot grow:|not grown))/],
  [false, /128Mi requested, not grown yet\n[^]*cannot grow: .*run muster restart default\/volume:files/],
])("apply --wait reports whether a shared volume has grown: %p", async (canGrow, expected) => {
  node = await createMemoryNode({ nodes: 2 });
  for (const { disks } of node.world.live) disks.canGrowMounted = canGrow;
  const file = (storage: string): string =>
    `{volume: files, copies: 2, storage: ${storage}}\n---\n{name: web, image: web, mounts: [{volume: files, target: /f, shared: true}]}`;
  await output("apply -f - --wait", file("64Mi"));
  expect(await output("apply -f - --wait", file("128Mi"))).toMatch(expected);
});

test("a volume that fits on no disk is refused", async () => {
  node = await createMemoryNode({ nodes: 2 });
  expect(await output("apply -f -", db("copies: 2, storage: 4Ti"))).toContain(
    "not enough disk space on 2 nodes (needs 4Ti, ",
  );
});

test("a storage that no disk can provide can be lowered again", async () => {
  node = await createMemoryNode({ nodes: 2 });
  await output("apply -f - --wait", db("copies: 2, storage: 64Mi"));
  await output("apply -f - --wait", db("copies: 2, storage: 4Ti"));
  await until("ps", "the volume cannot grow");
  expect(await output("apply -f - --wait", db("copies: 2, storage: 4Gi"))).not.toContain("cannot shrink");
  await until("volume ls", "of 4Gi now primary");
  await until("ps", " ok\n");
});

test("a rebooted secondary without a leader reports the copies as unknown, and volume rm keeps its copy", async () => {
  node = await createMemoryNode({ nodes: 2 });
  const { world } = node;
  await output("node label n1 first=yes");
  await output("apply -f - --wait", db("copies: 2, storage: 64Mi, place: {prefer: [first=yes]}"));
  await until("ps", "n1+n2 ");
  world.powerOff(world.node(2));
  await until("ps", "n1+n2(outdated,down)");
  await world.startAgent(world.node(2));
  // The last log entry makes n2 current, and n2 does not know after a reboot that this entry is committed.
  await until("ps", "n1+n2 ");
  for (const index of [1, 2]) world.powerOff(world.node(index));
  await world.startAgent(world.node(2));
  const socketPath = join(node.directory, "n2.sock");
  const api = await createApi(agentOf(2), { socketPath });
  const onSecondary = async (words: string) => (await runAgainst(socketPath, words.split(" "))).out;
  try {
    for (const [words, text] of [
      ["ps", /n1\(unknown.*\+n2\(unknown\)/],
      ["inspect db", /n2 \(secondary, unknown\); only a leader knows/],
      ["inspect db --json", /"isStale": true/],
      ["volume ls", /n2 .* copy: unknown/],
    ] as const) {
      const seen = await onSecondary(words);
      expect(seen).toMatch(text);
      expect(seen).not.toMatch(/outdated|syncing|current copy/);
    }
    expect(metricsText(await agentOf(2).fleet.metrics())).not.toMatch(/^muster_volume_\w*current/m);
    expect(await remove(2)).toContain("no copy was removed");
  } finally {
    await api.close(0);
  }
});
