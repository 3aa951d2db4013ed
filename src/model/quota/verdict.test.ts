import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { threadCpuMs } from "../../../test/cpu-time.ts";
import type { ContainerResources } from "../deployment/spec.ts";
import { containerDefaults, containerResourcesDefault, templateDefaults } from "../deployment/template.ts";
import { formatAmount, overQuotaProblem } from "../../format/quota.ts";
import { limitsOf, computeResources, sumOf, useOf, type DeploymentUse, type Quota } from "./quota.ts";
import { breachesOf, orderOf } from "./verdict.ts";

const container = (resources: Partial<ContainerResources>) => ({
  ...containerDefaults,
  image: "web",
  resources: { ...containerResourcesDefault, ...resources },
});

const use = (name: string, replicas: number, cpuMillis = 1_000, memoryBytes = 1): DeploymentUse =>
  useOf({ name, replicas, limits: { cpuMillis, memoryBytes } });

const unlimited = (replicas: number): DeploymentUse => ({
  ...use("old", replicas, 0),
  unlimited: ["cpuMillis"],
});

test("a replica counts the sum of its containers' limits, or its largest init container", () => {
  const containers = [
    container({ cpuMillis: 500, reservedCpuMillis: 0, memoryBytes: 10 }),
    container({ cpuMillis: 250, memoryBytes: 20 }),
  ];
  const initContainers = [
    container({ cpuMillis: 600, memoryBytes: 40 }),
    container({ cpuMillis: 600, memoryBytes: 35 }),
  ];
  expect(limitsOf({ ...templateDefaults, containers, initContainers })).toEqual({
    cpuMillis: 750,
    memoryBytes: 40,
  });
});

test("a container without a limit counts what it reserves, and makes its replica unlimited", () => {
  const containers = [container({ reservedCpuMillis: 100, memoryBytes: 10 })];
  expect(limitsOf({ ...templateDefaults, containers })).toEqual({
    cpuMillis: 100,
    memoryBytes: 10,
    unlimited: ["cpuMillis"],
  });
  const initContainers = [container({})];
  expect(limitsOf({ ...templateDefaults, containers, initContainers }).unlimited).toEqual([
    "cpuMillis",
    "memoryBytes",
  ]);
});

test("a quota can be used up exactly, and above it only growth is refused", () => {
  const held = [use("db", 2), use("web", 1)];
  const passes = (quota: Quota, wanted: DeploymentUse): boolean =>
    breachesOf(quota, held, [wanted]).length === 0;
  expect([2, 3].map((replicas) => passes({ cpuMillis: 4_000 }, use("web", replicas)))).toEqual([true, false]);
  expect([1, 2, 3].map((replicas) => passes({ replicas: 0 }, use("db", replicas)))).toEqual([
    true,
    true,
    false,
  ]);
  expect(passes({ cpuMillis: 1 }, use("db", 4, 500))).toBe(true);
  expect(passes({ cpuMillis: 1, replicas: 4 }, use("db", 4, 500))).toBe(false);
  expect(passes({ cpuMillis: 1 }, use("new", 0))).toBe(true);
});

test("existing replicas without a limit are allowed, but additional ones are not", () => {
  const kinds = (quota: Quota, wanted: DeploymentUse) =>
    breachesOf(quota, [unlimited(2)], [wanted]).map(({ kind }) => kind);
  expect(kinds({ cpuMillis: 4_000 }, unlimited(2))).toEqual([]);
  expect(kinds({ cpuMillis: 4_000 }, unlimited(3))).toEqual(["unlimited"]);
  expect(kinds({ cpuMillis: 4_000 }, use("old", 5))).toEqual(["exceeded"]);
  expect(kinds({ memoryBytes: 9, replicas: 9 }, unlimited(3))).toEqual([]);
});

test("the refusal names each limit, the requested amount, and the largest consumers", () => {
  const held = [use("a", 1, 250), use("db", 2), use("b", 1, 250), use("api", 1, 500), use("web", 1)];
  const breaches = breachesOf({ cpuMillis: 4_000, replicas: 7 }, held, [use("web", 3)]);
  expect(overQuotaProblem("shop", breaches)).toMatchObject({
    code: "over-quota",
    places: [
      {
        path: "cpu",
        message: "web asks for 2 more, with 4 in use (db 2, web 1, api 500m and 2 more) and a quota of 4",
      },
      {
        path: "replicas",
        message: "web asks for 2 more, with 6 in use (db 2, a 1, api 1 and 2 more) and a quota of 7",
      },
    ],
    helps: [{ kind: "show-quota", namespace: "shop" }],
  });
  const amounts = [8e9, 2 ** 33, 2 ** 29, 1e9 + 2 ** 29, 100];
  expect(amounts.map((bytes) => formatAmount("memoryBytes", bytes))).toEqual([
    "8G",
    "8Gi",
    "512Mi",
    "1465Mi",
    "100",
  ]);
});

test("shrinking deployments come first, and those that need a deletion's capacity come last", () => {
  const held = [use("a", 1), use("b", 3), use("old", 2)];
  const wanted = [use("a", 3), use("new", 2), use("b", 1)];
  expect(orderOf({ replicas: 6 }, held, { wanted, deleted: ["old"] })).toEqual({
    first: ["b"],
    afterDeletions: ["new"],
  });
  expect(orderOf({ replicas: 6 }, held, { wanted, deleted: [] })).toMatchObject({
    breaches: [{ more: 2, names: ["a", "new"] }],
  });
});

test("no step of the returned order is refused or grows beyond the quota", async () => {
  const small = fc.integer({ min: 0, max: 3 });
  const uses = fc.uniqueArray(
    fc.tuple(fc.constantFrom("a", "b", "c", "d"), small, small, small).map((facts) => use(...facts)),
    { selector: ({ name }) => name },
  );
  const limit = fc.integer({ min: 0, max: 15 });
  const quotas = fc.record({ cpuMillis: limit, memoryBytes: limit, replicas: limit }, { requiredKeys: [] });
  await fc.assert(
    fc.property(quotas, uses, uses, (quota, held, wanted) => {
      const deleted = held.map(({ name }) => name).filter((name) => !wanted.some((one) => one.name === name));
      const order = orderOf(quota, held, { wanted, deleted });
      if ("breaches" in order) return;
      const named = (name: string) => wanted.filter((one) => one.name === name);
      const last = order.afterDeletions.flatMap(named);
      const before = [...new Set([...order.first.flatMap(named), ...wanted])].filter(
        (one) => !last.includes(one),
      );
      let now: readonly DeploymentUse[] = held;
      for (const step of [...before, ...deleted.map((name) => use(name, 0)), ...last]) {
        expect(breachesOf(quota, now, [step])).toEqual([]);
        now = [...now.filter(({ name }) => name !== step.name), step];
      }
      for (const resource of computeResources)
        expect(sumOf(now)[resource]).toBeLessThanOrEqual(
          Math.max(sumOf(held)[resource], quota[resource] ?? Infinity),
        );
    }),
    { numRuns: 1_000 },
  );
});

test("the longest list that a viewer can send does not block the agent", () => {
  const wanted = Array.from({ length: 7_000 }, (_, at) => use(`new-${at}`, 1));
  const before = threadCpuMs();
  const order = orderOf({ replicas: 7_000 }, [use("old", 3_500)], { wanted, deleted: ["old"] });
  expect(threadCpuMs() - before).toBeLessThan(1_000);
  expect(order).toEqual({ first: [], afterDeletions: wanted.slice(3_500).map(({ name }) => name) });
});
