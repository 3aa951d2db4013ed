import { describe, expect, test } from "bun:test";
import type { NodeId, PromiseId } from "../../model/ids.ts";
import { leaseWaitMs } from "../../model/lease.ts";
import { absentSeq } from "../../model/promise.ts";
import { singleContainer } from "../../model/template.ts";
import { Bench, running, specOf } from "./testing/bench.ts";

const exclusive = { ...specOf(2), guarantee: "exclusive" } as const;

/** Requests leases for the node's promises and returns those that the leader grants. */
function granted(bench: Bench, node: NodeId, promises: readonly PromiseId[]): readonly PromiseId[] {
  bench.effects = [];
  bench.feed({ kind: "lease-asked", ask: 1, node, promises });
  return bench.took("leases-granted").flatMap((one) => one.promises);
}

describe("H27: the slot of an exclusive deployment", () => {
  test("is reassigned when the lease of a lost node expires, and not before", () => {
    const bench = running(exclusive);
    bench.pass(60_000);
    expect(granted(bench, "c", ["g/2", "g/1", "g/9"])).toEqual(["g/2"]);
    bench.pass(1_000).members({ dead: ["c"] });
    bench.pass(leaseWaitMs - 1_001);
    expect(bench.places()).toEqual(["g/1 0@b promised", "g/2 1@c promised"]);
    expect(bench.took("call")).toEqual([]);
    bench.pass(1);
    expect(bench.places()).toEqual(["g/1 0@b promised", "g/2 1@c broken"]);
    expect(bench.took("call").length).toBeGreaterThan(0);
  });

  test("gets no lease renewal on a dead node, or while its promise is being broken", () => {
    const bench = running(exclusive);
    bench.pass(60_000);
    bench.holdsLog = true;
    bench.members({ dead: ["c"] });
    expect(granted(bench, "c", ["g/2"])).toEqual([]);
    // The break has been proposed, and the node returns before it is committed.
    bench.members({ alive: ["c"] });
    expect(granted(bench, "c", ["g/2"])).toEqual([]);
    bench.commit();
    expect(granted(bench, "c", ["g/2"])).toEqual([]);
    expect(granted(bench, "b", ["g/1"])).toEqual(["g/1"]);
  });

  test("is not reassigned by a new leader until the previous leader's leases have expired", () => {
    const bench = running(exclusive);
    bench
      .pass(60_000)
      .lead()
      .members({ dead: ["c"] });
    bench.pass(leaseWaitMs - 1);
    expect(bench.places()).toContain("g/2 1@c promised");
    bench.pass(1);
    expect(bench.places()).toContain("g/2 1@c broken");
  });

  test("is freed after its lease expires if the node does not report the promise", () => {
    const bench = running(exclusive);
    bench.lead();
    for (const { to, inquiry } of bench.took("inquire"))
      bench.feed({ kind: "report", node: to, reports: [], inquiry });
    bench.pass(leaseWaitMs - 1);
    expect(bench.places()).toEqual(["g/1 0@b promised", "g/2 1@c promised"]);
    expect(granted(bench, "c", ["g/2"])).toEqual([]);
    bench.pass(1);
    expect(bench.places()).toEqual(["g/1 0@b broken", "g/2 1@c broken"]);
  });

  test("stays occupied if a rolled-back promise table lacks the promise, and is freed when the replica stops", () => {
    const bench = running({ ...exclusive, replicas: 1 });
    expect(granted(bench, "b", ["g/1"])).toEqual(["g/1"]);
    bench.report("b", "g/1", absentSeq, "stopped");
    expect(bench.places()).toEqual(["g/1 0@b promised"]);
    bench.report("b", "g/1", 2, "stopped");
    expect(bench.places()).toEqual(["g/2 0@c awarded"]);
  });

  test("is emptied before the next replica starts, in a drain and in an update", () => {
    const bench = running({ ...exclusive, replicas: 1 });
    bench.pass(60_000).members({ leaving: ["b"] });
    expect(bench.places()).toEqual(["g/1 0@b releasing"]);
    bench.report("b", "g/1", 2, "stopped").offers({ a: 1, b: 0, c: 0 }).promiseAll();
    expect(bench.places()).toEqual(["g/2 0@a promised"]);
    bench.report("a", "g/2", 1, "running").pass(60_000);
    bench.effects = [];
    const spec = { ...specOf(1, "web:2"), guarantee: "exclusive" } as const;
    const change = { kind: "declare", spec, templateHash: "web:2", createOnly: false } as const;
    bench.feed({ kind: "request", requestId: "next", change });
    for (const { to, replaces } of bench.took("prepare"))
      bench.feed({ kind: "prepare-answer", node: to, replaces, answer: { kind: "ready" } });
    expect(bench.places()).toEqual(["g/2 0@a releasing"]);
  });
});

test("a deleted deployment gets no more leases", () => {
  const bench = running(exclusive);
  expect(granted(bench, "c", ["g/2"])).toEqual(["g/2"]);
  bench.feed({ kind: "request", requestId: "gone", change: { kind: "delete" } });
  expect(granted(bench, "c", ["g/2"])).toEqual([]);
});

test("a successor cohort grants no lease until the previous cohort's leases have expired", () => {
  const bench = new Bench(["a", "b"], { ...exclusive, replicas: 1 }, ["a"], 2).lead();
  bench
    .offers({ a: 0, b: 1 })
    .promiseAll()
    .pass(leaseWaitMs - 1);
  expect(granted(bench, "b", ["g/1"])).toEqual([]);
  bench.pass(1);
  expect(granted(bench, "b", ["g/1"])).toEqual(["g/1"]);
});

test("a deployment cannot become exclusive while replicas without a lease may still run", () => {
  const bench = running();
  const ask = (requestId: string, spec = exclusive): unknown => {
    bench.effects = [];
    const template = singleContainer({ image: "web:1" });
    const change = { kind: "declare", spec: { ...spec, template }, templateHash: "web:1", createOnly: false };
    bench.feed({ kind: "request", requestId, change: { ...change, kind: "declare" } });
    return bench.took("reply")[0]?.outcome;
  };
  expect(ask("one")).toMatchObject({ ok: false, error: { code: "conflict" } });
  bench.members({ dead: ["b", "c"] });
  bench.feed({ kind: "request", requestId: "stop", change: { kind: "scale", replicas: 0 } });
  expect(ask("two")).toMatchObject({ ok: false, error: { message: expect.stringContaining("lost") } });
  bench.members({ alive: ["b", "c"] });
  bench.report("b", "g/1", 2, "stopped").report("c", "g/2", 2, "stopped");
  expect(ask("three")).toMatchObject({ ok: true });
});
