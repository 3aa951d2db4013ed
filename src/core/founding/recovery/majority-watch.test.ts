import { expect, test } from "bun:test";
import { majorityDefaults, MajorityWatch, type WatchedCohort } from "./majority-watch.ts";

const options = { ...majorityDefaults, waitMs: 5_000 };
const web: WatchedCohort = {
  ...{ deployment: "web", group: "web.1.a", voterSets: [["a", "b", "c"]] },
  ...{ heirs: ["c"], isMember: true },
};

/** Node c, which has met all others. */
function watching(self = "c"): MajorityWatch {
  const watch = new MajorityWatch(self, options, 0);
  watch.step({ kind: "fleet", alive: ["a", "b", "c", "d"], dead: [], cohorts: [] }, 0);
  return watch;
}

test("A1: one dead voter of three is no reason, two are", () => {
  const watch = watching();
  watch.step({ kind: "fleet", alive: ["c", "d"], dead: ["a"], cohorts: [web] }, 100);
  expect(watch.deadline()).toBeUndefined();
  watch.step({ kind: "fleet", alive: ["c", "d"], dead: ["a", "b"], cohorts: [web] }, 1_000);
  expect(watch.deadline()).toBe(6_000);
  expect(watch.step({ kind: "timeout" }, 5_999)).toEqual([]);
  expect(watch.step({ kind: "timeout" }, 6_000)).toEqual([
    { kind: "found-anew", deployment: "web", group: "web.1.a" },
  ]);
  expect(watch.step({ kind: "timeout" }, 60_000)).toEqual([]);
});

test("A1: half of an even number is enough to stand still, and so is the only voter of two nodes", () => {
  const four = { ...web, voterSets: [["a", "b", "c", "d"]] };
  const watch = watching();
  watch.step({ kind: "fleet", alive: ["c", "d"], dead: ["a", "b"], cohorts: [four] }, 0);
  expect(watch.deadline()).toBe(5_000);
  const two = watching();
  two.step({ kind: "fleet", alive: ["c"], dead: ["a"], cohorts: [{ ...web, voterSets: [["a"]] }] }, 0);
  expect(two.deadline()).toBe(5_000);
});

test("A2: who has met nobody since it started waits for minutes", () => {
  const watch = new MajorityWatch("c", options, 0);
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 100);
  expect(watch.deadline()).toBe(305_000);
  watch.step({ kind: "fleet", alive: ["a", "c"], dead: ["b"], cohorts: [web] }, 200);
  expect(watch.deadline()).toBeUndefined();
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 300_000);
  expect(watch.deadline()).toBe(305_000);
});

test("A3: a voter that comes back in time ends it, and its next death counts anew", () => {
  const watch = watching();
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 0);
  watch.step({ kind: "fleet", alive: ["b", "c"], dead: ["a"], cohorts: [web] }, 4_000);
  expect(watch.deadline()).toBeUndefined();
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 4_500);
  expect(watch.deadline()).toBe(9_500);
});

test("A4: the next member waits for its turn, and guardians wait for members", () => {
  const dead = ["a", "b"];
  const second = watching();
  second.step({ kind: "fleet", alive: [], dead, cohorts: [{ ...web, heirs: ["d", "c"] }] }, 0);
  expect(second.deadline()).toBe(6_000);
  const guardian = watching();
  guardian.step({ kind: "fleet", alive: [], dead, cohorts: [{ ...web, isMember: false }] }, 0);
  expect(guardian.deadline()).toBe(6_000);
});

test("an attempt in vain is repeated, as long as there is a reason", () => {
  const watch = watching();
  const fleet = { kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] } as const;
  watch.step(fleet, 0);
  expect(watch.step({ kind: "timeout" }, 5_000)).toHaveLength(1);
  watch.step({ kind: "tried", group: "web.1.a" }, 6_000);
  watch.step(fleet, 6_500);
  expect(watch.deadline()).toBe(9_000);
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [] }, 7_000);
  expect(watch.deadline()).toBeUndefined();
});
