import { expect, test } from "bun:test";
import { defaultCohortOptions as options } from "../options.ts";
import { Harness, specOf } from "../testing/harness.ts";

const marks = (disk: string) => ({ labels: { disk }, taints: [] });

/** Sets up one replica that cannot be scheduled on any node. */
function unplaced(place: { readonly on: readonly string[] }): Harness {
  const harness = new Harness(["a", "b"], { ...specOf(1), place })
    .lead()
    .members({ labelsAndTaints: { b: marks("hdd") } });
  for (let calls = 0; calls < 6; calls += 1) harness.offers({ a: 0, b: 0 }).pass(options.backoffMaxMs / 4);
  harness.offers({ a: 0, b: 0 });
  expect(harness.pass(10).takeEffects("call")).toEqual([]);
  return harness;
}

test("scheduling is retried immediately when a node's labels change", () => {
  const harness = unplaced({ on: ["disk=ssd"] }).members({ labelsAndTaints: { b: marks("ssd") } });
  expect(harness.takeEffects("call").map(({ to }) => to)).toContain("b");
});

test("a deployment with an affinity rule retries when a node starts another replica", () => {
  const started = { labelsAndTaints: { b: marks("hdd") }, promises: { a: 0, b: 1 } };
  expect(
    unplaced({ on: ["runs=shop/db"] })
      .members(started)
      .pass(options.hintPauseMs)
      .takeEffects("call"),
  ).toHaveLength(2);
  expect(
    unplaced({ on: ["disk=ssd"] })
      .members(started)
      .pass(options.hintPauseMs)
      .takeEffects("call"),
  ).toEqual([]);
});
