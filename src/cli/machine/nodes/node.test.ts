import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await createMemoryNode({ nodes: 2 });
});
afterAll(() => node.close());

const rowOf = async (name: string): Promise<string | undefined> =>
  (await node.muster("nodes")).out.split("\n").find((line) => line.startsWith(name));

test("labels and taints can be changed on any machine, and muster nodes shows them", async () => {
  expect((await node.muster("node label n2 disk=ssd rack=7")).out).toBe("n2 has disk=ssd,rack=7\n");
  expect((await node.muster("node taint n2 gpu")).out).toBe(
    "n2 has disk=ssd,rack=7, and keeps away replicas that do not tolerate gpu\n",
  );
  expect((await node.muster("node label n2 rack- disk=hdd")).out).toContain("n2 has disk=hdd, and keeps");
  await node.muster("node label n1 a=b");
  const received = async (word: string, isThere: boolean): Promise<void> => {
    await waitFor(
      `n1 has received the change of ${word}`,
      async () => (await rowOf("n2"))?.includes(word) === isThere,
    );
  };
  await received("disk=hdd", true);
  expect(await rowOf("n2")).toMatch(/ disk=hdd +gpu /);
  expect(await rowOf("n1")).toMatch(/ a=b /);
  expect((await node.muster("node taint n2 gpu-")).out).toBe("n2 has disk=hdd\n");
  // The TAINTS column disappears with the last taint. Wait for that, because later tests compare rows.
  await received("gpu", false);
});

test.each([
  ["node label n1 zone=b", 2, "zone is a built-in label"],
  ["node label n1 disk", 2, "KEY=VALUE to set a label"],
  ["node taint n1 a,b", 2, "NAME to set a taint"],
  ["node label n9 disk=ssd", 1, "there is no node n9"],
  [
    `node label n1 ${"abcdefgh"
      .split("")
      .map((key) => `${key}=${"x".repeat(60)}`)
      .join(" ")}`,
    1,
    "are limited to 400 bytes",
  ],
])("%s is refused, and changes nothing", async (line, code, words) => {
  const before = await rowOf("n1");
  const response = await node.muster(line);
  expect(response.code).toBe(code);
  expect(response.errors).toContain(words);
  expect(await rowOf("n1")).toBe(before);
});
