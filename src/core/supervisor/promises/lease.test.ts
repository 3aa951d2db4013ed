import { describe, expect, test } from "bun:test";
import { leaseMs, stopMarginMs } from "../../../model/cohort/lease.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { supervisorDefaults } from "../options.ts";
import { Harness } from "../testing/harness.ts";

const { leaseRenewMs: leaseAskMs, leaseMessageDelayMs: leaseWordMs } = supervisorDefaults;
const leaseEndMs = stopMarginMs(leaseMs);

function exclusive(): Harness {
  return new Harness(singleContainer({ image: "web" }), { guarantee: "exclusive" });
}

/** Returns a harness with a running instance whose lease starts at time 0. */
function running(): Harness {
  const harness = exclusive()
    .settle()
    .feed({ kind: "leased", promise: "g/1", requestedAt: 0, durationMs: leaseMs })
    .settle();
  expect(harness.requested).toEqual(["ensure-image main", "attach", "create main", "start main"]);
  return harness;
}

describe("K12: an exclusive instance", () => {
  test("pulls its image and creates its network without a lease, but needs one to start", () => {
    const harness = exclusive().settle();
    expect(harness.requested).toEqual(["ensure-image main", "attach"]);
    harness.at(leaseWordMs);
    expect(harness.report.message).toContain("waits for its lease");
    // A lease counts from the time of the request, so this one has almost expired.
    harness
      .at(leaseMs)
      .feed({ kind: "leased", promise: "g/1", requestedAt: leaseEndMs, durationMs: leaseMs });
    expect(harness.requested).toEqual([]);
    harness
      .feed({ kind: "leased", promise: "g/1", requestedAt: leaseEndMs + 1, durationMs: leaseMs })
      .settle();
    expect(harness.requested).toEqual(["create main", "start main"]);
    expect(harness.report.message).toBeUndefined();
  });

  test("keeps running while its lease is renewed", () => {
    const harness = running();
    for (let now = leaseAskMs; now < 10 * leaseMs; now += leaseAskMs) {
      harness.at(now);
      expect(harness.leaseRequests).toEqual([now]);
      harness.feed({ kind: "leased", promise: "g/1", requestedAt: now, durationMs: leaseMs });
    }
    expect(harness.phases).toEqual(["main running ready"]);
  });

  test("is stopped before its lease expires, is killed at expiry, and restarts with the next lease", () => {
    const harness = running();
    harness.at(leaseMs - leaseEndMs - 1);
    expect(harness.requested).toEqual([]);
    harness.at(leaseMs - leaseEndMs).settle();
    expect(harness.requested).toEqual(["stop main"]);
    harness.at(leaseMs).settle();
    expect(harness.requested).toEqual(["kill main"]);
    harness.ended("main", 137);
    expect(harness.report.message).toContain("its lease ended");
    harness.at(3 * leaseMs).settle();
    expect(harness.requested).toEqual([]);
    harness.feed({ kind: "leased", promise: "g/1", requestedAt: 3 * leaseMs, durationMs: leaseMs }).settle();
    expect(harness.requested).toEqual(["create main", "start main"]);
  });

  test("has no crash backoff after an expired lease, and keeps the backoff of its own crashes", () => {
    const harness = running().ended("main", 1).settle();
    let now = 0;
    for (let attempt = 1; attempt <= 4; attempt++) {
      now += leaseMs - leaseEndMs;
      harness.at(now).settle().ended("main", 143, attempt).settle();
      harness.feed({ kind: "leased", promise: "g/1", requestedAt: now, durationMs: leaseMs }).settle();
      expect(harness.phases).toEqual(["main running ready"]);
    }
    expect(harness.ended("main", 1, 5).settle().phases).toEqual(["main backoff"]);
    expect(harness.at(now + supervisorDefaults.backoffMinMs).settle().phases).toEqual(["main running ready"]);
  });

  test("is given up when its lease runs out because the node cannot record the renewals", () => {
    const failed = { kind: "lease-failed", promise: "g/1", message: "ENOSPC" } as const;
    const harness = running().at(leaseAskMs).feed(failed).settle();
    expect(harness.phases).toEqual(["main running ready"]);
    harness
      .at(leaseMs - leaseEndMs)
      .settle()
      .ended("main", 0);
    expect(harness.report.message).toContain("the node cannot record the lease: ENOSPC");
    harness.feed(failed).settle();
    expect(harness.report.message).toStartWith("this machine cannot run it: the node cannot record");
  });

  test("does not blame the voters if the agent never asked them", () => {
    const harness = running().at(leaseMs).settle();
    harness.ended("main", 137);
    expect(harness.report.message).toContain("the agent could not ask for a renewal");
  });

  test("keeps running after an agent restart for as long as the previous agent's lease could last", () => {
    const harness = running();
    harness.at(1_000).restart([harness.observed("main", "running")]);
    expect(harness.leaseRequests).toEqual([1_000]);
    harness.at(1_000 + leaseMs - leaseEndMs - 1);
    expect(harness.requested).toEqual([]);
    harness.at(1_000 + leaseMs - leaseEndMs);
    expect(harness.requested).toEqual(["stop main"]);
  });

  test("is restarted under on-failure if the guard stopped it, although it exited with 0", () => {
    const template = singleContainer({ image: "web" }, { restart: "on-failure" });
    const harness = new Harness(template, { guarantee: "exclusive" }).settle();
    harness.feed({ kind: "leased", promise: "g/1", requestedAt: 0, durationMs: leaseMs }).settle();
    harness.restart([{ ...harness.observed("main", "exited"), exitCode: 0, isStoppedByGuard: true }]);
    expect(harness.report.message).toContain("its lease ended: the agent was not running");
    harness.feed({ kind: "leased", promise: "g/1", requestedAt: 0, durationMs: leaseMs }).settle();
    expect(harness.phases).toEqual(["main running ready"]);
  });

  test("keeps the cause of its exit if it completes while a renewal is pending", () => {
    const job = singleContainer({ image: "job" }, { restart: "never" });
    const harness = new Harness(job, { guarantee: "exclusive" }).settle();
    harness.feed({ kind: "leased", promise: "g/1", requestedAt: 0, durationMs: leaseMs }).settle();
    harness
      .at(leaseAskMs)
      .ended("main", 3)
      .settle()
      .at(2 * leaseMs);
    expect<unknown>(harness.report.message).toBe("exited with 3");
  });

  test("requests no lease after it has completed", () => {
    const job = singleContainer({ image: "job" }, { restart: "never" });
    const harness = new Harness(job, { guarantee: "exclusive" }).settle();
    harness
      .feed({ kind: "leased", promise: "g/1", requestedAt: 0, durationMs: leaseMs })
      .settle()
      .ended("main", 0);
    expect(harness.leaseRequests).toEqual([0]);
    harness.at(leaseAskMs).at(leaseMs);
    expect(harness.leaseRequests).toEqual([]);
  });
});
