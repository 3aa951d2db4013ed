import { expect, test } from "bun:test";
import { defaultCohortOptions as options } from "../options.ts";
import { running } from "../testing/harness.ts";

const longestMs = 5 * options.balanceMs;

/** Builds a fleet from each node's free share of CPU and its relative size. */
function withRoom(shares: Readonly<Record<string, number>>, sizes: Readonly<Record<string, number>> = {}) {
  const alive = Object.entries(shares).map(([id, share]) => {
    const cpuMillis = 1000 * (sizes[id] ?? 1);
    const capacity = { cpuMillis, memoryBytes: cpuMillis };
    return { id, name: id, capacity, free: { cpuMillis: cpuMillis * share, memoryBytes: cpuMillis } };
  });
  return { kind: "members", alive, suspect: [], dead: [] } as const;
}

test("a leader on a nearly full machine logs the reason, then transfers leadership to a voter with free capacity", () => {
  const harness = running().feed(withRoom({ a: 0.05, b: 0.2, c: 0.5 }));
  expect(harness.pass(options.balanceMs / 2).takeEffects("transfer-leadership")).toEqual([]);
  expect(harness.pass(longestMs).takeEffects("transfer-leadership")[0]).toEqual({
    kind: "transfer-leadership",
    voter: "c",
  });
  const reported = harness.machine.state?.history.at(-1);
  expect(reported).toMatchObject({
    kind: "handing-over",
    node: "c",
    cause: "a is nearly full, and c has room",
  });
});

test("the leader stays if the shortage is brief, or if no voter has enough free capacity", () => {
  const passing = running()
    .feed(withRoom({ a: 0.05, b: 0.5, c: 0.5 }))
    .pass(options.balanceMs / 2);
  passing.feed(withRoom({ a: 0.2, b: 0.9, c: 0.9 }));
  expect(passing.pass(longestMs).takeEffects("transfer-leadership")).toEqual([]);
  const crowded = running().feed(withRoom({ a: 0.05, b: 0.25, c: 0.15 }));
  expect(crowded.pass(longestMs).takeEffects("transfer-leadership")).toEqual([]);
});

test("a small machine transfers leadership to a much larger one, but not the reverse", () => {
  const weak = running().feed(withRoom({ a: 1, b: 0.5, c: 1 }, { b: 4 }));
  expect(weak.pass(longestMs).takeEffects("transfer-leadership")[0]?.voter).toBe("b");
  const great = running().feed(withRoom({ a: 1, b: 1, c: 1 }, { a: 4 }));
  expect(great.pass(longestMs).takeEffects("transfer-leadership")).toEqual([]);
});
