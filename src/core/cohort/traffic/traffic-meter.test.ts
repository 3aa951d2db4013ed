import { expect, test } from "bun:test";
import { TrafficMeter } from "./traffic-meter.ts";

/** Reports 20 requests every 2 s, and returns the seconds at which the problem began or ended. */
function changesOf(errorsAt: (second: number) => number | undefined): number[] {
  const meter = new TrafficMeter();
  const changes: number[] = [];
  for (let second = 0; second < 300; second += 2) {
    const [errors, was] = [errorsAt(second), meter.failingPercent !== undefined];
    if (errors !== undefined)
      meter.record({ requests: 20, errors, replicas: [], latenciesMs: [] }, second * 1_000);
    meter.advance({ state: { rollout: undefined }, now: second * 1_000 });
    if ((meter.failingPercent !== undefined) !== was) changes.push(second);
  }
  return changes;
}

test.each<[string, (second: number) => number | undefined, number[]]>([
  ["an outage", (at) => (at >= 100 && at < 200 ? 20 : 0), [130, 220]],
  ["a blip", (at) => (at >= 100 && at < 110 ? 20 : 0), []],
  ["a steady 5 %", () => 1, []],
  ["a share that hovers at the limit", (at) => (at < 40 || at % 20 < 10 ? 2 : 1), [30]],
  ["an outage whose traffic ends", (at) => (at < 50 ? 20 : undefined), [30, 100]],
])("the problem's start and end in %s", (_, errorsAt, expected) => {
  expect(changesOf(errorsAt)).toEqual(expected);
});

test("the figures weigh each machine by its requests, and end a minute after the last one", () => {
  const meter = new TrafficMeter();
  meter.record({ requests: 180, errors: 0, replicas: [], latenciesMs: [4, 6, 8] }, 0);
  meter.record({ requests: 20, errors: 10, replicas: [], latenciesMs: [1_234, 1_240, 1_249] }, 0);
  expect(meter.summary(0)).toEqual({ requestsPerSecond: 100, errorsPerSecond: 5, medianMs: 6, p95Ms: 1_200 });
  meter.advance({ state: { rollout: undefined }, now: 10_000 });
  expect(meter.deadline()).toBe(60_000);
  meter.advance({ state: { rollout: undefined }, now: 60_000 });
  expect([meter.summary(60_000), meter.deadline()]).toEqual([undefined, undefined]);
});
