import { expect, test } from "bun:test";
import { majorityDefaults, MajorityWatch, type WatchedCohort } from "./majority-watch.ts";

const options = { ...majorityDefaults, waitMs: 5_000 };
const web: WatchedCohort = {
  ...{ deployment: "web", group: "web.1.a", voterSets: [["a", "b", "c"]] },
  ...{ recoveryOrder: ["c"], isMember: true },
};

/** Returns the watch of a node (c by default) that has seen all other nodes alive. */
function watching(self = "c"): MajorityWatch {
  const watch = new MajorityWatch(self, options, 0);
  watch.step({ kind: "fleet", alive: ["a", "b", "c", "d"], dead: [], cohorts: [] }, 0);
  return watch;
}

test("A1: two dead voters of three trigger recovery, and one does not", () => {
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

test("A1: losing half of an even number of voters, or the only voter, is a quorum loss", () => {
  const four = { ...web, voterSets: [["a", "b", "c", "d"]] };
  const watch = watching();
  watch.step({ kind: "fleet", alive: ["c", "d"], dead: ["a", "b"], cohorts: [four] }, 0);
  expect(watch.deadline()).toBe(5_000);
  const two = watching();
  two.step({ kind: "fleet", alive: ["c"], dead: ["a"], cohorts: [{ ...web, voterSets: [["a"]] }] }, 0);
  expect(two.deadline()).toBe(5_000);
});

test("A2: a node that has seen no peer since it started waits for minutes", () => {
  const watch = new MajorityWatch("c", options, 0);
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 100);
  expect(watch.deadline()).toBe(305_000);
  watch.step({ kind: "fleet", alive: ["a", "c"], dead: ["b"], cohorts: [web] }, 200);
  expect(watch.deadline()).toBeUndefined();
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 300_000);
  expect(watch.deadline()).toBe(305_000);
});

test("A3: a voter that returns in time cancels the recovery, and its next death restarts the timer", () => {
  const watch = watching();
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 0);
  watch.step({ kind: "fleet", alive: ["b", "c"], dead: ["a"], cohorts: [web] }, 4_000);
  expect(watch.deadline()).toBeUndefined();
  watch.step({ kind: "fleet", alive: ["c"], dead: ["a", "b"], cohorts: [web] }, 4_500);
  expect(watch.deadline()).toBe(9_500);
});

test("A4: the second member waits for its turn, and directory nodes wait for members", () => {
  const dead = ["a", "b"];
  const second = watching();
  second.step({ kind: "fleet", alive: [], dead, cohorts: [{ ...web, recoveryOrder: ["d", "c"] }] }, 0);
  expect(second.deadline()).toBe(6_000);
  const directoryNode = watching();
  directoryNode.step({ kind: "fleet", alive: [], dead, cohorts: [{ ...web, isMember: false }] }, 0);
  expect(directoryNode.deadline()).toBe(6_000);
});

test("a failed attempt is retried while the quorum is still lost", () => {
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
