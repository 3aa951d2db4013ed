import { expect, spyOn, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import type { Probe } from "../../../model/container/probe.ts";
import { supervisorDefaults } from "../options.ts";
import { ReconcilePass } from "../reconcile/pass.ts";
import { Harness } from "../testing/harness.ts";
import { containerOf, probeOf, replicaOf } from "../testing/simulated-terms.ts";

function running(probe: Partial<Probe>, names = ["app"]): Harness {
  const probes = { liveness: probeOf(probe) };
  return new Harness(replicaOf(names.map((name) => containerOf(name, { probes })))).settle();
}

test.each([
  ["a passing probe joins a batch, and then keeps its period", {}, true, [730, 5_000, 10_000]],
  ["a short period has a short batch interval", { periodMs: 1_000 }, true, [730, 1_600, 2_600]],
  ["a period that no batch interval divides is exact", { periodMs: 5_010 }, true, [730, 5_740, 10_750]],
  ["the period of a failing probe is exact", {}, false, [730, 5_730, 10_730]],
  ["a command joins no batch", { action: { kind: "exec", command: ["true"] } }, true, [730, 5_730, 10_730]],
] as const)("%s", (_name, probe, isHealthy, times) => {
  const harness = running({ initialDelayMs: 730, periodMs: 5_000, ...probe });
  harness.feed({ kind: "acked", acks: [harness.report] });
  for (const time of times) {
    expect(harness.machine.deadline()).toBe(time);
    expect(harness.at(time).requested).toContain("probe liveness app");
    harness.probed("app", "liveness", isHealthy);
  }
});

test("a probe result causes a pass and a new view only if it changes the replica", () => {
  const harness = running({ failureThreshold: 2 });
  const view = defined(harness.machine.get("g/1"), "the promise");
  using run = spyOn(ReconcilePass.prototype, "run");
  const results = [true, false, false].map((isHealthy, index) => {
    harness.at(index * 1_000);
    run.mockClear();
    harness.probed("app", "liveness", isHealthy);
    return [run.mock.calls.length, harness.machine.get("g/1") === view];
  });
  expect(results).toEqual([
    [0, true],
    [0, true],
    [1, false],
  ]);
});

test("a probe beyond the concurrency limit starts when another probe ends, without a pass", () => {
  const { probesMax } = supervisorDefaults;
  const names = Array.from({ length: probesMax + 1 }, (_unused, index) => `c${index}`);
  const harness = running({ initialDelayMs: 500 }, names).at(500);
  expect(harness.requested.filter((line) => line.startsWith("probe"))).toHaveLength(probesMax);
  using run = spyOn(ReconcilePass.prototype, "run");
  expect(harness.probed("c0", "liveness", true).requested).toEqual([`probe liveness c${probesMax}`]);
  expect(run).not.toHaveBeenCalled();
});
