/** Tests of readiness based on the image's health check, which is used only if the manifest requests it. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";

let node: MemoryNode;

beforeAll(async () => {
  node = await createMemoryNode({ images: ["sick", "well"] });
  node.world.registry.healthChecks.set("sick", { command: ["exit", "1"] });
  node.world.registry.healthChecks.set("well", { command: ["exit", "0"] });
});
afterAll(() => node.close());

const pending = (image: string): string => `{name: ${image}, image: ${image}, probes: {readiness: image}}`;

test("a replica is ready if the image's health check passes or the image has none", async () => {
  for (const image of ["well", "web"])
    expect((await node.muster("apply -f - --wait", pending(image))).errors).not.toContain("not ready");
  expect((await node.muster("image inspect well")).out).toMatch(/^health check: +"exit" "0"$/m);
});

test("a replica is not ready while the image's health check fails", async () => {
  await node.muster("apply -f -", pending("sick"));
  let out = "";
  while (!out.includes("readiness probe failed: exited with 1"))
    ({ out } = await node.muster("inspect sick"));
  expect(out).toContain("running, not ready");
});

test("the image's health check is ignored unless the manifest requests it", async () => {
  const ran = await node.muster("run --name plain --wait sick");
  expect([ran.code, (await node.muster("inspect plain")).out]).toEqual([
    0,
    expect.stringContaining("1 of 1 running"),
  ]);
});
