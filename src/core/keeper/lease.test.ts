import { describe, expect, test } from "bun:test";
import { leaseMs } from "../../model/lease.ts";
import { singleContainer } from "../../model/template.ts";
import { supervisorDefaults } from "./options.ts";
import { Bench } from "./testing/bench.ts";

const { leaseAskMs, leaseEndMs, leaseWordMs } = supervisorDefaults;

function exclusive(): Bench {
  return new Bench(singleContainer({ image: "web" }), { guarantee: "exclusive" });
}

/** Returns a harness with a running instance whose lease starts at time 0. */
function running(): Bench {
  const bench = exclusive().settle().feed({ kind: "leased", promise: "g/1", askedAt: 0 }).settle();
  expect(bench.said).toEqual(["ensure-image main", "attach", "create main", "start main"]);
  return bench;
}

describe("K12: an exclusive instance", () => {
  test("pulls its image and creates its network without a lease, but needs one to start", () => {
    const bench = exclusive().settle();
    expect(bench.said).toEqual(["ensure-image main", "attach"]);
    bench.at(leaseWordMs);
    expect(bench.report.message).toContain("waits for its lease");
    // A lease counts from the time of the request, so this one has almost expired.
    bench.at(leaseMs).feed({ kind: "leased", promise: "g/1", askedAt: leaseEndMs });
    expect(bench.said).toEqual([]);
    bench.feed({ kind: "leased", promise: "g/1", askedAt: leaseEndMs + 1 }).settle();
    expect(bench.said).toEqual(["create main", "start main"]);
    expect(bench.report.message).toBeUndefined();
  });

  test("keeps running while its lease is renewed", () => {
    const bench = running();
    for (let now = leaseAskMs; now < 10 * leaseMs; now += leaseAskMs) {
      bench.at(now);
      expect(bench.asked).toEqual([now]);
      bench.feed({ kind: "leased", promise: "g/1", askedAt: now });
    }
    expect(bench.phases).toEqual(["main running ready"]);
  });

  test("is stopped before its lease expires, is killed at expiry, and restarts with the next lease", () => {
    const bench = running();
    bench.at(leaseMs - leaseEndMs - 1);
    expect(bench.said).toEqual([]);
    bench.at(leaseMs - leaseEndMs).settle();
    expect(bench.said).toEqual(["stop main"]);
    bench.at(leaseMs).settle();
    expect(bench.said).toEqual(["kill main"]);
    bench.ended("main", 137);
    expect(bench.report.message).toContain("its lease ended");
    bench.at(3 * leaseMs).settle();
    expect(bench.said).toEqual([]);
    bench.feed({ kind: "leased", promise: "g/1", askedAt: 3 * leaseMs }).settle();
    expect(bench.said).toEqual(["create main", "start main"]);
  });

  test("keeps running after an agent restart for as long as the previous agent's lease could last", () => {
    const bench = running();
    bench.at(1_000).restart([bench.observed("main", "running")]);
    expect(bench.asked).toEqual([1_000]);
    bench.at(1_000 + leaseMs - leaseEndMs - 1);
    expect(bench.said).toEqual([]);
    bench.at(1_000 + leaseMs - leaseEndMs);
    expect(bench.said).toEqual(["stop main"]);
  });

  test("requests no lease after it has completed", () => {
    const job = singleContainer({ image: "job" }, { restart: "never" });
    const bench = new Bench(job, { guarantee: "exclusive" }).settle();
    bench.feed({ kind: "leased", promise: "g/1", askedAt: 0 }).settle().ended("main", 0);
    expect(bench.asked).toEqual([0]);
    bench.at(leaseAskMs).at(leaseMs);
    expect(bench.asked).toEqual([]);
  });
});
