import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";

let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode({ nodes: 4 });
});
afterEach(() => node.close());

async function isDead(name: string): Promise<void> {
  const isSo = async (): Promise<boolean> =>
    (await node.muster("nodes")).out.split("\n").some((line) => line.startsWith(name) && / dead /.test(line));
  await waitFor(`${name} is dead`, isSo);
}

test("a dead machine is forgotten after confirmation, and unreachable machines are listed", async () => {
  const [, , third, fourth] = node.world.nodes;
  if (third !== undefined) node.world.powerOff(third);
  await isDead("n3");
  const asked = await node.muster("node forget n3");
  expect(asked).toMatchObject({ code: 2, out: "" });
  expect(asked.errors).toContain(
    "this would remove n3 permanently: the fleet's keys would change on n1, n2, n4",
  );
  expect(asked.errors).toContain("add --yes to confirm");
  expect((await node.muster("nodes")).out).toContain("n3");

  if (fourth !== undefined) node.world.powerOff(fourth);
  await isDead("n4");
  await node.muster("invite --reusable");
  expect((await node.muster("invite ls")).out).toContain("any number");
  const done = await node.muster("node forget n3 --yes");
  expect(done).toMatchObject({ code: 0, out: "n3 is forgotten: the fleet has new keys\n" });
  expect(done.errors).toContain("n4 gets the new keys when it is back online");
  expect(done.errors).toContain("the key for secrets is rotated");
  expect(done.errors).toContain("run muster backup again");
  expect((await node.muster("nodes")).out).not.toContain("n3");
  expect((await node.muster("invite ls")).out).not.toContain("any number");
  const again = await node.muster("node forget n3 --yes --json");
  expect(JSON.parse(again.out)).toMatchObject({ name: "n3", untold: [], waiting: [] });
});

test.each([
  ["n2 --yes", "n2 is up and still a member"],
  ["n1 --yes", "n1 received this request and cannot forget itself"],
  ["n9 --yes", "there is no node n9"],
  ["n2", "only a dead machine can be forgotten"],
])("forget %s is refused, and changes nothing", async (words, refusal) => {
  const { code, errors } = await node.muster(`node forget ${words}`);
  expect([code > 0, errors]).toEqual([true, expect.stringContaining(refusal)]);
  expect(node.world.nodes.map(({ keys }) => keys.changes.length)).toEqual([0, 0, 0, 0]);
});
