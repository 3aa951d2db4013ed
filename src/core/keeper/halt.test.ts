import { expect, test } from "bun:test";
import { Bench } from "./testing/bench.ts";
import { containerOf, replicaOf } from "./testing/simulated-terms.ts";

test("halt stops containers gracefully and in order, and the next agent restarts them regardless of exit code", () => {
  const hooked = containerOf("app", { preStop: { kind: "exec", command: ["flush"] } });
  const policy = { restart: "on-failure", restartLimit: 0, stopTimeoutMs: 40_000 } as const;
  const bench = new Bench(replicaOf([hooked, containerOf("proxy")], policy)).settle();
  void bench.said;
  expect(bench.feed({ kind: "halt" }).settle().said).toEqual(["stop proxy"]);
  expect(bench.at(39_999).said).toEqual([]);
  expect(bench.at(40_000).settle().said).toEqual(["kill proxy"]);
  expect(bench.ended("proxy", 137).settle().said).toEqual(["pre-stop app", "stop app"]);
  expect(bench.machine.isHalted()).toBe(false);
  expect(bench.ended("app", 0).settle().at(200_000).said).toEqual([]);
  expect(bench.machine.isHalted()).toBe(true);
  const left = [bench.observed("app", "exited", 0, 0), bench.observed("proxy", "exited", 0, 137)];
  expect(bench.restart(left, false).settle().phases).toEqual(["app running ready", "proxy running ready"]);
  expect(bench.report.containers[0]?.lastEnd).toBe("its machine was shut down");
});

test("halt cancels a pending container start", () => {
  const bench = new Bench(replicaOf([containerOf("app")])).feed({ kind: "halt" }).settle();
  expect(bench.said).not.toContain("create app");
  expect(bench.machine.isHalted()).toBe(true);
});
