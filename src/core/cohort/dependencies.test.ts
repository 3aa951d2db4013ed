import { expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import type { Dependencies } from "../../model/deployment/start-order.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { endpointsOf } from "./endpoints.ts";
import { decodeState, encodeState } from "./state-codec.ts";
import { Harness, running, specOf } from "./testing/harness.ts";

const after: Dependencies = { "shop/db": "ready", "shop/migrate": "ended" };
const nodes = ["a", "b", "c"];

function waiting(order: Dependencies = after): Harness {
  return new Harness(nodes, { ...specOf(1), after: order }, nodes).lead();
}

const stateOf = ({ machine }: Harness) => defined(machine.state, "a state");
const reasonsOf = (harness: Harness) => stateOf(harness).unplaced.reasons;

test("H21: no offers are requested until each condition has been met once, even if it stops being met", () => {
  const harness = waiting();
  expect<unknown>(reasonsOf(harness)).toEqual([
    "waits for shop/db to be ready",
    "waits for shop/migrate to end well",
  ]);
  expect(harness.takeEffects("call")).toEqual([]);
  expect(harness.machine.deadline()).toBeUndefined();
  harness.feed({ kind: "other", deployment: "shop/db", status: "started" });
  expect(harness.effects).toEqual([]);
  harness.feed({ kind: "other", deployment: "shop/db", status: "ready" });
  expect<unknown>(reasonsOf(harness)).toEqual(["waits for shop/migrate to end well"]);
  harness.feed({ kind: "other", deployment: "shop/db", status: "missing" });
  expect(harness.takeEffects("call")).toEqual([]);
  harness.feed({ kind: "other", deployment: "shop/migrate", status: "ended" });
  expect(stateOf(harness)).toMatchObject({ awaits: {}, unplaced: { reasons: [] } });
  harness.offers({ a: 0, b: 1, c: 0 });
  expect(harness.places()).toEqual(["g/1 0@b awarded"]);
  // The replica's node dies while the database is gone, and the replacement is scheduled immediately.
  harness.promiseAll().members({ dead: ["b"] });
  expect(harness.takeEffects("call").length).toBeGreaterThan(0);
});

test("H21: met conditions are logged, so the next leader waits only for the rest", () => {
  const harness = waiting();
  harness.feed({ kind: "other", deployment: "shop/db", status: "ready" }).lead();
  expect<unknown>(reasonsOf(harness)).toEqual(["waits for shop/migrate to end well"]);
  expect(decodeState(encodeState(stateOf(harness)))).toEqual(stateOf(harness));
  harness.feed({ kind: "other", deployment: "shop/migrate", status: "ended" });
  expect(harness.takeEffects("call").length).toBeGreaterThan(0);
});

test("a problem with a dependency is reported once, and cleared when it ends", () => {
  const harness = waiting();
  harness.feed({ kind: "other", deployment: "shop/db", status: "missing" });
  harness.feed({ kind: "other", deployment: "shop/migrate", status: "failed" });
  // The dependency may have been created a moment ago.
  expect<unknown>(reasonsOf(harness)[0]).toBe("waits for shop/db to be ready");
  harness.pass(1_000);
  expect<unknown>(reasonsOf(harness)).toEqual([
    "waits for shop/db to be ready: there is no such deployment yet",
    "waits for shop/migrate to end well: it has failed, and is not started again",
  ]);
  harness.effects = [];
  harness.members();
  expect([harness.effects, harness.machine.deadline()]).toEqual([[], undefined]);
  harness.feed({ kind: "other", deployment: "shop/db", status: "idle" });
  expect<unknown>(reasonsOf(harness)[0]).toBe("waits for shop/db to be ready");
});

test("a waiting deployment that is applied again waits for its new dependencies", () => {
  const harness = waiting().feed({ kind: "other", deployment: "shop/db", status: "ready" });
  let requests = 0;
  const declare = (order: Dependencies | undefined, image = "web:1") =>
    harness.feed({
      kind: "request",
      requestId: `r${++requests}`,
      change: {
        kind: "declare",
        spec: { ...specOf(2, image), ...omitUndefined({ after: order }) },
        templateHash: image,
        createOnly: false,
      },
    });
  declare({ ...after, "shop/cache": "running" }, "web:2");
  expect(stateOf(harness).awaits).toEqual({ "shop/migrate": "ended", "shop/cache": "running" });
  // A status that was observed for the old condition arrives too late.
  harness.holdsLog = true;
  declare({ ...after, "shop/cache": "ready" }, "web:2");
  harness.feed({ kind: "other", deployment: "shop/cache", status: "started" });
  harness.holdsLog = false;
  harness.commit();
  expect(stateOf(harness).awaits).toEqual({ "shop/cache": "ready", "shop/migrate": "ended" });
  harness.feed({ kind: "request", requestId: "s", change: { kind: "scale", replicas: 1 } });
  harness.feed({ kind: "request", requestId: "r", change: { kind: "restart" } });
  expect(harness.takeEffects("call")).toEqual([]);
  declare(undefined);
  expect(harness.takeEffects("call").length).toBeGreaterThan(0);
  harness.effects = [];
  declare(after);
  expect(stateOf(harness)).toMatchObject({ awaits: {}, spec: { after } });
});

test("new dependencies do not affect a running deployment, and a waiting deployment can be deleted", () => {
  const begun = running();
  const spec = { ...specOf(2), after };
  const change = { kind: "declare", spec, templateHash: "web:1", createOnly: false } as const;
  begun.feed({ kind: "request", requestId: "r", change });
  expect(stateOf(begun)).toMatchObject({ awaits: {}, spec: { after } });
  expect(begun.effects.map(({ kind }) => kind)).toEqual(["propose", "event", "reply", "publish-record"]);
  const harness = waiting().feed({ kind: "request", requestId: "d", change: { kind: "delete" } });
  expect(stateOf(harness)).toMatchObject({ status: "deleted", awaits: {} });
});

function end(harness: Harness, promise: string, node: string, exitCode?: number): void {
  const code = exitCode === undefined ? {} : { exitCode };
  const how = { phase: "completed", ready: false, restarts: 0, ...code } as const;
  const containers = [{ ...how, name: "main", isInit: false }];
  harness.feed({ kind: "report", node, reports: [{ ...how, promise, seq: 9, sinceMs: 1, containers }] });
}

test("endpoints report the progress of a deployment that has no ready replica", () => {
  const harness = new Harness(nodes, specOf(2), nodes).lead();
  const progress = () => endpointsOf(stateOf(harness)).progress;
  harness.offers({ a: 0, b: 1, c: 1 }).promiseAll().report("b", "g/1", 1, "starting");
  expect(progress()).toBeUndefined();
  harness.report("b", "g/1", 2, "running");
  expect([progress(), endpointsOf(stateOf(harness)).replicas.length]).toEqual([undefined, 1]);
  end(harness, "g/1", "b", 0);
  expect(progress()).toBe("started");
  end(harness, "g/2", "c", 0);
  expect(progress()).toBe("ended");
  harness.feed({ kind: "request", requestId: "r", change: { kind: "restart" } });
  expect(progress()).toBeUndefined();
});

test("endpoints distinguish a permanent failure from a successful exit", () => {
  const harness = new Harness(nodes, specOf(1), nodes).lead().offers({ a: 0, b: 1, c: 0 }).promiseAll();
  end(harness, "g/1", "b", 1);
  expect(endpointsOf(stateOf(harness)).progress).toBe("failed");
});

test("a replica that ended without an exit code, as in a power cut, counts as failed for its dependents", () => {
  const harness = new Harness(nodes, specOf(1), nodes).lead().offers({ a: 0, b: 1, c: 0 }).promiseAll();
  end(harness, "g/1", "b");
  expect(endpointsOf(stateOf(harness))).toMatchObject({
    progress: "failed",
    version: { standing: "failed", failure: { cause: "ended without an exit code" } },
  });
});
