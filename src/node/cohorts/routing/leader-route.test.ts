import { expect, test } from "bun:test";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";
import { callLeader, callLeaderForUser, type LeaderResponse } from "./leader-route.ts";

const record: CohortRecord = {
  deployment: "d",
  namespace: "default",
  name: "web",
  group: "d.1.00000000",
  epoch: 1,
  version: 1,
  founder: "a",
  voters: ["a", "b", "c"],
  deleted: false,
};

/** A fake clock on which every pause ends immediately and advances the time. */
class QuickClock implements Clock {
  time = 0;

  now(): number {
    return this.time;
  }

  wallMs(): number {
    return this.time;
  }

  at(when: number, callback: () => void): () => void {
    queueMicrotask(() => {
      this.time = Math.max(this.time, when);
      callback();
    });
    return () => {};
  }
}

async function route(
  leader: NodeId | undefined,
  responses: (node: NodeId, asked: number) => LeaderResponse<string>,
): Promise<{ asked: NodeId[]; outcome: Awaited<ReturnType<typeof callLeader<string>>> }> {
  const clock = new QuickClock();
  const asked: NodeId[] = [];
  const cohortMembers = { get: () => ({ leader }) };
  const outcome = await callLeader(
    { clock, cohortMembers, peers: { leewayMs: 0 } },
    record,
    1_000,
    async (node, timeoutMs) => {
      expect(timeoutMs).toBeGreaterThan(0);
      clock.time += 10;
      asked.push(node);
      return responses(node, asked.length);
    },
  );
  return { asked, outcome };
}

test("the leader known to the local member is tried first", async () => {
  const { asked, outcome } = await route("c", () => ({ kind: "done", value: "yes" }));
  expect(asked).toEqual(["c"]);
  expect(outcome).toEqual({ ok: true, value: "yes" });
});

test("a leader hint is followed before the next voter is tried", async () => {
  const { asked } = await route(undefined, (node) =>
    node === "z" ? { kind: "done", value: "yes" } : { kind: "not-steward", steward: "z" },
  );
  expect(asked).toEqual(["a", "z"]);
});

test("circular hints terminate, and routing waits for an election", async () => {
  const { asked, outcome } = await route(undefined, (node, count) => {
    if (count > 7) return { kind: "done", value: node };
    return { kind: "not-steward", steward: node === "a" ? "b" : "a" };
  });
  expect(asked.slice(0, 3)).toEqual(["a", "b", "c"]);
  expect(outcome.ok).toBe(true);
});

test("the cohort record is reported as stale when no voter knows the group", async () => {
  const { asked, outcome } = await route(undefined, () => ({ kind: "unknown-group" }));
  expect(asked).toEqual(["a", "b", "c"]);
  expect(outcome).toMatchObject({ ok: false, error: { isStale: true } });
});

test("routing fails at the deadline, with each node's last response", async () => {
  const { outcome } = await route(undefined, (node) =>
    node === "a" ? { kind: "unknown-group" } : { kind: "failed", reason: `${node} is silent` },
  );
  expect(outcome).toMatchObject({ ok: false, error: { isStale: false, mayBeDone: false } });
  if (outcome.ok) return;
  expect([...outcome.error.tried]).toEqual([
    ["a", "unknown-group"],
    ["b", "b is silent"],
    ["c", "c is silent"],
  ]);
});

test("a request that may have arrived without a response is reported as possibly applied", async () => {
  const { outcome } = await route(undefined, (node) =>
    node === "b" ? { kind: "failed", reason: "no answer", mayBeDone: true } : { kind: "not-steward" },
  );
  expect(outcome).toMatchObject({ ok: false, error: { mayBeDone: true } });
});

test.each([
  [["a", "b"], 4_950],
  [["a"], 1_950],
])(
  "when %j of three voters respond and none leads, a user request waits %d ms",
  async (answering, waitMs) => {
    const clock = new QuickClock();
    const ports = {
      clock,
      cohortMembers: { get: () => undefined },
      peers: { leewayMs: 0 },
      view: { member: () => undefined },
    };
    const outcome = await callLeaderForUser(ports, record, async (node) =>
      answering.includes(node) ? { kind: "not-steward" } : { kind: "failed", reason: "refused" },
    );
    expect(outcome.ok).toBe(false);
    expect(clock.time).toBeWithin(waitMs - 50, waitMs + 1);
  },
);
