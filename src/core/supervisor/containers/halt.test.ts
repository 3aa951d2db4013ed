import { expect, test } from "bun:test";
import { Harness } from "../testing/harness.ts";
import { containerOf, replicaOf } from "../testing/simulated-terms.ts";

test("halt stops containers gracefully and in order, and the next agent restarts them regardless of exit code", () => {
  const hooked = containerOf("app", { preStop: { kind: "exec", command: ["flush"] } });
  const policy = { restart: "on-failure", restartLimit: 0, stopTimeoutMs: 40_000 } as const;
  const harness = new Harness(replicaOf([hooked, containerOf("proxy")], policy)).settle();
  void harness.requested;
  expect(harness.feed({ kind: "halt" }).settle().requested).toEqual(["stop proxy"]);
  expect(harness.at(39_999).requested).toEqual([]);
  expect(harness.at(40_000).settle().requested).toEqual(["kill proxy"]);
  expect(harness.ended("proxy", 137).settle().requested).toEqual(["pre-stop app", "stop app"]);
  expect(harness.machine.isHalted()).toBe(false);
  expect(harness.ended("app", 0).settle().at(200_000).requested).toEqual([]);
  expect(harness.machine.isHalted()).toBe(true);
  const left = [harness.observed("app", "exited", 0, 0), harness.observed("proxy", "exited", 0, 137)];
  expect(harness.restart(left, false).settle().phases).toEqual(["app running ready", "proxy running ready"]);
  expect<unknown>(harness.report.containers[0]?.lastEnd).toBe("its machine was shut down");
});

test("halt cancels a pending container start", () => {
  const harness = new Harness(replicaOf([containerOf("app")])).feed({ kind: "halt" }).settle();
  expect(harness.requested).not.toContain("create app");
  expect(harness.machine.isHalted()).toBe(true);
});

test("a replica has no crash backoff after each of several aborted moves", () => {
  const harness = new Harness(replicaOf([containerOf("app")])).settle();
  const hold = (isHeld: boolean) =>
    harness.feed({ kind: "hold", reason: "move", isHeld: () => isHeld }).settle();
  for (let attempt = 0; attempt < 4; attempt++) {
    hold(true).ended("app", 143, attempt).settle();
    expect(hold(false).phases).toEqual(["app running ready"]);
  }
});
