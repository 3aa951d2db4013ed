import { expect, test } from "bun:test";
import { BroadcastQueue, subjectOf, updateBytes } from "./broadcast-queue.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import type { Update } from "./protocol.ts";

const member: MemberRecord = {
  id: "a",
  name: "a",
  addresses: ["10.0.0.1:7440"],
  incarnation: 2,
  status: "alive",
  meta: {
    version: "1",
    architecture: "x86_64",
    capacityCpuMillis: 1,
    capacityMemoryBytes: 1,
    freeCpuMillis: 1,
    freeMemoryBytes: 1,
    protocolVersions: [1, 1],
  },
};

function left(id: string, incarnation = 0): Update {
  return { kind: "left", id, incarnation };
}

test("sends the least transmitted updates first, newest first on a tie, and drops them at the retransmit limit", () => {
  const queue = new BroadcastQueue();
  for (const id of ["a", "b", "c"]) queue.push(left(id));
  const two = updateBytes(left("a")) * 2;
  expect(queue.take(two, 2).map(subjectOf)).toEqual(["c", "b"]);
  expect(queue.take(two, 2).map(subjectOf)).toEqual(["a", "c"]);
  expect(queue.take(two, 2).map(subjectOf)).toEqual(["b", "a"]);
  expect(queue.size).toBe(0);
});

test("a newer update about a member replaces the older one", () => {
  const queue = new BroadcastQueue();
  queue.push(left("a", 1));
  queue.take(1000, 5);
  queue.push(left("a", 2));
  expect(queue.take(1000, 1)).toEqual([left("a", 2)]);
  expect(queue.size).toBe(0);
});

test("a full queue drops the most transmitted update", () => {
  const queue = new BroadcastQueue();
  queue.push(left("first"));
  queue.take(1000, 5);
  for (let i = 0; i < 1024; i++) queue.push(left(`m${i}`));
  expect(queue.size).toBe(1024);
  expect(queue.take(1_000_000, 5).map(subjectOf)).not.toContain("first");
});

test("deaths, suspicions and refutations are sent before ordinary alive updates", () => {
  const queue = new BroadcastQueue();
  const alive = (id: string): Update => ({ kind: "alive", record: { ...member, id } });
  queue.push(left("dead"));
  queue.push({ kind: "suspect", id: "slow", incarnation: 1, accuser: "b", evidence: 2 });
  for (const id of ["a", "b", "slow"]) queue.push(alive(id));
  expect(queue.take(10_000, 2).map(subjectOf)).toEqual(["slow", "dead", "b", "a"]);
  expect(queue.take(10_000, 3).map(subjectOf)).toEqual(["slow", "dead", "b", "a"]);
});
