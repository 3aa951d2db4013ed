import { expect, test } from "bun:test";
import { createSpreadPolicy } from "../../core/placement/policy.ts";
import { createRng } from "../../core/rng.ts";
import { withRecentAwards } from "./recent-awards.ts";

test("an award counts for other deployments, once, and for at most a second", () => {
  let now = 0;
  const policy = withRecentAwards(createSpreadPolicy(createRng(1)), { now: () => now });
  const resources = { cpuMillis: 1, memoryBytes: 1 };
  const offer = { slots: 1, held: 0, free: resources, capacity: resources, hasImages: true };
  const choose = (deployment: string, counts: Record<string, number>): string | undefined =>
    policy.assign(
      Object.entries(counts).map(([node, promises]) => ({ ...offer, node, promises })),
      { deployment, count: 1, resources, images: [], ports: [] },
    )[0];
  expect(["d1", "d1", "d2", "d3"].map((name) => choose(name, { a: 0, b: 0 }))).toEqual(["a", "a", "b", "a"]);
  expect(choose("d4", { a: 2, b: 2 })).toBe("a");
  now = 1_000;
  expect(choose("d5", { a: 0, b: 0 })).toBe("a");
});
