import { expect, test } from "bun:test";
import { defaultCohortOptions } from "../options.ts";
import { Harness, running, specOf } from "../testing/harness.ts";

function partial(harness: Harness, behind: readonly string[] = []): Harness {
  harness.partial = { behind: () => behind };
  return harness.members();
}

const unplaced = (harness: Harness) => harness.machine.state?.unplaced;
const nowhere = () => partial(new Harness(["a"], { ...specOf(1), place: { on: ["node=far"] } })).lead();

test("a failover requests offers in the view without a search", () => {
  const harness = partial(running()).members({ dead: ["b"], closed: ["a"] });
  expect(harness.effects.map(({ kind }) => kind)).not.toContain("search");
  expect(harness.offers({ c: 1 }).places()).toContain("g/3 0@c awarded");
});

test.each([1, 0.9])(
  "a failure is reported after the search, as lasting only if complete (%d)",
  (coverage) => {
    const harness = nowhere().pass(10_000);
    expect(unplaced(harness)?.key).toBe("");
    harness.feed({ kind: "searched", coverage }).offers({ a: 0 });
    expect(unplaced(harness)?.obstacles).toMatchObject([{ isLasting: coverage === 1 }]);
  },
);

test("searches without a result back off to five minutes", () => {
  const harness = nowhere();
  const times: number[] = [];
  while (harness.now < 1_800_000) {
    if (harness.takeEffects("search").length > 0) {
      times.push(harness.now);
      harness.feed({ kind: "searched", coverage: 1 });
    }
    harness.pass(1_000);
  }
  const [before = 0, last = 0] = times.slice(-2);
  expect(last - before).toBeWithin(300_000, 340_000);
});

test("the nodes of a search are released a minute after their last use", () => {
  const harness = nowhere().members({ alive: ["far"] });
  harness.feed({ kind: "searched", coverage: 1 }).offers({ a: 0, far: 1 }).promiseAll();
  expect(harness.pass(59_000).takeEffects("end-search")).toHaveLength(0);
  expect(harness.pass(1_000).takeEffects("end-search")).toHaveLength(1);
});

test("a change waits for an outdated node outside the view", () => {
  const harness = partial(running(), ["old"]);
  harness.feed({ kind: "request", requestId: "r", change: { kind: "scale", replicas: 3 } });
  expect(JSON.stringify(harness.takeEffects("reply"))).toMatch(/"ok":false.*\bold\b/);
});

test("replicas beyond the limit of holders stay unscheduled, with the limit as the reason", () => {
  const limited = { ...defaultCohortOptions, holdersMax: 2 };
  const harness = partial(new Harness(["a", "b", "c"], specOf(3), ["a"], 1, limited)).lead();
  harness.offers({ a: 1, b: 1, c: 1 }).feed({ kind: "searched", coverage: 1 });
  const isHolder = (node: string): boolean => harness.places().join().includes(`@${node}`);
  harness.offers(Object.fromEntries(["a", "b", "c"].map((node) => [node, isHolder(node) ? 0 : 1])));
  expect(harness.places()).toHaveLength(2);
  expect(unplaced(harness)?.reasons.join()).toContain("runs on at most 2 nodes");
});
