/** Tests the warnings of `plan` and `apply` about a job's mount with `from`. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";

const db = (name: string, more = "copies: 2"): string =>
  `{name: ${name}, application: shop, image: web, mounts: [data:/d], ${more}}`;
const job = (from: string, volume = "data"): string =>
  `{name: backup, application: shop, image: job, job: {schedule: "30 2 * * *"}, mounts: [{volume: ${volume}, from: ${from}, target: /d}]}`;

let node: MemoryNode;
beforeAll(async () => {
  node = await createMemoryNode();
  const all = [db("db"), db("plain", ""), job("db")].join("\n---\n");
  expect(await node.muster("apply -f -", all)).toMatchObject({ code: 0 });
});
afterAll(() => node.close());

async function warnings(command: string, ...manifests: readonly string[]): Promise<readonly string[]> {
  const { code, out, errors } = await node.muster(`${command} -f -`, manifests.join("\n---\n"));
  expect(code).toBeOneOf([0, 5]);
  return (out + errors).match(/the job cannot run.*/g) ?? [];
}

test("a volume command names the owner of a job's volume", async () => {
  for (const command of ["snapshot", "move", "verify", "rm"])
    expect((await node.muster(`volume ${command} backup/data`)).errors).toContain(
      "name that deployment: default/db",
    );
});

test.each([
  ["dbb", "data", "default/dbb does not exist"],
  ["db", "date", "default/db has no replicated volume of that name"],
  ["db/1", "data", "default/db has no replica 1"],
  ["plain", "data", "default/plain lacks copies: 2"],
])("plan and apply give the same warning for from: %s and volume: %s", async (from, volume, cause) => {
  const planned = await warnings("plan", job(from, volume));
  expect(planned).toEqual([expect.stringContaining(cause)]);
  expect(await warnings("apply", job(from, volume))).toEqual(planned);
});

test("plan does not warn if the volume's owner is in the fleet or in the same files", async () => {
  expect(await warnings("plan", job("db"))).toEqual([]);
  expect(await warnings("plan", job("new"), db("new"))).toEqual([]);
  expect(await warnings("plan", job("plain"), db("plain"))).toEqual([]);
});

test("plan warns if the same apply prunes the volume's owner or removes its copies", async () => {
  expect(await warnings("plan --prune --application shop", job("db"))).toEqual([
    expect.stringContaining("is pruned"),
  ]);
  expect(await warnings("plan", job("db"), db("db", ""))).toHaveLength(1);
});
