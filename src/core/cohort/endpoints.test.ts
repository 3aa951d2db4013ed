import { expect, test } from "bun:test";
import { defined } from "../../model/assert.ts";
import { sleepDefaults, type SleepStatus } from "../../model/deployment/sleep.ts";
import { endpointsOf } from "./endpoints.ts";
import { Harness, specOf } from "./testing/harness.ts";

test("clients wait for a deployment that may sleep, except while its replica has timed out", () => {
  const nodes = ["a", "b", "c"];
  const harness = new Harness(nodes, { ...specOf(1), sleep: sleepDefaults }, nodes).lead();
  harness.offers({ a: 0, b: 1, c: 0 }).promiseAll();
  let seq = 0;
  const listedAfter = (sleep: SleepStatus, ready: boolean): readonly unknown[] => {
    const report = { promise: "g/1", seq: ++seq, phase: "running", restarts: 0, sinceMs: 1 } as const;
    harness
      .feed({ kind: "report", node: "b", reports: [{ ...report, ready, sleep, containers: [] }] })
      .pass(1_000);
    const { replicas, waitMs, clientsWait } = endpointsOf(defined(harness.machine.state, "the state"));
    return [replicas.length, waitMs, clientsWait];
  };
  expect(listedAfter("asleep", true)).toEqual([1, 60_000, true]);
  expect(listedAfter("timed-out", false)).toEqual([0, 60_000, undefined]);
  expect(listedAfter("asleep", true)).toEqual([1, 60_000, true]);
});
