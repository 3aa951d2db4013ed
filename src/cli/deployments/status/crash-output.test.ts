/**
 * Tests that the output of a failed version is available after its replicas are removed, against an in-memory
 * fleet.
 */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../../test/memory-node.ts";
import { waitFor } from "../../../../test/wait-for.ts";
import { withoutReadiness } from "../../../../test/without-readiness.ts";

let node: MemoryNode;

beforeEach(async () => {
  node = await createMemoryNode({ nodes: 2 });
  await node.muster("apply -f - --wait", manifest(""));
});
afterEach(() => node.close());

const manifest = (more: string): string => `{name: web, image: web, place: {on: [node=n2]}, ${more}}`;

test("the crash output is shown wherever the failure is reported, and is deleted with the deployment", async () => {
  expect((await node.muster("logs web --previous")).errors).toContain("no saved logs from a failed run");
  const words = `last output of version 2 of default/web:\n${[146, 147, 148, 149, 150].map((at) => `  FATAL ${at}\n`).join("")}`;
  const applied = await withoutReadiness(node.agent, () =>
    node.muster("apply -f - --wait", manifest("entrypoint: [fatal, '150']")),
  );
  expect([applied.code, applied.errors]).toEqual([1, expect.stringContaining(words)]);
  await waitFor("the failed replica is gone", async () =>
    (await node.muster("inspect web")).out.includes("(old)") ? undefined : true,
  );
  for (const command of ["inspect web", "rollout status web", "rollout history web"])
    expect((await node.muster(command)).out).toEndWith(`\n\n${words}`);
  expect((await node.muster("inspect web --json")).out).not.toContain("FATAL");
  expect((await node.muster("logs web --previous")).out.trimEnd().split("\n")).toHaveLength(100);
  expect((await node.muster("logs web -p --of-version 9")).errors).toContain("has no version 9");
  expect((await node.muster("logs web -p -f")).code).toBe(2);
  await node.muster("delete web --wait");
  await node.muster("apply -f - --wait", manifest(""));
  expect((await node.muster("logs web --previous")).errors).toContain("no saved logs");
});

test("the last output of a version that never became ready is shown", async () => {
  const unready = "probes: {readiness: {exec: [exit, '1']}}, update: {readyWithin: 2s}";
  const applied = await node.muster("apply -f - --wait", manifest(unready));
  expect(applied.errors).toContain("last output of version 2 of default/web:\n  hello\n");
});
