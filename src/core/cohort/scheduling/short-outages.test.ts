import { expect, test } from "bun:test";
import { incidentsOf, outcomeOfDeath } from "../../../format/timeline/incidents.ts";
import { defined } from "../../../model/assert.ts";
import type { InstanceReport } from "../../../model/cohort/promise.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { endpointsOf } from "../endpoints.ts";
import { running, specOf, type Harness } from "../testing/harness.ts";

const originalStays = ["g/1 0@b promised", "g/2 1@c promised", "g/3 1@a broken"];
const justStarted = { sinceMs: 1_000_000 };

/** Lets node c die, so that g/3 on node a replaces g/2. */
function replaced(harness = running()): Harness {
  return harness.members({ dead: ["c"] }).offers({ a: 1, b: 0 });
}

/** Brings node c back, and responds to the leader's inquiry. */
function returned(harness: Harness, status: Partial<InstanceReport> = {}, leaving: string[] = []): Harness {
  harness.members({ alive: ["c"], leaving });
  const inquiries = harness.effects.filter((effect) => effect.kind === "inquire");
  const { inquiry } = defined(
    inquiries.findLast(({ to }) => to === "c"),
    "an inquiry",
  );
  const report = { promise: "g/2", seq: 5, ready: true, restarts: 0, sinceMs: 1, containers: [] };
  return harness.feed({
    kind: "report",
    node: "c",
    reports: [{ ...report, phase: "running", ...status }],
    inquiry,
  });
}

function released(harness: Harness): readonly string[] {
  return harness.takeEffects("release").flatMap(({ promises }) => promises);
}

test.each(["awarded", "admitted", "starting", "running", "backoff"] as const)(
  "H6: a ready replica displaces an unready replacement in the phase %s",
  (phase) => {
    const harness = replaced();
    if (phase !== "awarded") harness.report("a", "g/3", 1, phase, { ready: false });
    expect(returned(harness).places()).toEqual(originalStays);
    expect(released(harness)).toEqual(["g/3"]);
  },
);

test("an unready replica is released, and its replacement stays", () => {
  expect(released(returned(replaced(), { ready: false }))).toEqual(["g/2"]);
});

test("a replacement that has passed its probe stays", () => {
  const timing = {
    initialDelayMs: 0,
    periodMs: 1_000,
    timeoutMs: 1_000,
    failureThreshold: 1,
    successThreshold: 1,
  };
  const readiness = { action: { kind: "tcp", port: 80 }, ...timing } as const;
  const template = singleContainer({ image: "web", probes: { readiness } });
  const harness = replaced(running({ ...specOf(2), template })).report("a", "g/3", 1, "running", justStarted);
  expect(released(returned(harness))).toEqual(["g/2"]);
});

test.each([
  [29_000, 0, "g/3"],
  [31_000, 0, "g/2"],
  [1_000, 1, "g/2"],
])("without probes, after %d ms and %d restarts of the original, %s stops", (ms, restarts, loser) => {
  const harness = replaced().report("a", "g/3", 1, "running", justStarted).pass(ms);
  expect(released(returned(harness, { restarts }))).toEqual([loser]);
});

test("the endpoints change from a running replacement to the original without a gap", () => {
  const harness = replaced().report("a", "g/3", 1, "running", justStarted);
  const listed = () =>
    endpointsOf(defined(harness.machine.state, "a state")).replicas.map(({ node }) => node);
  harness.holdsLog = true;
  returned(harness).commit(1);
  expect([listed(), released(harness)]).toEqual([["b", "a"], []]);
  harness.commit(1);
  expect([listed(), released(harness)]).toEqual([["b", "c"], ["g/3"]]);
});

test("the original is not released if its replacement becomes ready before the cancellation commits", () => {
  const harness = replaced().promiseAll();
  harness.holdsLog = true;
  returned(harness.report("a", "g/3", 1, "running").pass(100)).commit();
  expect([harness.places(), released(harness)]).toEqual([originalStays, ["g/3"]]);
});

test("the original is not released during the cancellation that marks its node as flapping", () => {
  const harness = running();
  for (const id of ["g/3", "g/4", "g/5"]) {
    replaced(harness).report("a", id, 1, "running", justStarted).pass(100).holdsLog = true;
    returned(harness).members({}).commit().holdsLog = false;
    expect(released(harness)).toEqual([id]);
    harness.report("a", id, 2, "stopped").pass(100);
  }
});

test("a released replica does not displace a replacement that fails later", () => {
  const harness = returned(replaced().report("a", "g/3", 1, "running"));
  expect(released(harness.report("a", "g/3", 2, "backoff"))).toEqual(["g/2"]);
});

test("a replica that a user has replaced does not return", () => {
  const change = { kind: "replace-replica", promise: "g/2" } as const;
  const harness = replaced(running().feed({ kind: "request", requestId: "r", change }));
  expect(returned(harness).places()).toContain("g/3 1@a awarded");
});

test("a replica that a drain would stop first does not displace its replacement", () => {
  const harness = replaced(running({ ...specOf(2), ordinals: "stable" }));
  expect(released(returned(harness, {}, ["c"]))).toEqual(["g/2"]);
});

test("a new leader reinstates the replica if only the cancellation was committed", () => {
  const harness = replaced();
  harness.holdsLog = true;
  returned(harness).commit(1).drop().holdsLog = false;
  expect(harness.places()).toContain("g/2 1@c broken");
  expect(returned(harness.lead()).places()).toEqual(originalStays);
});

test("the timeline shows the replica as back, and the replacement as cancelled", () => {
  const harness = returned(replaced(running().pass(60_000)).promiseAll().pass(15_000));
  const { history } = defined(harness.report("a", "g/3", 1, "stopped").machine.state, "a state");
  expect(outcomeOfDeath(history, "c", String)).toBe("1 replica back on c");
  expect(
    incidentsOf(history, String)
      .at(-1)
      ?.steps.map(({ words }) => words),
  ).toContain("the replacement of replica 1 on a is cancelled: the original replica on node-c is back");
});

test("a failover ends when the replacement is ready, even if the original displaces it later", () => {
  const harness = replaced(running().pass(60_000)).promiseAll().pass(1_000);
  harness.report("a", "g/3", 1, "running", { sinceMs: 1_061_000 }).pass(15_000);
  expect(returned(harness).places()).toEqual(originalStays);
  const { history } = defined(harness.machine.state, "a state");
  expect(incidentsOf(history, String).at(-1)).toMatchObject({ kind: "death", tookMs: 1_000 });
});
