import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { defaultCohortOptions as options } from "../options.ts";
import { running } from "../testing/harness.ts";

const whole = ["g/1 0@b promised", "g/2 1@c promised"];
/** This deployment's staggered delay lies between `balanceMs` and this time. */
const turn = 3.5 * options.balanceMs;
const longest = 5 * options.balanceMs;

test("a replica moves to a less busy node, starts there first, and then stays", () => {
  const harness = running().members({ promises: { a: 0, b: 2, c: 9 } });
  expect(harness.pass(options.balanceMs - 1).places()).toEqual(whole);
  expect(harness.pass(turn).places()).toEqual([...whole, "g/3 2@a awarded"]);
  expect(harness.takeEffects("call")).toEqual([]);
  harness.feed({ kind: "award-answer", node: "a", results: [{ promise: "g/3" }] });
  harness.report("a", "g/3", 1, "running").report("c", "g/2", 2, "stopped");
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised"]);
  harness.members({ promises: { a: 1, b: 2, c: 8 } }).pass(longest);
  // Node c now has no replica of this deployment, so another move would only repeat the first.
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/3 2@a promised"]);
});

test.each<[string, Record<string, number>]>([
  ["as much work", { a: 9, b: 9, c: 9 }],
  ["slightly less work", { a: 8, b: 9, c: 9 }],
])("no replica moves to a node that has %s to do", (_much, promises) => {
  expect(running().members({ promises }).pass(longest).places()).toEqual(whole);
});

test("an imbalance that resolves in time moves nothing", () => {
  const harness = running().members({ promises: { a: 0, b: 2, c: 9 } });
  harness.pass(options.balanceMs - 1).members({ promises: { a: 5, b: 5, c: 5 } });
  expect(harness.pass(longest).places()).toEqual(whole);
});

test("a node that refuses the move is avoided, and the replica stays", () => {
  const harness = running()
    .members({ promises: { a: 0, b: 9, c: 9 } })
    .pass(longest);
  const refusal = { node: "a", reason: "policy", detail: asCause("refuses the image") } as const;
  harness.feed({ kind: "award-answer", node: "a", results: [{ promise: "g/3", refusal }] });
  harness.offers({ a: 0, b: 0, c: 1 }).pass(longest);
  expect(harness.places().filter((place) => place.endsWith("promised"))).toEqual(whole);
});
