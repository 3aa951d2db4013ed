import { expect, test } from "bun:test";
import { sidecarStopCause } from "../../model/promise.ts";
import type { ContainerTemplate } from "../../model/spec.ts";
import { Bench } from "./testing/bench.ts";
import { containerOf, replicaOf } from "./testing/simulated-terms.ts";

const sidecar = (name: string): ContainerTemplate => ({ ...containerOf(name), sidecar: true });

function started(): Bench {
  const containers = [containerOf("work"), sidecar("proxy"), sidecar("logs")];
  return new Bench(replicaOf(containers, { restart: "never" })).settle();
}

const stepsOf = (bench: Bench, step: string): readonly string[] =>
  bench.said.filter((line) => line.startsWith(step));

test("sidecars start before the other containers, and are released after them", () => {
  const bench = started();
  expect(stepsOf(bench, "start")).toEqual(["start proxy", "start logs", "start work"]);
  expect(stepsOf(bench.release().settle(), "stop")).toEqual(["stop work"]);
  expect(stepsOf(bench.ended("work", 0).settle(), "stop")).toEqual(["stop logs"]);
});

test.each([0, 7])("sidecars stop when the program exits with %d, and that is the result", (exitCode) => {
  const bench = started();
  expect(stepsOf(bench.ended("work", exitCode).settle(), "stop")).toEqual(["stop logs"]);
  expect(bench.ended("logs", 143).settle().said).toEqual(["stop proxy"]);
  expect(bench.report.phase).toBe("running");
  expect(bench.ended("proxy", 1).settle().said).toEqual([]);
  const stopped = { phase: "completed", exitCode: 0, lastEnd: sidecarStopCause };
  expect(bench.report).toMatchObject({
    phase: "completed",
    exitCode,
    containers: [{ exitCode }, stopped, stopped],
  });
});

test("a sidecar that exits early is restarted under any policy, until the program has exited", () => {
  const bench = started();
  void bench.said;
  expect(bench.ended("logs", 0).settle().said).toEqual(["create logs", "start logs"]);
  expect(bench.ended("logs", 1, 1).settle().report.phase).toBe("backoff");
  bench.ended("work", 0).settle().ended("proxy", 143).settle();
  expect(bench.at(60_000).settle().said).toEqual(["stop proxy"]);
  expect(bench.report).toMatchObject({ phase: "completed", exitCode: 0 });
});

test("after a power cut, no sidecar starts for a program that runs once", () => {
  const bench = started().restart([], false).settle();
  expect([bench.said, bench.report.phase, bench.report.exitCode]).toEqual([[], "completed", undefined]);
});

test("a restarted agent stops the sidecars of a program that exited while the agent was down", () => {
  const bench = started();
  const sidecars = ["proxy", "logs"].map((name) => bench.observed(name, "running"));
  bench.restart([bench.observed("work", "exited", 0, 0), ...sidecars]).settle();
  expect(bench.said).toEqual(["stop logs"]);
});

test("restarting a completed program also restarts its sidecars", () => {
  const bench = started().ended("work", 0).settle().ended("logs", 143).settle().ended("proxy", 143).settle();
  void bench.said;
  bench.feed({ kind: "restart", promise: "g/1", container: "work", cause: "asked" }).settle();
  expect(stepsOf(bench, "start").toSorted()).toEqual(["start logs", "start proxy", "start work"]);
});
