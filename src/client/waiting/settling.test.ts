import { expect, test } from "bun:test";
import type { Probe } from "../../model/container/probe.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import type { DeploymentView, ReplicaView } from "../../model/views.ts";
import { Settling } from "./settling.ts";

const probe: Probe = {
  action: { kind: "tcp", port: 80 },
  initialDelayMs: 0,
  periodMs: 1_000,
  timeoutMs: 1_000,
  successThreshold: 1,
  failureThreshold: 3,
};

/**
 * Returns a function that polls one replica in the given state, and returns the time left until it is
 * settled.
 */
function watcher(isProbed = false): (atMs: number, restarts: number, ready?: boolean) => number {
  const template = singleContainer({ image: "web", probes: isProbed ? { readiness: probe } : {} });
  const settling = new Settling(0);
  return (atMs, restarts, ready = true) => {
    const replica: ReplicaView = {
      replica: 0,
      promise: "p",
      node: "",
      nodeName: "n1",
      phase: "running",
      ready,
      restarts,
      sinceMs: 0,
      templateHash: "",
      address: "",
      containers: [],
    };
    const view: DeploymentView = {
      id: "",
      namespace: "default",
      name: "web",
      spec: { namespace: "default", name: "web", replicas: 1, template },
      templateHash: "",
      status: "active",
      running: 1,
      desired: 1,
      epoch: 1,
      replicas: [replica],
      unplaced: [],
      freshness: { source: "steward", node: "", index: 1 },
    };
    settling.observe(view, atMs);
    return settling.remainingMs(replica);
  };
}

test("a replica that was already running is settled at the first poll, despite earlier restarts", () => {
  expect(watcher()(0, 7)).toBe(0);
});

test("a new replica must run for twice its startup time, up to a limit", () => {
  const quick = watcher();
  expect([quick(10, 0, false), quick(100, 0), quick(250, 0), quick(300, 0)]).toEqual([Infinity, 200, 50, 0]);
  expect(watcher()(60_000, 0)).toBe(350);
});

test("a replica whose probe succeeds is settled immediately", () => {
  const web = watcher(true);
  expect([web(100, 0, false), web(900, 0)]).toEqual([Infinity, 0]);
});

test("a restarted replica must run for a second, with or without probes", () => {
  for (const isProbed of [false, true]) {
    const web = watcher(isProbed);
    web(100, 0, false);
    expect([web(500, 1), web(900, 1), web(1_000, 2), web(1_100, 2, false), web(5_000, 3)]).toEqual([
      1_000,
      600,
      1_000,
      Infinity,
      1_000,
    ]);
  }
});
