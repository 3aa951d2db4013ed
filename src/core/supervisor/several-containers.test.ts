import { describe, expect, test } from "bun:test";
import { asCause } from "../../model/causes/cause.ts";
import { defined } from "../../model/assert.ts";
import { containerIdOf, containerLabels, endpointIdOf } from "./containers/container-ids.ts";
import { createRng } from "../rng.ts";
import { SupervisorMachine } from "./machine.ts";
import type { SupervisorEffect, SupervisorInput } from "./protocol.ts";
import { supervisorDefaults } from "./options.ts";
import { probeOf as probeOfCheck } from "../../model/container/health-check.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { Harness, cohort } from "./testing/harness.ts";
import { containerOf, probeOf, replicaOf, simulatedTerms } from "./testing/simulated-terms.ts";

const [app, proxy] = [containerOf("app"), containerOf("proxy")];
const fetcher = containerOf("fetch");

describe("starting a replica with several containers", () => {
  test("pulls images in parallel, creates the network, runs init containers in turn, then starts the others", () => {
    const initContainers = [fetcher, containerOf("unpack")];
    const harness = new Harness(replicaOf([app, proxy], { initContainers }));
    expect(harness.requested).toEqual(
      ["fetch", "unpack", "app", "proxy"].map((name) => `ensure-image ${name}`),
    );
    expect(harness.settle().requested).toEqual(["attach", "create fetch", "start fetch"]);
    expect(harness.ended("fetch", 0).settle().requested).toEqual(["create unpack", "start unpack"]);
    expect(harness.phases).toEqual(["fetch completed", "unpack running", "app waiting", "proxy waiting"]);
    expect(harness.ended("unpack", 0).settle().requested).toEqual([
      "create app",
      "start app",
      "create proxy",
      "start proxy",
    ]);
    expect(harness.report).toMatchObject({ phase: "running", ready: true, restarts: 0 });
  });

  test("a failed init container is retried with backoff and blocks the other containers", () => {
    const harness = new Harness(replicaOf([app], { initContainers: [fetcher] })).settle();
    void harness.requested;
    expect(harness.ended("fetch", 1).settle().requested).toEqual(["create fetch", "start fetch"]);
    harness.ended("fetch", 1, 1).settle();
    expect(harness.report).toMatchObject({ phase: "backoff", message: "fetch: exited with 1", exitCode: 1 });
    expect(harness.requested).toEqual([]);
    expect(harness.at(1_000).settle().requested).toEqual(["create fetch", "start fetch"]);
    expect(harness.ended("fetch", 0, 2).settle().requested).toEqual(["create app", "start app"]);
    expect(harness.report.message).toBeUndefined();
  });

  test("under `never`, a failed init container completes the replica", () => {
    const harness = new Harness(replicaOf([app], { initContainers: [fetcher], restart: "never" })).settle();
    harness.ended("fetch", 3).settle();
    expect(harness.report).toMatchObject({
      phase: "completed",
      message: "fetch: exited with 3",
      exitCode: 3,
    });
  });

  test("a restart affects only the container that exited", () => {
    const harness = new Harness(replicaOf([app, proxy])).settle();
    void harness.requested;
    expect(harness.ended("app", 1).settle().requested).toEqual(["create app", "start app"]);
    expect(harness.report).toMatchObject({ phase: "running", restarts: 1 });
    expect(harness.report.containers.map(({ restarts }) => restarts)).toEqual([1, 0]);
  });

  test("a replica is completed when all its containers have completed", () => {
    const harness = new Harness(replicaOf([app, proxy], { restart: "on-failure" })).settle();
    harness.ended("app", 0).settle();
    expect(harness.report).toMatchObject({ phase: "running", ready: true });
    harness.ended("proxy", 0).settle();
    expect(harness.report.phase).toBe("completed");
  });

  test("restarts stop at `restartLimit` until a user requests a restart", () => {
    const harness = new Harness(replicaOf([app], { restart: "on-failure", restartLimit: 2 })).settle();
    let attempt = 0;
    const failing = (): string[] => {
      const runs: string[] = [];
      for (let round = 0; round < 9 && harness.report.phase !== "completed"; round += 1) {
        harness.ended("app", 1, attempt).settle();
        runs.push(harness.at(harness.now + 60_000).settle().report.phase);
        attempt += 1;
      }
      return runs;
    };
    expect(failing()).toEqual(["running", "running", "completed"]);
    expect(harness.report.containers[0]).toMatchObject({ exitCode: 1, restarts: 2 });
    expect(harness.report.containers[0]?.message).toContain("restartLimit is 2");
    harness.feed({ kind: "restart", promise: "g/1", cause: asCause("asked") }).settle();
    expect(harness.report.phase).toBe("running");
    expect(failing()).toEqual(["running", "running", "completed"]);
  });

  test("the restart limit holds for any sequence of exit codes, and a user's restart resets the count", () => {
    for (let seed = 1; seed <= 200; seed += 1) {
      const rng = createRng(seed);
      const [restart, restartLimit] = [rng.int(2) === 0 ? "always" : "on-failure", 1 + rng.int(4)] as const;
      const harness = new Harness(replicaOf([app], { restart, restartLimit })).settle();
      let left = restartLimit;
      for (let attempt = 0; attempt < 20; attempt += 1) {
        const exitCode = rng.int(3) === 0 ? 0 : 1;
        harness.ended("app", exitCode, attempt).settle();
        harness.at(harness.now + 60_000).settle();
        const isOver = left === 0 || (restart === "on-failure" && exitCode === 0);
        expect([seed, attempt, harness.report.phase]).toEqual([
          seed,
          attempt,
          isOver ? "completed" : "running",
        ]);
        left -= 1;
        if (!isOver) continue;
        harness.feed({ kind: "restart", promise: "g/1", cause: asCause("asked") }).settle();
        left = restartLimit;
      }
    }
  });

  test("a container with `pull: always` restarts without pulling again", () => {
    const harness = new Harness(replicaOf([containerOf("app", { pull: "always" })])).settle();
    void harness.requested;
    const again = ["create app", "start app"];
    expect(harness.ended("app", 1).settle().requested).toEqual(again);
  });
});

describe("stopping a replica", () => {
  test("stops containers in reverse order, each after its hook, and removes the network last", () => {
    const preStop = { kind: "exec", command: ["drain"] } as const;
    const harness = new Harness(replicaOf([containerOf("app", { preStop }), proxy])).settle();
    void harness.requested;
    expect(harness.release().requested).toEqual(["stop proxy"]);
    expect(harness.settle().requested).toEqual([]);
    harness.ended("proxy", 143);
    expect(harness.requested).toEqual(["pre-stop app", "remove proxy"]);
    expect(harness.settle().requested).toEqual(["stop app"]);
    expect(harness.ended("app", 143).settle().requested).toEqual(["remove app", "detach"]);
    expect(harness.report).toMatchObject({ phase: "stopped", ready: false });
  });

  test("counts the hook's time towards the stop timeout, but gives the signal a grace period", () => {
    const preStop = { kind: "exec", command: ["drain"] } as const;
    const template = replicaOf([containerOf("app", { preStop })], { stopTimeoutMs: 5_000 });
    const harness = new Harness(template).settle();
    void harness.release().requested;
    harness.now = 4_000;
    expect(harness.settle().requested).toEqual(["stop app"]);
    expect(harness.at(5_999).requested).toEqual([]);
    expect(harness.at(6_000).requested).toEqual(["kill app"]);
  });

  test("continues if a hook fails", () => {
    const preStop = { kind: "exec", command: ["drain"] } as const;
    const harness = new Harness(replicaOf([containerOf("app", { preStop })])).settle();
    void harness.release().requested;
    const error = { code: "failed", message: "no such program", permanent: false, owner: "spec" } as const;
    harness.feed({ kind: "step-failed", promise: "g/1", step: "pre-stop", container: "app", error });
    expect(harness.requested).toEqual(["stop app"]);
  });
});

describe("probes", () => {
  const withProbes = (probes: Parameters<typeof containerOf>[1], more = {}): Harness =>
    new Harness(replicaOf([containerOf("app", probes), proxy], more)).settle();

  test("a readiness probe sets readiness and never restarts the container", () => {
    const harness = withProbes({ probes: { readiness: probeOf({ failureThreshold: 2 }) } });
    expect(harness.report).toMatchObject({ phase: "running", ready: false });
    void harness.requested;
    harness.probed("app", "readiness", true);
    expect(harness.report.ready).toBe(true);
    for (const at of [1_000, 2_000]) {
      expect(harness.at(at).requested).toEqual(["probe readiness app"]);
      expect(harness.report.ready).toBe(true);
      harness.probed("app", "readiness", false);
    }
    expect(harness.report).toMatchObject({
      phase: "running",
      ready: false,
      message: "app: readiness probe failed: refused",
    });
    expect(harness.at(3_000).requested).toEqual(["probe readiness app"]);
    harness.probed("app", "readiness", true);
    expect(harness.report).toMatchObject({ ready: true, restarts: 0 });
    expect(harness.report.message).toBeUndefined();
  });

  test("other probes wait for the startup probe", () => {
    const harness = withProbes({
      probes: { startup: probeOf(), liveness: probeOf({ initialDelayMs: 500 }) },
    });
    expect(harness.report.ready).toBe(false);
    expect(harness.requested).toContain("probe startup app");
    harness.probed("app", "startup", false);
    expect(harness.at(1_000).requested).toEqual(["probe startup app"]);
    harness.probed("app", "startup", true);
    expect(harness.requested).toEqual(["probe liveness app"]);
    expect(harness.report.ready).toBe(true);
    harness.probed("app", "liveness", true);
    expect(harness.at(2_000).requested).toEqual(["probe liveness app"]);
  });

  test("a failed liveness probe restarts only that container", () => {
    const harness = withProbes({ probes: { liveness: probeOf({ failureThreshold: 1 }) } });
    void harness.requested;
    harness.probed("app", "liveness", false);
    expect(harness.requested).toEqual(["stop app"]);
    expect(harness.phases).toEqual(["app stopping", "proxy running ready"]);
    harness.settle();
    expect(harness.at(1_000).requested).toEqual(["kill app"]);
    harness.settle().ended("app", 137).settle();
    expect(harness.requested).toEqual(["create app", "start app", "probe liveness app"]);
    expect(harness.report).toMatchObject({ phase: "running", ready: true, restarts: 1, exitCode: 137 });
    // A probe result for the previous run is ignored.
    harness.probed("app", "liveness", false, 0);
    expect(harness.requested).toEqual([]);
  });

  test("a stop caused by a failed probe counts as a failure, even with exit code 0", () => {
    for (const [restart, phase] of [
      ["on-failure", "running"],
      ["never", "completed"],
    ] as const) {
      const liveness = probeOf({ failureThreshold: 1 });
      const harness = new Harness(
        replicaOf([containerOf("app", { probes: { liveness } })], { restart }),
      ).settle();
      harness.probed("app", "liveness", false).settle().ended("app", 0).settle();
      expect(harness.report.phase).toBe(phase);
    }
  });

  test("the image's health check runs if the template asks for it, also after an agent restart", () => {
    const pending = replicaOf([containerOf("app", { probes: { asksImage: true } })]);
    expect(new Harness(pending).settle().report.ready).toBe(true);
    const harness = new Harness(pending);
    harness.imageProbe = probeOf({ periodMs: 30_000 });
    expect(harness.settle().report).toMatchObject({ phase: "running", ready: false });
    harness.restart([harness.observed("app", "running")]);
    expect(harness.requested).toEqual(["probe readiness app"]);
    expect(harness.report.ready).toBe(false);
    harness.probed("app", "readiness", true);
    expect(harness.report.ready).toBe(true);
  });

  test("a container that is not ready is probed at intervals equal to its uptime, up to 5 s", () => {
    const harness = withProbes({ probes: { readiness: probeOf({ periodMs: 30_000 }) } });
    void harness.probed("app", "readiness", false).requested;
    for (const [before, at] of [
      [999, 1_000],
      [1_999, 2_000],
      [3_999, 4_000],
      [7_999, 8_000],
      [12_999, 13_000],
    ] as const) {
      expect(harness.at(before).requested).toEqual([]);
      expect(harness.at(at).requested).toEqual(["probe readiness app"]);
      harness.probed("app", "readiness", at === 13_000);
    }
    // The next probe was scheduled before the successful result arrived.
    expect(harness.at(18_000).requested).toEqual(["probe readiness app"]);
    harness.probed("app", "readiness", true);
    expect(harness.at(47_999).requested).toEqual([]);
    expect(harness.at(48_000).requested).toEqual(["probe readiness app"]);
  });

  test("a health check waits its full interval after each result, however long the check took", () => {
    const check = { command: ["check"], intervalMs: 2_000 };
    expect(probeOfCheck(check)).toMatchObject({ periodMs: 2_000, timeoutMs: 30_000 });
    const readiness = probeOfCheck({ ...check, timeoutMs: 20_000 });
    const harness = withProbes({ probes: { readiness } });
    expect(harness.at(1_000).requested).toContain("probe readiness app");
    expect(harness.at(9_000).probed("app", "readiness", true).report.ready).toBe(true);
    for (const at of [11_000, 13_000, 15_000]) {
      expect(harness.at(at - 1).requested).toEqual([]);
      expect(harness.at(at).requested).toEqual(["probe readiness app"]);
      harness.probed("app", "readiness", false);
    }
    expect(harness.report.ready).toBe(false);
  });

  test("concurrent probes are limited to `probesMax`", () => {
    const terms = Array.from({ length: 20 }, (_, i) =>
      simulatedTerms(i, i, replicaOf([containerOf("app", { probes: { liveness: probeOf() } })])),
    );
    const machine = new SupervisorMachine(supervisorDefaults);
    const containers = terms.map((one) => ({
      id: containerIdOf(one, 0, 0),
      labels: containerLabels(one, "app", 0),
      phase: "running" as const,
    }));
    const endpoints = terms.map((one) => ({ id: endpointIdOf(one), networkNamespace: "/netns" }));
    const seed = new SupervisorMachine(supervisorDefaults);
    seed.step({ kind: "start", records: [], containers: [], endpoints: [], wallMs: 0 }, 0);
    const records = seed
      .step({ kind: "admit", terms, cohort, wallMs: 0 }, 0)
      .flatMap((effect) => (effect.kind === "persist" ? effect.records : []));
    const countProbes = (effects: readonly SupervisorEffect[]): number =>
      effects.filter((effect) => effect.kind === "probe").length;
    const effects = machine.step({ kind: "start", records, containers, endpoints, wallMs: 0 }, 0);
    expect(countProbes(effects)).toBe(supervisorDefaults.probesMax);
    const response = { kind: "probed", promise: "g/0", container: "app", purpose: "liveness" } as const;
    const id = containerIdOf(defined(terms[0], "the first"), 0, 0);
    const next = machine.step({ ...response, containerId: id, isHealthy: true, detail: asCause("fine") }, 1);
    expect(countProbes(next)).toBe(1);
  });
});

describe("a restarted agent", () => {
  test("adopts every container with its recorded probe results", () => {
    const probes = { startup: probeOf(), readiness: probeOf() };
    const harness = new Harness(replicaOf([containerOf("app", { probes }), proxy])).settle();
    harness.probed("app", "startup", true).probed("app", "readiness", true);
    harness.restart([harness.observed("app", "running"), harness.observed("proxy", "running")]);
    expect(harness.requested).toEqual(["probe readiness app"]);
    expect(harness.report).toMatchObject({ phase: "running", ready: true, restarts: 0 });
  });

  test("starts only the containers that are not running", () => {
    const harness = new Harness(replicaOf([app, proxy])).settle();
    harness.restart([harness.observed("app", "running"), harness.observed("proxy", "exited", 0, 1)]).settle();
    expect(harness.requested).toEqual(["ensure-image proxy", "create proxy", "start proxy"]);
  });

  test("reruns init containers only if the network is new", () => {
    const harness = new Harness(replicaOf([app], { initContainers: [fetcher] })).settle();
    harness.ended("fetch", 0).settle();
    const found = [harness.observed("fetch", "exited", 0, 0), harness.observed("app", "unknown")];
    expect(harness.restart(found).settle().requested).toEqual([
      "remove app",
      "ensure-image app",
      "create app",
      "start app",
    ]);
    harness.restart(
      [harness.observed("fetch", "exited", 0, 0), harness.observed("app", "unknown", 1)],
      false,
    );
    expect(harness.settle().requested).toEqual([
      "remove app",
      "ensure-image app",
      "attach",
      "ensure-image fetch",
      "create fetch",
      "start fetch",
    ]);
    expect(harness.ended("fetch", 0, 1).settle().requested).toEqual(["create app", "start app"]);
  });

  test("ignores an init container's success from an earlier network", () => {
    const harness = new Harness(replicaOf([app], { initContainers: [fetcher] })).settle();
    harness.ended("fetch", 0).settle();
    const old = harness.observed("fetch", "exited", 0, 0);
    // The first restarted agent creates the network and then dies.
    harness.restart([old, harness.observed("app", "unknown")], false).settle();
    harness.restart([old]).settle();
    expect(harness.requested.filter((line) => !line.startsWith("ensure"))).toEqual([
      "create fetch",
      "start fetch",
    ]);
  });

  test("probes a container again that the previous agent was stopping", () => {
    const harness = new Harness(
      replicaOf([containerOf("app", { probes: { liveness: probeOf({ failureThreshold: 1 }) } })]),
    ).settle();
    harness.probed("app", "liveness", false).restart([harness.observed("app", "running")]);
    expect(harness.requested).toEqual(["probe liveness app"]);
    expect(harness.report.ready).toBe(true);
    harness.probed("app", "liveness", false);
    expect(harness.requested).toEqual(["stop app"]);
  });

  test("on release, removes a possibly running container before it stops the earlier ones", () => {
    const harness = new Harness(replicaOf([app, proxy])).settle();
    harness.restart([harness.observed("app", "running"), harness.observed("proxy", "unknown")]);
    void harness.requested;
    harness.release();
    expect(harness.requested).toEqual([]);
    expect(harness.settle().requested).toEqual(["stop app"]);
  });

  test("removes a container without a monitor before applying the restart policy, even under `never`", () => {
    const harness = new Harness(replicaOf([app], { restart: "never" })).settle();
    harness.restart([harness.observed("app", "unknown")]);
    expect(harness.requested).toEqual(["remove app"]);
    expect(harness.report.phase).toBe("starting");
    harness.settle();
    expect(harness.report.phase).toBe("completed");
    expect(harness.requested).toEqual([]);
  });

  test("stops containers whose network is gone when another container has to start", () => {
    const harness = new Harness(replicaOf([app, proxy])).settle();
    harness.restart([harness.observed("app", "running"), harness.observed("proxy", "running")], false);
    expect(harness.requested).toEqual([]);
    harness.ended("proxy", 1);
    expect(harness.requested).toEqual(["stop app", "ensure-image proxy"]);
    harness.settle().ended("app", 143).settle();
    expect(harness.requested.filter((line) => !line.startsWith("ensure"))).toEqual([
      "attach",
      "create app",
      "start app",
      "create proxy",
      "start proxy",
    ]);
  });
});

describe("a restart requested by a user", () => {
  const asked = (container?: string): SupervisorInput => ({
    kind: "restart",
    promise: "g/1",
    cause: asCause("asked for"),
    ...omitUndefined({ container }),
  });

  test("restarts running containers regardless of their exit code", () => {
    const harness = new Harness(
      replicaOf([app, proxy], { initContainers: [fetcher], restart: "on-failure" }),
    );
    harness.settle().ended("fetch", 0).settle();
    expect(harness.phases).toEqual(["fetch completed", "app running ready", "proxy running ready"]);
    expect(harness.requested.length).toBeGreaterThan(0);
    expect(harness.feed(asked("app")).requested).toEqual(["stop app"]);
    harness.settle().ended("app", 0).settle();
    expect(harness.phases).toEqual(["fetch completed", "app running ready", "proxy running ready"]);
    expect(harness.report.restarts).toBe(1);
    harness.feed(asked());
    expect(harness.requested.filter((line) => line.startsWith("stop"))).toEqual(["stop app", "stop proxy"]);
  });

  test("reruns a completed container", () => {
    const harness = new Harness(replicaOf([app], { restart: "on-failure" }));
    harness.settle().ended("app", 0).settle();
    expect(harness.phases).toEqual(["app completed"]);
    harness.feed(asked()).settle();
    expect(harness.phases).toEqual(["app running ready"]);
    harness.ended("app", 0, 1).settle();
    expect(harness.phases).toEqual(["app completed"]);
  });

  test("skips a pending backoff", () => {
    const harness = new Harness(replicaOf([app]));
    harness.settle();
    for (const attempt of [0, 1, 2]) harness.ended("app", 1, attempt).settle();
    expect(harness.phases).toEqual(["app backoff"]);
    harness.feed(asked()).settle();
    expect(harness.phases).toEqual(["app running ready"]);
  });

  test("is ignored for an unknown or released promise", () => {
    const harness = new Harness(replicaOf([app]));
    harness.settle();
    harness.feed({ kind: "restart", promise: "g/9", cause: asCause("asked for") });
    expect(harness.phases).toEqual(["app running ready"]);
    harness.release().settle().ended("app", 0).settle();
    const before = harness.requested.length;
    expect(before).toBeGreaterThan(0);
    expect(harness.feed(asked()).requested).toEqual([]);
  });
});
