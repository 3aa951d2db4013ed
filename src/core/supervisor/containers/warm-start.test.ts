import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import { cohort, Harness } from "../testing/harness.ts";
import { containerOf, probeOf, replicaOf, simulatedTerms } from "../testing/simulated-terms.ts";
import { warmWaitMs } from "./warm-start.ts";

const ports = [{ container: 80, protocol: "tcp" }] as const;
const warm = (more: Parameters<typeof containerOf>[1] = { ports }): Harness =>
  new Harness({ ...replicaOf([containerOf("app", more)]), warm: true }).settle();

test("a warm replica without probes is snapshotted when its port opens, also after an agent restart", () => {
  const harness = warm();
  expect(harness.requested).toContain("probe port app, snapshot");
  harness.restart([harness.observed("app", "running")]);
  expect([harness.requested, harness.report.ready]).toEqual([["probe port app, snapshot"], false]);
  expect(harness.probed("app", "port", true).report.ready).toBe(true);
});

test("a replica that became ready without an open port is not snapshotted", () => {
  const harness = warm().at(warmWaitMs);
  expect(harness.requested).toContain("probe port app, snapshot");
  expect(harness.probed("app", "port", false).requested).toEqual(["probe port app"]);
  expect(harness.report.ready).toBe(true);
});

test("only the probe that makes the replica ready takes the snapshot, and no other probe overlaps it", () => {
  const harness = warm({ probes: { startup: probeOf(), readiness: probeOf(), liveness: probeOf() } });
  expect(harness.requested).toContain("probe startup app");
  expect(harness.probed("app", "startup", true).requested).toEqual(["probe readiness app, snapshot"]);
  expect(harness.probed("app", "readiness", true).requested).toEqual(["probe liveness app"]);
});

test("a replica whose snapshot failed is ready, and reports the reason", () => {
  const harness = warm();
  const containerId = harness.observed("app", "running").id;
  const result = {
    purpose: "port",
    isHealthy: true,
    detail: asCause(""),
    snapshotFailure: "no memory",
  } as const;
  harness.feed({ kind: "probed", promise: "g/1", container: "app", containerId, ...result });
  expect(harness.report).toMatchObject({ ready: true, message: "warm start failed: no memory" });
});

test("only the first replica of a version reserves memory for the snapshot", () => {
  const harness = warm();
  const terms = [1, 2].map((replica) => ({ ...harness.terms, id: `g/${replica + 1}`, replica }));
  harness.feed({ kind: "admit", terms, cohort, wallMs: 0 });
  const [first, second = 0, third] = harness.machine.summary().map(({ resources }) => resources.memoryBytes);
  expect(first).toBeGreaterThan(second);
  expect(third).toBe(second);
});

test.each([
  ["is ready", (harness: Harness) => harness.probed("app", "port", true)],
  ["is released", (harness: Harness) => harness.release()],
  ["takes too long", (harness: Harness) => harness.at(warmWaitMs)],
])("a second replica is created once the first %s", (_name, proceed) => {
  const harness = warm();
  expect(harness.requested).toContain("create app");
  const terms = { ...simulatedTerms(2, 1, harness.terms.template), templateHash: harness.terms.templateHash };
  harness.feed({ kind: "admit", terms: [terms], cohort, wallMs: 0 });
  harness.feed({ kind: "step-done", promise: terms.id, step: "ensure-image", container: "app" });
  harness.feed({ kind: "step-done", promise: terms.id, step: "attach", networkNamespace: "/netns/2" });
  expect(harness.requested).toEqual(["ensure-image app", "attach"]);
  expect(proceed(harness).requested).toContain("create app");
});
