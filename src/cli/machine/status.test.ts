import { expect, test } from "bun:test";
import { createMemoryNode } from "../../../test/memory-node.ts";

test("with a partial view, status says that its member counts may be old", async () => {
  const node = await createMemoryNode({ viewSize: 10 });
  const { out } = await node.muster("status").finally(() => node.close());
  expect(out).toContain("0 dead (at the last census; muster nodes is current)\n");
  expect(out).toContain("size 10, 1 member in view");
});
