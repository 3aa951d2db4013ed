import { expect, test } from "bun:test";
import { baselineOf, problemsOf, quorumsAtRisk } from "./health.ts";
import { database, fleetViews } from "../../../testing/fleet-views.ts";

const healthy = fleetViews();
const broken = { ...database(), running: 0, replicas: [] };

test.each([
  ["shop/db has 0 of 1 replicas ready", fleetViews(broken)],
  ["shop/db/0 has 1 of 2 current copies", fleetViews(database({ state: "syncing" }))],
  ["shop/db has 1 of 3 voters", fleetViews(database({ voters: ["n1"] }))],
  ["n3 is shutting down", fleetViews(database(), { condition: "draining", isShuttingDown: true })],
  ["n3 is stalled", fleetViews(database(), { condition: "stalled" })],
])("the problem '%s' counts unless a sample before the upgrade had it", (problem, fleet) => {
  expect(problemsOf(fleet, baselineOf([healthy]))).toContain(problem);
  expect(problemsOf(fleet, baselineOf([fleet, healthy]))).toEqual([]);
});

test.each([
  ["deploys a failing version", fleetViews({ ...broken, templateHash: "new" })],
  ["stops a deployment", fleetViews({ ...broken, desired: 0 })],
  ["asks for more replicas than fit", fleetViews({ ...database(), desired: 9 })],
  ["cordons a node", fleetViews(database(), { condition: "cordoned" })],
])("the fleet stays healthy if a user %s during the upgrade", (_action, fleet) => {
  expect(problemsOf(fleet, baselineOf([healthy]))).toEqual([]);
});

test("a quorum is at risk only after the loss of another voter", () => {
  expect(quorumsAtRisk(healthy, "n1")).toEqual([]);
  expect(quorumsAtRisk(fleetViews(database({ voters: ["n1"] })), "n1")).toEqual([]);
  expect(quorumsAtRisk(fleetViews(database(), { status: "dead" }), "n1")).toEqual(["shop/db"]);
});
