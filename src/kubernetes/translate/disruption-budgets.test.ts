import { expect, test } from "bun:test";
import { object, placesOf, specOf, workload } from "./testing/objects.ts";
import { translate } from "./translate.ts";

const budget = (spec: string, name = "web") => object("PodDisruptionBudget", name, `spec: {${spec}}`);
const [web, db] = [workload(), workload({ name: "db" })];
const all = budget("maxUnavailable: 1, selector: {}", "all");

test("a budget applies to the workload that it selects", () => {
  const own = budget(
    "minAvailable: 50%, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: {app: web}}",
  );
  expect(specOf(web, db, own).disruption).toEqual({ minAvailable: "50%", evictUnready: true });
  expect(specOf(db, web, own).disruption).toBeUndefined();
});

test("a budget without a selector applies to nothing", () => {
  expect(specOf(web, budget("minAvailable: 1")).disruption).toBeUndefined();
});

test("a new workload joins the shared budget of the others, but a Job does not", () => {
  const { workloads } = translate({
    objects: [web, db, workload({ kind: "Job", name: "job" }), all],
    changed: [db],
  });
  expect(workloads.map(({ spec }) => [spec.name, spec.disruption?.with])).toEqual([
    ["db", ["web"]],
    ["web", ["db"]],
  ]);
});

test("two budgets for one workload forbid its evictions, with a warning", () => {
  const second = budget("minAvailable: 0, selector: {}");
  expect(specOf(web, all, second).disruption).toEqual({ minAvailable: "100%" });
  expect(placesOf("warning", web, all, second)).toEqual([expect.stringContaining("spec.selector")]);
});
