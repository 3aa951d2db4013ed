import { expect, test } from "bun:test";
import { Harness } from "../testing/harness.ts";
import { containerOf, probeOf, replicaOf } from "../testing/simulated-terms.ts";

const ports = [{ container: 80, protocol: "tcp" }] as const;
const successor = (more: Parameters<typeof containerOf>[1] = { ports }): Harness =>
  new Harness(replicaOf([containerOf("app", more)]), { portWaitMs: 30_000 }).settle();

test("a replacement replica is ready once its port is open, also after an agent restart", () => {
  const harness = successor().probed("app", "port", false);
  expect(harness.report).toMatchObject({ ready: false, message: "waiting up to 30 s for port 80 to open" });
  harness.restart([harness.observed("app", "running")]);
  expect([harness.requested, harness.report.ready]).toEqual([["probe port app"], false]);
  harness.probed("app", "port", true);
  expect([harness.report.ready, harness.report.message]).toEqual([true, undefined]);
  expect(harness.at(20_000).requested).toEqual([]);
});

test("a port that never opens is awaited only once, and is reported until it opens", () => {
  const harness = successor().probed("app", "port", false);
  const silent = { ready: true, message: "nothing is listening on port 80; treated as ready anyway" };
  expect(harness.at(29_999).probed("app", "port", false).report.ready).toBe(false);
  expect(harness.at(30_200).probed("app", "port", false).report).toMatchObject(silent);
  expect(harness.ended("app", 1).settle().report).toMatchObject({ ...silent, restarts: 1 });
  expect(harness.probed("app", "port", true, 1).report.message).toBeUndefined();
});

test("no port is awaited for a first replica, without a TCP port, or with a readiness probe", () => {
  expect(new Harness(replicaOf([containerOf("app", { ports })])).settle().report.ready).toBe(true);
  expect(successor({ ports: [{ container: 53, protocol: "udp" }] }).report.ready).toBe(true);
  const probed = successor({ ports, probes: { readiness: probeOf() } });
  expect(probed.probed("app", "readiness", true).report.ready).toBe(true);
  expect(probed.requested).not.toContain("probe port app");
});
