import { expect, test } from "bun:test";
import { pastSteps, type PastUsageRequest } from "../../model/usage/past-usage.ts";
import type { ContainerUsageView } from "../../model/usage/usage.ts";
import { ringsMax, UsageRings } from "./usage-rings.ts";

function run(id: string, cpuMillis: number, replica = 0): ContainerUsageView {
  const place = { namespace: "shop", name: "web", replica, container: "main" };
  const rest = {
    memoryLimitBytes: 0,
    pids: 1,
    readBytes: 0,
    writtenBytes: 0,
    receivedBytes: 0,
    sentBytes: 0,
  };
  return { ...place, ...rest, id, cpuMicros: cpuMillis * 10_000, memoryBytes: 4_096 };
}

function harness() {
  const rings = new UsageRings();
  return {
    record(step: number, containers: readonly ContainerUsageView[]): void {
      const machine = { cpuMicros: step * 5e6, cpuCount: 2, memoryBytes: 8_192, memoryTotalBytes: 16_384 };
      rings.record(step, { atMs: step * 10_000, machine, containers });
    },
    read: (until: number, request: Partial<PastUsageRequest> = {}) =>
      rings.read(until, { steps: pastSteps, containersMax: 10_000, ...request }),
  };
}

test("a restart, a decreasing counter and a missed sample leave gaps", () => {
  const { record, read } = harness();
  record(0, [run("a", 100)]);
  record(1, [run("a", 130)]);
  record(2, [run("b", 500)]);
  record(3, [run("b", 505)]);
  record(5, [run("b", 600)]);
  record(6, [run("b", 0)]);
  const { machine, containers } = read(7);
  expect(machine.cpuMillis).toEqual([null, 500, 500, 500, null, null, 500, null]);
  expect(containers).toMatchObject([
    {
      cpuMillis: [null, 30, null, 5, null, null, null, null],
      memoryBytes: [4_096, 4_096, 4_096, 4_096, null, 4_096, 4_096, null],
    },
  ]);
});

test("two runs of the same container and replica are summed", () => {
  const { record, read } = harness();
  record(0, [run("old", 0), run("new", 0)]);
  record(1, [run("old", 1), run("new", 2)]);
  expect(read(1, { steps: 1 }).containers).toMatchObject([{ cpuMillis: [3], memoryBytes: [8_192] }]);
});

test("a crash loop uses one ring, and a stopped replica keeps its samples for an hour", () => {
  const { record, read } = harness();
  record(0, [run("ended", 0, 1)]);
  for (let step = 1; step < pastSteps; step++) record(step, [run(`run ${step}`, 1)]);
  expect(read(pastSteps - 1).containers.map(({ replica }) => replica)).toEqual([1, 0]);
  record(pastSteps, []);
  expect(read(pastSteps).containers.map(({ replica }) => replica)).toEqual([0]);
});

test("samples from the previous hour do not reappear in a gap", () => {
  const { record, read } = harness();
  for (let step = 0; step < pastSteps; step++) record(step, [run("a", step)]);
  record(pastSteps + 2, [run("a", 0)]);
  const [one] = read(pastSteps + 3).containers;
  expect(one?.memoryBytes).toHaveLength(pastSteps);
  expect(one?.memoryBytes.slice(-5)).toEqual([4_096, null, null, 4_096, null]);
  record(9_999, []);
  expect(read(9_999).machine.memoryBytes.filter((figure) => figure !== null)).toHaveLength(1);
});

test("memory and response size are bounded, and running containers have priority", () => {
  const { record, read } = harness();
  const runs = (from: number, length: number) =>
    Array.from({ length }, (_, index) => run(`${from + index}`, 0, from + index));
  record(0, runs(0, ringsMax));
  record(1, [...runs(0, 1), ...runs(ringsMax, 1)]);
  const kept = read(1).containers.map(({ replica }) => replica);
  expect([kept.length, kept[0]]).toEqual([ringsMax, 2]);
  expect(read(1, { containersMax: 2 })).toMatchObject({
    containers: [{ replica: 0 }, { replica: ringsMax }],
    omitted: ringsMax - 2,
  });
  record(2, runs(0, ringsMax + 5));
  expect(read(2).omitted).toBe(5);
  expect(read(2, { namespaces: ["bank"] })).toMatchObject({ containers: [], omitted: 0 });
});
