import { expect, test } from "bun:test";
import type { Charter } from "../../../model/charter.ts";
import {
  isCountedOut,
  isUnfounded,
  judgeMember,
  mayBeForgotten,
  PromiseeLook,
  type KeptMember,
  type LookedUp,
} from "./leftovers.ts";

const [self, b, c] = ["a", "b", "c"].map((digit) => digit.repeat(32)) as [string, string, string];
const deployment = "d".repeat(32);
const charter: Charter = {
  deployment,
  namespace: "default",
  name: "web",
  group: `${deployment}.1.c0000001`,
  epoch: 1,
  version: 1,
  founder: b,
  voters: [self, b, c],
  deleted: false,
};
/** Of an earlier lineage than `charter`, which it deposes. */
const rival: Charter = { ...charter, group: `${deployment}.1.b0000001` };
const follower: KeptMember = {
  charter,
  isSteward: false,
  isCurrentSteward: false,
  isHeadless: false,
  isUntouched: false,
};
const headless: KeptMember = { ...follower, isHeadless: true };
const judge = (member: KeptMember, living: Charter | undefined) => judgeMember(member, living, self);

test("L1: a member that may hold something is dropped only when its cohort is dead for good, or does not count it", () => {
  expect(judge(follower, charter)).toBe("keep");
  expect(judge(headless, charter)).toBe("keep");
  expect(judge(headless, undefined)).toBe("keep");
  expect(judge(headless, rival)).toBe("stand-down");
  expect(judge(headless, { ...charter, version: 2, deleted: true })).toBe("drop");
  // While it hears of a steward, that one takes the deletion through.
  expect(judge(follower, { ...charter, version: 2, deleted: true })).toBe("keep");
  expect(judge(headless, { ...charter, version: 2, voters: [b, c] })).toBe("ask-steward");
  expect(isCountedOut(headless, false)).toBe(true);
  expect(isCountedOut(headless, true)).toBe(false);
  // Its steward sent something since it was asked.
  expect(isCountedOut(follower, false)).toBe(false);
});

test("a steward publishes the charter that the guardians lost, but for one that has yet to hear whether it may", () => {
  const steward = { ...follower, isSteward: true };
  expect(judge({ ...steward, isCurrentSteward: true }, undefined)).toBe("publish");
  expect(judge({ ...steward, isCurrentSteward: true, charter: { ...charter, version: 3 } }, charter)).toBe(
    "publish",
  );
  expect(judge({ ...steward, isUntouched: true }, undefined)).toBe("keep");
});

test("L4: a steward that has no vote any more asks who leads the cohort now", () => {
  const steward = { ...follower, isSteward: true, isCurrentSteward: true };
  const others = { ...charter, version: 2, voters: [b, c] };
  expect(judge(steward, others)).toBe("ask-steward");
  expect(isCountedOut(steward, false)).toBe(true);
  expect(judge(steward, { ...charter, version: 2 })).toBe("keep");
  expect(judge({ ...steward, isCurrentSteward: false }, others)).toBe("keep");
});

test("F9: a founding that at least half of the voters do not know cannot have been acknowledged", () => {
  const untouched = { ...headless, isUntouched: true };
  expect(judge(untouched, undefined)).toBe("ask-voters");
  expect(isUnfounded(untouched, 1)).toBe(false);
  expect(isUnfounded(untouched, 2)).toBe(true);
  // Some steward has written to it since the others were asked.
  expect(isUnfounded(headless, 2)).toBe(false);
});

test("L2: a promise is let go when two looks in a row find its cohort deposed or deleted", () => {
  const promisee = { group: charter.group, epoch: 1, founder: b };
  const all = new Set([charter.group]);
  const look = new PromiseeLook();
  const judged = (living: Charter | undefined) =>
    [...look.judge(all, [{ promisee, living }]).values()].map((one) => one.living);
  expect(judged(rival)).toEqual([]);
  expect(judged(charter)).toEqual([]);
  expect(judged(rival)).toEqual([]);
  // This time it was not looked up.
  expect([...look.judge(all, [])]).toEqual([]);
  expect(judged(rival)).toEqual([rival]);
  const deleted = { ...charter, deleted: true };
  expect(judged(deleted)).toEqual([deleted]);
  expect(judged(undefined)).toEqual([]);
  // Older than what was promised to: the guardians have yet to hear of its cohort.
  const newer = { promisee: { group: `${deployment}.2.c0000001`, epoch: 2 }, living: charter };
  const newerAlone = new Set([newer.promisee.group]);
  for (let times = 0; times < 3; times++) expect(look.judge(newerAlone, [newer]).size).toBe(0);
  // It was founded anew without having heard of a deletion.
  const over = { ...newer, living: deleted, isForgotten: true };
  expect(look.judge(newerAlone, [{ ...over, isForgotten: false }]).size).toBe(0);
  expect([1, 2].map(() => look.judge(newerAlone, [over]).size)).toEqual([0, 1]);
});

test("L2: what was founded anew is let go for the lineage that its first one lost to, though that has a smaller epoch", () => {
  const anew = { group: `${deployment}.2.f0000001`, epoch: 2 };
  const twice = (looked: LookedUp) => {
    const look = new PromiseeLook();
    return [1, 2].flatMap(() => [...look.judge(new Set([anew.group]), [looked]).values()]);
  };
  const promisee = { ...anew, founder: c, first: charter };
  expect(twice({ promisee, living: rival })).toEqual([{ living: rival, isDeposed: true }]);
  expect(twice({ promisee, living: charter })).toEqual([]);
  // A steward of an earlier release has not said where it comes from.
  expect(twice({ promisee: anew, living: rival })).toEqual([]);
  expect(twice({ promisee: anew, living: rival, isForgotten: true })).toEqual([
    { living: rival, isDeposed: false },
  ]);
});

test("A9: a living cohort without a steward may be forgotten", () => {
  expect(mayBeForgotten(headless, charter)).toBe(true);
  expect(mayBeForgotten(follower, charter)).toBe(false);
  for (const living of [rival, undefined, { ...charter, deleted: true }])
    expect(mayBeForgotten(headless, living)).toBe(false);
});
