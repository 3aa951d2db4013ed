import { describe, expect, test } from "bun:test";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { leaseWaitMs } from "../../../model/cohort/lease.ts";
import { absentSeq } from "../../../model/cohort/promise.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { Harness, running, specOf } from "../testing/harness.ts";

const exclusive = { ...specOf(2), guarantee: "exclusive" } as const;

/** Requests leases for the node's promises and returns those that the leader grants. */
function granted(harness: Harness, node: NodeId, promises: readonly PromiseId[]): readonly PromiseId[] {
  harness.effects = [];
  harness.feed({ kind: "lease-asked", request: 1, node, promises });
  return harness.takeEffects("leases-granted").flatMap((one) => one.promises);
}

describe("H27: the slot of an exclusive deployment", () => {
  test("is reassigned when the lease of a lost node expires, and not before", () => {
    const harness = running(exclusive);
    harness.pass(60_000);
    expect(granted(harness, "c", ["g/2", "g/1", "g/9"])).toEqual(["g/2"]);
    harness.pass(1_000).members({ dead: ["c"] });
    harness.pass(leaseWaitMs - 1_001);
    expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c promised"]);
    expect(harness.takeEffects("call")).toEqual([]);
    harness.pass(1);
    expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c broken"]);
    expect(harness.takeEffects("call").length).toBeGreaterThan(0);
  });

  test("gets no lease renewal on a dead node, or while its promise is being broken", () => {
    const harness = running(exclusive);
    harness.pass(60_000);
    harness.holdsLog = true;
    harness.members({ dead: ["c"] });
    expect(granted(harness, "c", ["g/2"])).toEqual([]);
    // The break has been proposed, and the node returns before it is committed.
    harness.members({ alive: ["c"] });
    expect(granted(harness, "c", ["g/2"])).toEqual([]);
    harness.commit();
    expect(granted(harness, "c", ["g/2"])).toEqual([]);
    expect(granted(harness, "b", ["g/1"])).toEqual(["g/1"]);
  });

  test("is not reassigned by a new leader until the previous leader's leases have expired", () => {
    const harness = running(exclusive);
    harness
      .pass(60_000)
      .lead()
      .members({ dead: ["c"] });
    harness.pass(leaseWaitMs - 1);
    expect(harness.places()).toContain("g/2 1@c promised");
    harness.pass(1);
    expect(harness.places()).toContain("g/2 1@c broken");
  });

  test("is freed after its lease expires if the node does not report the promise", () => {
    const harness = running(exclusive);
    harness.lead();
    for (const { to, inquiry } of harness.takeEffects("inquire"))
      harness.feed({ kind: "report", node: to, reports: [], inquiry });
    harness.pass(leaseWaitMs - 1);
    expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c promised"]);
    expect(granted(harness, "c", ["g/2"])).toEqual([]);
    harness.pass(1);
    expect(harness.places()).toEqual(["g/1 0@b broken", "g/2 1@c broken"]);
  });

  test("stays occupied if a rolled-back promise table lacks the promise, and is freed when the replica stops", () => {
    const harness = running({ ...exclusive, replicas: 1 });
    expect(granted(harness, "b", ["g/1"])).toEqual(["g/1"]);
    harness.report("b", "g/1", absentSeq, "stopped");
    expect(harness.places()).toEqual(["g/1 0@b promised"]);
    harness.report("b", "g/1", 2, "stopped");
    expect(harness.places()).toEqual(["g/2 0@c awarded"]);
  });

  test("is emptied before the next replica starts, in a drain and in an update", () => {
    const harness = running({ ...exclusive, replicas: 1 });
    harness.pass(60_000).members({ leaving: ["b"] });
    expect(harness.places()).toEqual(["g/1 0@b releasing"]);
    harness.report("b", "g/1", 2, "stopped").offers({ a: 1, b: 0, c: 0 }).promiseAll();
    expect(harness.places()).toEqual(["g/2 0@a promised"]);
    harness.report("a", "g/2", 1, "running").pass(60_000);
    harness.effects = [];
    const spec = { ...specOf(1, "web:2"), guarantee: "exclusive" } as const;
    const change = { kind: "declare", spec, templateHash: "web:2", createOnly: false } as const;
    harness.feed({ kind: "request", requestId: "next", change });
    for (const { to, replaces, templateHash } of harness.takeEffects("prepare"))
      harness.feed({ kind: "prepare-answer", node: to, replaces, templateHash, response: { kind: "ready" } });
    expect(harness.places()).toEqual(["g/2 0@a releasing"]);
  });
});

test("a deleted deployment gets no more leases", () => {
  const harness = running(exclusive);
  expect(granted(harness, "c", ["g/2"])).toEqual(["g/2"]);
  harness.feed({ kind: "request", requestId: "gone", change: { kind: "delete" } });
  expect(granted(harness, "c", ["g/2"])).toEqual([]);
});

test("a successor cohort grants no lease until the previous cohort's leases have expired", () => {
  const harness = new Harness(["a", "b"], { ...exclusive, replicas: 1 }, ["a"], 2).lead();
  harness
    .offers({ a: 0, b: 1 })
    .promiseAll()
    .pass(leaseWaitMs - 1);
  expect(granted(harness, "b", ["g/1"])).toEqual([]);
  harness.pass(1);
  expect(granted(harness, "b", ["g/1"])).toEqual(["g/1"]);
});

test("a deployment cannot become exclusive while replicas without a lease may still run", () => {
  const harness = running();
  const ask = (requestId: string, spec = exclusive): unknown => {
    harness.effects = [];
    const template = singleContainer({ image: "web:1" });
    const change = { kind: "declare", spec: { ...spec, template }, templateHash: "web:1", createOnly: false };
    harness.feed({ kind: "request", requestId, change: { ...change, kind: "declare" } });
    return harness.takeEffects("reply")[0]?.outcome;
  };
  expect(ask("one")).toMatchObject({ ok: false, error: { code: "conflict" } });
  harness.members({ dead: ["b", "c"] });
  harness.feed({ kind: "request", requestId: "stop", change: { kind: "scale", replicas: 0 } });
  expect(ask("two")).toMatchObject({ ok: false, error: { message: expect.stringContaining("lost") } });
  harness.members({ alive: ["b", "c"] });
  harness.report("b", "g/1", 2, "stopped").report("c", "g/2", 2, "stopped");
  expect(ask("three")).toMatchObject({ ok: true });
});

test("a lease duration changes only if the request names the logged one, and no other change is in flight", () => {
  const harness = running(exclusive);
  const ask = (node: NodeId, change: { ms: number; id: number; replaces: number }) => {
    const changes = [{ promise: "g/2", ...change }];
    harness.feed({ kind: "lease-asked", request: 1, node, promises: ["g/2"], changes });
    return harness.takeEffects("leases-granted")[0]?.durations;
  };
  const delayed = { ms: 20_000, id: 7, replaces: 0 };
  ask("b", delayed);
  harness.holdsLog = true;
  expect(ask("c", { ms: 75_000, id: 8, replaces: 0 })).toBeUndefined();
  expect(ask("c", delayed)).toBeUndefined();
  harness.commit();
  ask("c", delayed);
  harness.commit();
  expect(ask("c", delayed)).toEqual([{ promise: "g/2", ms: 75_000, id: 8 }]);
});
