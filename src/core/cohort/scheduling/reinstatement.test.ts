import { expect, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import type { InstancePhase } from "../../../model/cohort/promise.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { running, specOf, type Harness } from "../testing/harness.ts";

/** Sets up a broken promise g/2 whose slot fits on no other node and whose node has returned. */
function back(harness = running()): Harness {
  harness.members({ dead: ["c"] }).offers({ a: 0, b: 0 });
  harness.effects = [];
  return harness.members({ alive: ["c"] });
}

/** Sends node c's response to the open inquiry. */
function response(harness: Harness, phase: InstancePhase | "nothing"): Harness {
  const asked = harness.effects.findLast((effect) => effect.kind === "inquire");
  const { inquiry } = defined(asked, "an inquiry");
  const report = { promise: "g/2", seq: 5, ready: false, restarts: 1, sinceMs: 7, containers: [] };
  const reports = phase === "nothing" ? [] : [{ ...report, phase }];
  return harness.feed({ kind: "report", node: "c", reports, inquiry });
}

test("H6: a replica whose slot is still free is reinstated with the status that its node reports", () => {
  const harness = response(back(), "running");
  expect(harness.places()).toEqual(["g/1 0@b promised", "g/2 1@c promised"]);
  expect(harness.machine.state?.promises.get("g/2")).toMatchObject({ ready: false, restarts: 1, sinceMs: 7 });
  expect(harness.pass(5_000).takeEffects("release")).toEqual([]);
});

test("a replica with data is reinstated even on a draining node", () => {
  const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
  const harness = running({ ...specOf(2), template: singleContainer({ image: "db", mounts }) });
  harness.members({ dead: ["c"] });
  harness.effects = [];
  response(harness.members({ alive: ["c"], leaving: ["c"] }), "running");
  expect(harness.places()).toContain("g/2 1@c promised");
  expect(harness.takeEffects("release")).toEqual([]);
});

test("a replica that is gone or stopping is not reinstated", () => {
  expect(response(back(), "nothing").places()).toEqual(["g/1 0@b promised"]);
  expect(response(back(), "stopping").takeEffects("release")).toMatchObject([{ promises: ["g/2"] }]);
});

test("an unresponsive node does not block rescheduling, and its replica is released once the replacement runs", () => {
  const harness = back().offers({ a: 1, b: 0 });
  expect(harness.places()).toContain("g/3 1@a awarded");
  harness.report("a", "g/3", 1, "running");
  expect(harness.takeEffects("release")).toMatchObject([{ promises: ["g/2"] }]);
});

test("a replica whose slot was scaled away is released immediately", () => {
  const harness = running().members({ dead: ["c"] });
  harness.feed({ kind: "request", requestId: "r", change: { kind: "scale", replicas: 1 } });
  expect(harness.members({ alive: ["c"] }).takeEffects("release")).toMatchObject([{ promises: ["g/2"] }]);
});

test("an exclusive replica is not reinstated, because it stopped when its lease expired", () => {
  const harness = running({ ...specOf(2), guarantee: "exclusive" });
  harness.members({ dead: ["c"] }).pass(20_000);
  expect(harness.members({ alive: ["c"] }).takeEffects("release")).toMatchObject([{ promises: ["g/2"] }]);
});

test("the leader queries the node again after a reinstatement, because it ignored the node's reports until then", () => {
  const harness = back();
  harness.holdsLog = true;
  response(harness, "running").effects = [];
  expect(harness.commit().takeEffects("inquire")).toMatchObject([{ to: "c" }]);
});
