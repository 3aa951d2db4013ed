import { expect, test } from "bun:test";
import { causeText, asCause } from "../../../model/causes/cause.ts";
import type { ContainerTemplate } from "../../../model/deployment/spec.ts";
import { Harness } from "../testing/harness.ts";
import { containerOf, replicaOf } from "../testing/simulated-terms.ts";

const sidecar = (name: string): ContainerTemplate => ({ ...containerOf(name), sidecar: true });

function started(): Harness {
  const containers = [containerOf("work"), sidecar("proxy"), sidecar("logs")];
  return new Harness(replicaOf(containers, { restart: "never" })).settle();
}

const stepsOf = (harness: Harness, step: string): readonly string[] =>
  harness.requested.filter((line) => line.startsWith(step));

test("sidecars start before the other containers, and are released after them", () => {
  const harness = started();
  expect(stepsOf(harness, "start")).toEqual(["start proxy", "start logs", "start work"]);
  expect(stepsOf(harness.release().settle(), "stop")).toEqual(["stop work"]);
  expect(stepsOf(harness.ended("work", 0).settle(), "stop")).toEqual(["stop logs"]);
});

test.each([0, 7])("sidecars stop when the program exits with %d, and that is the result", (exitCode) => {
  const harness = started();
  expect(stepsOf(harness.ended("work", exitCode).settle(), "stop")).toEqual(["stop logs"]);
  expect(harness.ended("logs", 143).settle().requested).toEqual(["stop proxy"]);
  expect(harness.report.phase).toBe("running");
  expect(harness.ended("proxy", 1).settle().requested).toEqual([]);
  const stopped = { phase: "completed", exitCode: 0, lastEnd: causeText("sidecar-stopped") };
  expect(harness.report).toMatchObject({
    phase: "completed",
    exitCode,
    containers: [{ exitCode }, stopped, stopped],
  });
});

test("a sidecar that exits early is restarted under any policy, until the program has exited", () => {
  const harness = started();
  void harness.requested;
  expect(harness.ended("logs", 0).settle().requested).toEqual(["create logs", "start logs"]);
  expect(harness.ended("logs", 1, 1).settle().report.phase).toBe("backoff");
  harness.ended("work", 0).settle().ended("proxy", 143).settle();
  expect(harness.at(60_000).settle().requested).toEqual(["stop proxy"]);
  expect(harness.report).toMatchObject({ phase: "completed", exitCode: 0 });
});

test("after a power cut, no sidecar starts for a program that runs once", () => {
  const harness = started().restart([], false).settle();
  expect([harness.requested, harness.report.phase, harness.report.exitCode]).toEqual([
    [],
    "completed",
    undefined,
  ]);
});

test("a restarted agent stops the sidecars of a program that exited while the agent was down", () => {
  const harness = started();
  const sidecars = ["proxy", "logs"].map((name) => harness.observed(name, "running"));
  harness.restart([harness.observed("work", "exited", 0, 0), ...sidecars]).settle();
  expect(harness.requested).toEqual(["stop logs"]);
});

test("restarting a completed program also restarts its sidecars", () => {
  const harness = started()
    .ended("work", 0)
    .settle()
    .ended("logs", 143)
    .settle()
    .ended("proxy", 143)
    .settle();
  void harness.requested;
  harness.feed({ kind: "restart", promise: "g/1", container: "work", cause: asCause("asked") }).settle();
  expect(stepsOf(harness, "start").toSorted()).toEqual(["start logs", "start proxy", "start work"]);
});
