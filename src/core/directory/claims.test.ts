import { expect, test } from "bun:test";
import { Claims } from "./claims.ts";
import type { DirectoryRecord } from "./record.ts";

function cohortRecordOf(founder: string): DirectoryRecord {
  const names = { deployment: "d", namespace: "default", name: "web", group: `d.1.${founder}` };
  const cohortRecord = { ...names, epoch: 1, version: 1, founder, voters: ["a", "b", "c"], deleted: false };
  return { kind: "charter", key: "d", entries: [cohortRecord] };
}

const own = { record: cohortRecordOf("a"), isPublished: false };
const other = { record: cohortRecordOf("b"), isPublished: false };

const nothing = () => undefined;

function asked(): Claims {
  const claims = new Claims({ claimMs: 5_000, getTimeoutMs: 300 });
  claims.start(1, { requestId: 7, record: own.record, waitingFor: new Set(["b", "c"]) }, own, 0);
  return claims;
}

test("a claim succeeds after the timeout when directory nodes do not respond", () => {
  const claims = asked();
  expect(claims.takeFinished(299, nothing)).toEqual([]);
  expect(claims.takeFinished(300, nothing)).toEqual([{ requestId: 7, ...own, isCertain: false }]);
});

test("a released reservation stays if a rival has seen it, so that all claimants count the same votes", () => {
  const directoryNode = new Claims({ claimMs: 5_000, getTimeoutMs: 300 });
  const ownerFor = (founder: string, now: number) =>
    directoryNode.admit(cohortRecordOf(founder), undefined, now);
  expect([ownerFor("a", 0), ownerFor("b", 1), ownerFor("a", 2)]).toEqual([own, own, own]);
  directoryNode.release(own.record);
  expect(ownerFor("c", 3)).toEqual(own);
  expect(ownerFor("b", 5_002)).toEqual(other);
});

test("a directory node refuses a claim if it has a rival's published record, even one that would lose the merge", () => {
  const directoryNode = new Claims({ claimMs: 5_000, getTimeoutMs: 300 });
  expect(directoryNode.admit(own.record, other.record, 0)).toEqual({
    record: other.record,
    isPublished: true,
  });
});

test("after a pause, the claiming node reads the queued responses before it decides", () => {
  const claims = asked();
  expect(claims.takeFinished(1_500, nothing)).toEqual([]);
  expect(claims.deadline()).toBe(1_800);
  for (const directoryNode of ["b", "c"]) claims.recordResponse(1, directoryNode, other);
  expect(claims.takeFinished(1_501, nothing)).toEqual([{ requestId: 7, ...other, isCertain: false }]);
});

test("the merge winner of two published records is chosen, even if it arrived during the claim", () => {
  const published = (record: DirectoryRecord) => ({ record, isPublished: true });
  const directoryNode = new Claims({ claimMs: 5_000, getTimeoutMs: 300 });
  expect(directoryNode.admit(own.record, own.record, 0)).toEqual(published(own.record));
  const early = asked();
  for (const [from, record] of [
    ["b", other.record],
    ["c", own.record],
  ] as const)
    early.recordResponse(1, from, published(record));
  expect(early.takeFinished(1, nothing)).toMatchObject([{ ...published(own.record), isCertain: false }]);
  const late = asked();
  for (const from of ["b", "c"]) late.recordResponse(1, from, published(other.record));
  expect(late.takeFinished(1, () => own.record)).toMatchObject([
    { ...published(own.record), isCertain: false },
  ]);
});
