import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { asCause } from "../../model/causes/cause.ts";
import { rankOf } from "../../model/scheduling/constraints.ts";
import { freeOf, type PromiseRow, type PromiseTableSummary } from "./promise-table.ts";
import { displace } from "./choose.ts";
import { displacedBy } from "./preemption.ts";
import { explain } from "./explain.ts";
import { quote } from "./quote.ts";
import { priorities, type Place, type Priority } from "../../model/scheduling/place.ts";

const mebibyte = 1024 * 1024;
const capacity = { cpuMillis: 1000, memoryBytes: 1000 * mebibyte };
const full = { reason: "cpu" } as const;

function lineOf(promise: string, cpuMillis: number, changes: Partial<PromiseRow> = {}): PromiseRow {
  const who = { deployment: `d-${promise}`, holder: `shop/${promise}`, epoch: 1 };
  return { promise, ...who, resources: { cpuMillis, memoryBytes: 0 }, ports: [], ...changes };
}

function promiseTableOf(
  lines: readonly PromiseRow[],
  changes: Partial<PromiseTableSummary> = {},
): PromiseTableSummary {
  return {
    ...{
      node: "a",
      attributes: { name: "a" },
      capacity,
      lines,
      takenPorts: [],
      hasDisk: true,
      sharesPorts: true,
    },
    ...{ unable: new Map(), isStopping: false, released: new Set(), ...changes },
  };
}

function needOf(cpuMillis: number, priority?: Priority, place: Place = {}) {
  const resources = { cpuMillis, memoryBytes: 0 };
  return { resources, place: priority === undefined ? place : { ...place, priority } };
}

function namesOf(lines: readonly PromiseRow[] | undefined): readonly string[] | undefined {
  return lines?.map(({ promise }) => promise);
}

const low = { place: { priority: "low" } } as const;

describe("preemption", () => {
  test("evicts the lowest priority first, and the youngest within a priority", () => {
    const promiseTable = promiseTableOf([
      lineOf("old", 300, low),
      lineOf("young", 300, low),
      lineOf("web", 400),
    ]);
    expect(namesOf(displacedBy(promiseTable, full, needOf(200, "high")))).toEqual(["young"]);
    expect(namesOf(displacedBy(promiseTable, full, needOf(800, "high")))).toEqual(["young", "old", "web"]);
  });

  test("spares a small replica if a larger one must be evicted anyway", () => {
    const promiseTable = promiseTableOf([lineOf("great", 800, low), lineOf("small", 200, low)]);
    expect(namesOf(displacedBy(promiseTable, full, needOf(800, "high")))).toEqual(["great"]);
  });

  test("never evicts an equal or higher priority, or a replica that is bound to its machine", () => {
    const equals = promiseTableOf([lineOf("a", 500), lineOf("b", 500, { place: { priority: "high" } })]);
    expect(displacedBy(equals, full, needOf(100))).toBeUndefined();
    const bound = promiseTableOf([lineOf("db", 1000, { ...low, isBound: true })]);
    expect(displacedBy(bound, full, needOf(100, "critical"))).toBeUndefined();
  });

  test("does not evict a replica that the new one must run beside", () => {
    const promiseTable = promiseTableOf([lineOf("cache", 1000, low)]);
    expect(displacedBy(promiseTable, full, needOf(100, "high", { on: ["runs=shop/cache"] }))).toBeUndefined();
  });

  test("counts stopping replicas as free, but not capacity that is kept for other promises", () => {
    const lines = [lineOf("a", 500, { ...low, isGoing: true }), lineOf("b", 500, low)];
    expect(displacedBy(promiseTableOf(lines), full, needOf(500, "high"))).toEqual([]);
    const kept = [{ promise: "p", resources: { cpuMillis: 500, memoryBytes: 0 } }];
    const promiseTable = promiseTableOf(lines, { kept });
    expect(namesOf(displacedBy(promiseTable, full, needOf(500, "high")))).toEqual(["b"]);
    expect(displacedBy(promiseTable, full, { ...needOf(500, "high"), promise: "p" })).toEqual([]);
  });

  test("always frees enough capacity, with no needless victim and no higher priority than necessary", async () => {
    const line = fc.record({
      cpuMillis: fc.integer({ min: 1, max: 300 }),
      priority: fc.constantFrom(...priorities),
    });
    await fc.assert(
      fc.property(
        fc.array(line, { maxLength: 12 }),
        fc.integer({ min: 1, max: 900 }),
        fc.constantFrom(...priorities),
        (drawn, cpuMillis, priority) => {
          const lines: PromiseRow[] = [];
          let used = 0;
          for (const [index, one] of drawn.entries()) {
            if (used + one.cpuMillis > capacity.cpuMillis) continue;
            used += one.cpuMillis;
            lines.push(lineOf(`${index}`, one.cpuMillis, { place: { priority: one.priority } }));
          }
          const promiseTable = promiseTableOf(lines);
          const request = {
            deployment: "d",
            count: 1,
            ports: [],
            images: [],
            ...needOf(cpuMillis, priority),
          };
          const response = quote(promiseTable, request, true);
          if (response.kind === "offer") return;
          const gone = displacedBy(promiseTable, response.refusal, request);
          const without = (others: readonly PromiseRow[]): number =>
            freeOf(promiseTableOf(lines.filter((one) => !others.includes(one)))).cpuMillis;
          const lesser = lines.filter(({ place }) => rankOf(place) < rankOf(request.place));
          expect(gone === undefined).toBe(without(lesser) < cpuMillis);
          if (gone === undefined) return;
          expect(without(gone)).toBeGreaterThanOrEqual(cpuMillis);
          for (const one of gone)
            expect(without(gone.filter((other) => other !== one))).toBeLessThan(cpuMillis);
          const most = Math.max(...gone.map(({ place }) => rankOf(place)));
          expect(without(lesser.filter(({ place }) => rankOf(place) < most))).toBeLessThan(cpuMillis);
          expect(response.refusal.displaces).toEqual({ count: gone.length, rank: most });
        },
      ),
    );
  });
});

test("the node with the lowest-priority victims, and then the fewest, is chosen for preemption", () => {
  const refusalOf = (node: string, count: number, rank: number) => ({
    ...({ node, reason: "cpu", detail: asCause(""), displaces: { count, rank } } as const),
  });
  const refusals = [refusalOf("a", 1, 1), refusalOf("b", 2, 0), refusalOf("c", 1, 0)];
  const request = { deployment: "d", count: 2, ports: [], images: [], resources: capacity };
  expect(displace([...refusals, { node: "d", reason: "cpu", detail: asCause("") }], request)).toEqual([
    "c",
    "b",
  ]);
  expect(displace(refusals, { ...request, volumes: ["shop/data"] })).toEqual(["c"]);
});

test("a preempted deployment's reason names the deployment that preempted it", () => {
  const promiseTable = promiseTableOf([lineOf("web", 900)], {
    preemptedFor: new Map([["batch", "shop/web"]]),
  });
  const request = { deployment: "batch", count: 1, ports: [], images: [], ...needOf(200, "low") };
  const response = quote(promiseTable, request, true);
  if (response.kind === "offer") throw new Error("there is no room");
  expect<unknown>(explain([response.refusal], request).lines).toEqual([
    "1 node: not enough CPU (needs 200m, 100m free); made room for shop/web",
  ]);
});

test("preemption frees a disk reservation, but evicts nothing if the file system lacks the space", () => {
  const resources = { cpuMillis: 0, memoryBytes: 0, diskBytes: 60 };
  const lines = [lineOf("disk", 0, { ...low, resources }), lineOf("cpu", 100, low)];
  const evicted = (availableDiskBytes: number): readonly string[] | undefined =>
    namesOf(
      displacedBy(
        promiseTableOf(lines, { capacity: { ...capacity, diskBytes: 100 }, availableDiskBytes }),
        { reason: "disk" },
        { resources },
      ),
    );
  expect(evicted(60)).toEqual(["disk"]);
  expect(evicted(59)).toBeUndefined();
});
