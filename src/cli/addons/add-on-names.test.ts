import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";

let node: MemoryNode;
beforeEach(async () => void (node = await createMemoryNode()));
afterEach(() => node.close());

test("add ingress and add entrance declare the same deployment", async () => {
  expect(await node.muster("add ingress --manifest")).toEqual(await node.muster("add entrance --manifest"));
  expect((await node.muster("add entrance --no-wait")).code).toBe(0);
  expect(JSON.parse((await node.muster("add ingress --no-wait --json")).out)).toMatchObject([
    { namespace: "muster", name: "entrance", changed: false },
  ]);
});

test("the list of add-ons prints ingress as text and entrance as JSON", async () => {
  expect((await node.muster("add")).out).toMatch(/^ingress /m);
  expect(JSON.parse((await node.muster("add --json")).out)[0].name).toBe("entrance");
});

test.each(["ingress", "muster/ingress", "entrance"])("remove %s removes muster/entrance", async (name) => {
  await node.muster("add ingress --no-wait");
  expect((await node.muster(`remove ${name}`)).out).toStartWith("muster/entrance: gone\n");
});

test("remove ingress prefers an add-on whose deployment is named ingress", async () => {
  await node.muster("add ingress --no-wait");
  await node.muster("add tasks token=t --name ingress");
  expect((await node.muster("remove ingress")).out).toBe("tasks/ingress: gone\n");
});

test("remove ingress does not remove another add-on whose deployment is named entrance", async () => {
  await node.muster("add tasks token=t --name entrance");
  expect((await node.muster("remove ingress")).code).toBe(1);
});
