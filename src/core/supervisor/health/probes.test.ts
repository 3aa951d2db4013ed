import { expect, spyOn, test } from "bun:test";
import { defined } from "../../../model/assert.ts";
import { asCause } from "../../../model/causes/cause.ts";
import type { Probe } from "../../../model/container/probe.ts";
import { SupervisorMachine } from "../machine.ts";
import { supervisorDefaults } from "../options.ts";
import type { SupervisorInput } from "../protocol.ts";
import { ReconcilePass } from "../reconcile/pass.ts";
import { cohort, Harness } from "../testing/harness.ts";
import { containerOf, probeOf, replicaOf, simulatedTerms } from "../testing/simulated-terms.ts";

function running(probe: Partial<Probe>, names = ["app"]): Harness {
  const probes = { liveness: probeOf(probe) };
  return new Harness(replicaOf(names.map((name) => containerOf(name, { probes })))).settle();
}

test.each([
  ["a passing probe joins a batch, and then keeps its period", {}, true, [730, 5_000, 10_000]],
  ["a short period has a short batch interval", { periodMs: 1_000 }, true, [730, 1_600, 2_600]],
  [
    "a batch interval is no longer than the timeout",
    { initialDelayMs: 1_730, periodMs: 10_000 },
    true,
    [1_730, 11_000, 21_000],
  ],
  ["a period that no batch interval divides is exact", { periodMs: 5_010 }, true, [730, 5_740, 10_750]],
  ["the period of a failing probe is exact", {}, false, [730, 5_730, 10_730]],
  ["a command joins no batch", { action: { kind: "exec", command: ["true"] } }, true, [730, 5_730, 10_730]],
] as const)("%s", (_name, probe, isHealthy, times) => {
  const harness = running({ initialDelayMs: 730, periodMs: 5_000, timeoutMs: 1_000, ...probe });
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

/** Returns the times at which liveness probes stop the replicas, within a minute in which every probe hangs. */
function stopTimes(replicas: number, probe: Probe): readonly number[] {
  const template = replicaOf([containerOf("app", { probes: { readiness: probe, liveness: probe } })]);
  const terms = Array.from({ length: replicas }, (_unused, index) => simulatedTerms(index, index, template));
  const machine = new SupervisorMachine(supervisorDefaults);
  const results: { at: number; input: SupervisorInput }[] = [];
  const stops: number[] = [];
  const feed = (input: SupervisorInput, now: number): void => {
    for (const effect of machine.step(input, now)) {
      if (effect.kind === "probe")
        results.push({
          at: now + effect.timeoutMs,
          input: { ...effect, kind: "probed", isHealthy: false, detail: asCause("timeout") },
        });
      if (effect.kind === "event" && effect.event.name === "ending") stops.push(now);
      if (effect.kind !== "step") continue;
      const { promise, step, container } = effect;
      if (step !== "stop")
        feed(
          {
            kind: "step-done",
            promise,
            step,
            networkNamespace: "/netns/1",
            ...(container && { container: "app" }),
          },
          now,
        );
    }
  };
  feed({ kind: "start", records: [], containers: [], endpoints: [], wallMs: 0 }, 0);
  feed({ kind: "admit", terms, cohort, wallMs: 0 }, 0);
  for (let now = 0; now < 60_000; now += 1_000) {
    feed({ kind: "timeout" }, now);
    while (results[0]?.at === now) feed(defined(results.shift(), "a result").input, now);
  }
  return stops;
}

test("hanging readiness probes do not starve the liveness probes", () => {
  const stops = stopTimes(64, probeOf({ periodMs: 5_000, timeoutMs: 2_000 }));
  // The times are those of a supervisor that runs a pass after every result.
  expect([stops.length, stops[0], stops.at(-1)]).toEqual([64, 14_000, 54_000]);
});

/** Returns a replica whose two probes have each passed once, the liveness probe 400 ms after the other. */
function passedBoth(liveness: Partial<Probe>): Harness {
  const probes = {
    readiness: probeOf({ failureThreshold: 1 }),
    liveness: probeOf({ failureThreshold: 2, initialDelayMs: 400, ...liveness }),
  };
  const harness = new Harness(replicaOf([containerOf("app", { probes })])).settle();
  harness.probed("app", "readiness", true);
  harness.at(400).probed("app", "liveness", true);
  expect(probesAt(harness, 400)).toHaveLength(2);
  return harness;
}

function probesAt(harness: Harness, time: number): string[] {
  return harness.at(time).requested.filter((effect) => effect.startsWith("probe"));
}

test("equal readiness and liveness probes run as one while they pass, and a failure counts once for each", () => {
  const harness = passedBoth({});
  for (const [time, isHealthy] of [
    [1_000, true],
    [2_000, false],
  ] as const) {
    expect(probesAt(harness, time)).toEqual(["probe readiness app"]);
    harness.probed("app", "readiness", isHealthy);
    expect(harness.report).toMatchObject({ phase: "running", ready: isHealthy });
    expect(probesAt(harness, time + 999)).toEqual([]);
  }
  expect(probesAt(harness, 3_000)).toEqual(["probe readiness app", "probe liveness app"]);
  expect(harness.probed("app", "readiness", false).requested.join()).not.toContain("stop");
  expect(harness.probed("app", "liveness", false).requested.join()).toContain("stop");
});

test("the failure of a shared probe is reported as a liveness failure when it stops the container", () => {
  const harness = passedBoth({ failureThreshold: 1 }).at(1_000);
  expect(harness.probed("app", "readiness", false).requested.join()).toContain("stop");
  expect(harness.report.message).toContain("liveness");
});

test.each([{ periodMs: 900 }, { timeoutMs: 700 }, { action: { kind: "tcp", port: 81 } }] as const)(
  "a liveness probe with its own %j runs separately",
  (liveness) => {
    expect(probesAt(passedBoth(liveness), 1_400)).toEqual(["probe readiness app", "probe liveness app"]);
  },
);
