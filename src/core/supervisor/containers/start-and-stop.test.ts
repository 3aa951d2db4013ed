import { expect, test } from "bun:test";
import { asCause, causeText } from "../../../model/causes/cause.ts";
import type { ContainerTemplate, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import { Harness } from "../testing/harness.ts";
import { containerOf, probeOf, replicaOf } from "../testing/simulated-terms.ts";

const hook = { kind: "exec", command: ["true"] } as const;
const [app, other, setup] = [containerOf("app"), containerOf("other"), containerOf("setup")];
const logs = containerOf("logs", { sidecar: true, startsBefore: "app" });
const proxy = { ...logs, name: "proxy", probes: { startup: probeOf({ failureThreshold: 1 }) } };
const early = { ...proxy, startsBefore: "setup" };
const ofHook = { promise: "g/1", step: "post-start", container: "app" } as const;
const error = { code: "failed", message: "exited with 1", permanent: false, owner: "machine" } as const;

function replica(containers: readonly ContainerTemplate[], more: Partial<ReplicaTemplate> = {}): Harness {
  const harness = new Harness(replicaOf(containers, { stopTogether: true, stopTimeoutMs: 10_000, ...more }));
  harness.slowStep = "post-start";
  return harness.settle();
}

/** Returns the starts, hooks and signals since the last call. */
function steps(harness: Harness): string {
  return harness
    .settle()
    .requested.filter((line) => /start |stop |kill |abort /.test(line))
    .join(", ");
}

const stops: [string, (harness: Harness) => Harness][] = [
  ["release", (harness) => harness.release()],
  ["shutdown", (harness) => harness.feed({ kind: "halt" })],
  ["restart", (harness) => harness.feed({ kind: "restart", promise: "g/1", cause: asCause("asked") })],
  ["restore", (harness) => harness.feed({ kind: "hold", reason: "restore", isHeld: () => true })],
];

test.each(stops)("a %s runs all hooks at once, and signals the sidecars last", (_name, stop) => {
  const harness = replica([app, { ...other, preStop: hook }, { ...logs, preStop: hook }, proxy]);
  steps(harness.probed("proxy", "startup", true));
  expect(steps(stop(harness))).toBe("stop app, pre-stop other, pre-stop logs, stop other");
  expect(steps(harness.ended("app", 0))).toBe("");
  expect(steps(harness.ended("other", 0))).toBe("stop proxy");
  expect(steps(harness.ended("proxy", 0))).toBe("stop logs");
});

test("a sidecar gets two seconds when the main container has used up the stop timeout", () => {
  const harness = replica([app, logs]);
  steps(harness.release());
  expect(steps(harness.at(10_000))).toBe("kill app, stop logs");
  expect(steps(harness.ended("app", 137).at(12_000))).toBe("kill logs");
});

test("a restarted agent keeps the order of a stop", () => {
  const harness = replica([app, other, logs]).release().settle();
  harness.restart(["app", "other", "logs"].map((name) => harness.observed(name, "running")));
  expect(steps(harness)).toBe("stop app, stop other");
});

test("an init container waits for a sidecar's startup probe, also after a reboot", () => {
  const harness = replica([app, early, logs], { initContainers: [setup] });
  for (const attempt of [0, 1]) {
    expect(steps(harness)).toBe("start proxy");
    expect(steps(harness.probed("proxy", "startup", true, attempt))).toBe("start setup");
    expect(steps(harness.ended("setup", 0, attempt))).toBe("start logs, start app");
    harness.restart([], false);
  }
});

test("a sidecar that fails its startup probe is restarted under restart: never", () => {
  const harness = replica([app, proxy], { restart: "never" });
  expect(steps(harness.probed("proxy", "startup", false))).toBe("start proxy, stop proxy");
  expect(steps(harness.ended("proxy", 143))).toBe("start proxy");
  expect(steps(harness.probed("proxy", "startup", true, 1))).toBe("start app");
});

test("a main container that crashes after an agent restart does not wait for its sidecar", () => {
  const harness = replica([app, proxy]).probed("proxy", "startup", true).settle();
  harness.restart(["app", "proxy"].map((name) => harness.observed(name, "running")));
  expect(steps(harness.ended("proxy", 1))).toBe("start proxy");
  expect(steps(harness.ended("app", 1))).toBe("start app");
});

test("a replica whose init container fails completes once its sidecar has stopped", () => {
  const harness = replica([app, early], { initContainers: [setup], restart: "never" });
  steps(harness.probed("proxy", "startup", true));
  expect([steps(harness.ended("setup", 3)), harness.report.phase]).toEqual(["stop proxy", "starting"]);
  expect(harness.ended("proxy", 143).report).toMatchObject({ phase: "completed", exitCode: 3 });
});

test("a main container's failure stops neither the other nor the sidecar", () => {
  const harness = replica([app, other, logs], { restart: "never" });
  steps(harness);
  expect(steps(harness.ended("app", 3))).toBe("");
  expect(steps(harness.ended("other", 0))).toBe("stop logs");
  expect(harness.ended("logs", 143).report.containers.map((one) => one.exitCode)).toEqual([3, 0, 0]);
});

test("readiness and later containers wait for postStart, which a new agent repeats only if unfinished", () => {
  const harness = replica([{ ...app, postStart: hook }, other]);
  expect(steps(harness.at(1_000))).toBe("start app, post-start app");
  const running = [harness.observed("app", "running")];
  expect(steps(harness.restart(running))).toBe("post-start app");
  expect(harness.phases[0]).toBe("app running");
  expect(steps(harness.feed({ kind: "step-done", ...ofHook }))).toBe("start other");
  expect(harness.report.ready).toBe(true);
  expect(steps(harness.restart(running))).toBe("start other");
});

test("a failed postStart hook restarts the container, and runs again", () => {
  const harness = replica([{ ...app, postStart: hook }]);
  steps(harness);
  expect(steps(harness.feed({ kind: "step-failed", ...ofHook, error }))).toBe("stop app");
  expect(steps(harness.ended("app", 0))).toBe("start app, post-start app");
  expect(harness.report.containers[0]?.lastEnd).toBe(
    causeText("post-start-failed", { error: error.message }),
  );
});

test.each(stops)("a %s cancels a postStart hook that hangs", (_name, stop) => {
  const harness = replica([{ ...app, postStart: hook }]);
  steps(harness);
  expect(steps(stop(harness))).toBe("abort app");
  expect(steps(harness.feed({ kind: "step-failed", ...ofHook, error }))).toBe("stop app");
});

test("a liveness probe's stop timeout replaces the replica's", () => {
  const harness = replica([
    { ...app, probes: { liveness: probeOf({ failureThreshold: 1, stopTimeoutMs: 3_000 }) } },
  ]);
  steps(harness.probed("app", "liveness", false));
  expect([steps(harness.at(2_999)), steps(harness.at(3_000))]).toEqual(["", "kill app"]);
});

test("a time limit ends a replica that restarts always, or that still waits for its sidecar", () => {
  for (const containers of [[app], [app, proxy]]) {
    const [harness, name] = [replica(containers, { timeLimitMs: 5_000 }), containers.at(-1)?.name ?? ""];
    expect(steps(harness.at(5_000))).toBe(`start ${name}, stop ${name}`);
    expect(harness.report.phase).not.toBe("completed");
    expect([steps(harness.ended(name, 0)), harness.report.phase]).toEqual(["", "completed"]);
    expect(harness.report.containers[0]?.lastEnd).toBe(causeText("time-limit", { seconds: 5 }));
    expect(harness.report.exitCode).toBe(137);
    expect(steps(harness.restart([], false))).toBe("");
  }
});
