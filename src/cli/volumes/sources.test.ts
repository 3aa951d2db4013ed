/** Tests the commands on volumes that have another source than the node's disk. */
import { afterEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";

let node: MemoryNode;
afterEach(() => node.close());

const db = (source: string): string =>
  `{name: db, image: web, mounts: [{volume: data, target: /d, ${source}}]}`;
const share = (password: string): string =>
  db(`remote: {type: cifs, device: //nas/share, options: "username=u,password=${password}"}`);

async function output(words: string, input?: string): Promise<string> {
  const { out, errors } = await node.muster(words, input);
  return out + errors;
}

test("plan and apply warn when the only local volume gets another source", async () => {
  node = await createMemoryNode();
  await output("apply -f - --wait", db(""));
  expect(await output("plan -f -", db("csi: {driver: disks}"))).toMatch(
    /csi.driver: \(none\) -> disks.*kept, but not copied/s,
  );
  expect(await output("apply -f -", share("x"))).toContain("will no longer see them");
});

test("no output has a mount's password, and a rollback restores it", async () => {
  node = await createMemoryNode();
  const outputs = [
    await output("apply -f - --wait", share("hunter1")),
    await output("plan -f - --json", share("hunter2")),
    await output("apply -f - --wait", share("hunter2")),
    await output("apply -f -", share("hunter2,credentials=/file")),
  ];
  for (const words of ["rollout undo db", "inspect db --json", "events db --json"])
    outputs.push(await output(words));
  expect(outputs.join()).not.toContain("hunter");
  expect(await node.muster("plan -f -", share("hunter1"))).toMatchObject({ code: 0 });
});

const mounting = (...mounts: readonly string[]): string =>
  `{name: db, image: web, mounts: [${mounts.map((mount) => `{${mount}}`).join(", ")}]}`;

test.each([
  ["another volume", "volume: data, target: /d", "volume: other, target: /d", "volume data"],
  ["a host path", "volume: data, target: /d", "bind: /tmp, target: /d", "volume data"],
  ["a volume at another path", "volume: data, target: /d", "volume: other, target: /e", "volume data"],
  ["a volume, after a host path", "bind: /tmp, target: /d", "volume: data, target: /d", "/tmp"],
])("plan and apply name the data that a replica loses for %s", async (_case, before, after, source) => {
  node = await createMemoryNode();
  await output("apply -f - --wait", mounting(before));
  for (const words of ["plan -f -", "apply -f - --wait"])
    expect(await output(words, mounting(after))).toContain(
      `/d no longer has the files of ${source}: they are kept, but not copied, and a new volume starts empty unless you have imported them`,
    );
  expect(await output("apply -f -", mounting(after))).not.toContain("no longer has");
});

test.each([
  ["moves to another path", "volume: data, target: /d", ["volume: data, target: /e"]],
  ["is a cache", "volume: data, target: /d, cache: true", ["volume: other, target: /d"]],
  ["is removed without a replacement", "volume: data, target: /d", []],
])("plan has no note about lost files for a volume that %s", async (_case, before, after) => {
  node = await createMemoryNode();
  await output("apply -f - --wait", mounting(before));
  const plan = await output("plan -f -", mounting(...after));
  expect(plan).toContain("db: change");
  expect(plan).not.toContain("no longer has");
});
