import { expect, test } from "bun:test";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import {
  isRemovedFromCohort,
  isFailedBootstrap,
  judgeMember,
  mayBeForgotten,
  StalePromiseTracker,
  type KeptMember,
  type LookedUp,
} from "./leftovers.ts";

const [self, b, c] = ["a", "b", "c"].map((digit) => digit.repeat(32)) as [string, string, string];
const deployment = "d".repeat(32);
const record: CohortRecord = {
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
/** A record whose lineage id sorts earlier, and which therefore wins over `record`. */
const rival: CohortRecord = { ...record, group: `${deployment}.1.b0000001` };
const follower: KeptMember = {
  record,
  isLeader: false,
  isCurrentLeader: false,
  isLeaderless: false,
  isUntouched: false,
};
const leaderless: KeptMember = { ...follower, isLeaderless: true };
const judge = (member: KeptMember, living: CohortRecord | undefined) => judgeMember(member, living, self);

test("L1: a member that may hold data is dropped only if its cohort is permanently gone or has removed it", () => {
  expect(judge(follower, record)).toBe("keep");
  expect(judge(leaderless, record)).toBe("keep");
  expect(judge(leaderless, undefined)).toBe("keep");
  expect(judge(leaderless, rival)).toBe("stand-down");
  expect(judge(leaderless, { ...record, version: 2, deleted: true })).toBe("drop");
  // As long as the member has a leader, that leader completes the deletion.
  expect(judge(follower, { ...record, version: 2, deleted: true })).toBe("keep");
  expect(judge(leaderless, { ...record, version: 2, voters: [b, c] })).toBe("ask-leader");
  expect(isRemovedFromCohort(leaderless, false)).toBe(true);
  expect(isRemovedFromCohort(leaderless, true)).toBe(false);
  // The member's leader has sent a message since the poll.
  expect(isRemovedFromCohort(follower, false)).toBe(false);
});

test("a leader republishes a record that the directory lost, unless its cohort is still unconfirmed", () => {
  const leader = { ...follower, isLeader: true };
  expect(judge({ ...leader, isCurrentLeader: true }, undefined)).toBe("publish");
  expect(judge({ ...leader, isCurrentLeader: true, record: { ...record, version: 3 } }, record)).toBe(
    "publish",
  );
  expect(judge({ ...leader, isUntouched: true }, undefined)).toBe("keep");
});

test("L4: a leader that the directory does not list as a voter looks for the cohort's current leader", () => {
  const leader = { ...follower, isLeader: true, isCurrentLeader: true };
  const others = { ...record, version: 2, voters: [b, c] };
  expect(judge(leader, others)).toBe("ask-leader");
  expect(isRemovedFromCohort(leader, false)).toBe(true);
  expect(judge(leader, { ...record, version: 2 })).toBe("keep");
  expect(judge({ ...leader, isCurrentLeader: false }, others)).toBe("keep");
});

test("F9: a new cohort that at least half of its voters do not know cannot have been acknowledged", () => {
  const untouched = { ...leaderless, isUntouched: true };
  expect(judge(untouched, undefined)).toBe("ask-voters");
  expect(isFailedBootstrap(untouched, 1)).toBe(false);
  expect(isFailedBootstrap(untouched, 2)).toBe(true);
  // A leader has written to the member since the other voters were polled.
  expect(isFailedBootstrap(leaderless, 2)).toBe(false);
});

test("L2: a promise is released when two consecutive scans find its cohort deposed or deleted", () => {
  const cohortRef = { group: record.group, epoch: 1, founder: b };
  const all = new Set([record.group]);
  const look = new StalePromiseTracker();
  const judged = (living: CohortRecord | undefined) =>
    [...look.judge(all, [{ cohortRef, living }]).values()].map((one) => one.living);
  expect(judged(rival)).toEqual([]);
  expect(judged(record)).toEqual([]);
  expect(judged(rival)).toEqual([]);
  // This scan did not look up the cohort.
  expect([...look.judge(all, [])]).toEqual([]);
  expect(judged(rival)).toEqual([rival]);
  const deleted = { ...record, deleted: true };
  expect(judged(deleted)).toEqual([deleted]);
  expect(judged(undefined)).toEqual([]);
  // The record is older than the promise's cohort: the directory has not learned of that cohort yet.
  const newer = { cohortRef: { group: `${deployment}.2.c0000001`, epoch: 2 }, living: record };
  const newerAlone = new Set([newer.cohortRef.group]);
  for (let times = 0; times < 3; times++) expect(look.judge(newerAlone, [newer]).size).toBe(0);
  // The cohort was recovered by nodes that had missed a deletion.
  const over = { ...newer, living: deleted, isForgotten: true };
  expect(look.judge(newerAlone, [{ ...over, isForgotten: false }]).size).toBe(0);
  expect([1, 2].map(() => look.judge(newerAlone, [over]).size)).toEqual([0, 1]);
});

test("L2: a recovered cohort's promise is released if its original lineage lost, even to a lower epoch", () => {
  const recovered = { group: `${deployment}.2.f0000001`, epoch: 2 };
  const twice = (looked: LookedUp) => {
    const look = new StalePromiseTracker();
    return [1, 2].flatMap(() => [...look.judge(new Set([recovered.group]), [looked]).values()]);
  };
  const cohortRef = { ...recovered, founder: c, first: record };
  expect(twice({ cohortRef, living: rival })).toEqual([{ living: rival, isDeposed: true }]);
  expect(twice({ cohortRef, living: record })).toEqual([]);
  // An old stored promise lacks the cohort's ancestry.
  expect(twice({ cohortRef: recovered, living: rival })).toEqual([]);
  expect(twice({ cohortRef: recovered, living: rival, isForgotten: true })).toEqual([
    { living: rival, isDeposed: false },
  ]);
});

test("A9: a current cohort without a leader may have been lost by its voters", () => {
  expect(mayBeForgotten(leaderless, record)).toBe(true);
  expect(mayBeForgotten(follower, record)).toBe(false);
  for (const living of [rival, undefined, { ...record, deleted: true }])
    expect(mayBeForgotten(leaderless, living)).toBe(false);
});
