import { expect, test } from "bun:test";
import { pastSeries, pastSteps, type Figures, type NodePastView, type PastUsageView } from "./past-usage.ts";

const web = { namespace: "shop", name: "web" };
const both = (figures: Figures) => ({ cpuMillis: figures, memoryBytes: figures });

function node(nodeName: string, untilMs: number, figures: Figures): NodePastView {
  const one = { ...web, replica: 0, container: "main", ...both(figures) };
  const containers = [one, { ...one, namespace: "bank" }];
  return { node: nodeName, nodeName, untilMs, stepMs: 10_000, machine: both([7]), containers, omitted: 0 };
}
const view = (...nodes: NodePastView[]) => ({ nodes, unreachable: [], lacking: [] });

test("a moved replica is one series, with a gap while it was not running", () => {
  const moved = view(node("n1", 100_000, [1, 2, null, null]), node("n2", 101_000, [4]));
  const series = pastSeries(moved, web);
  expect(series?.cpuMillis).toHaveLength(pastSteps);
  expect(series?.cpuMillis.slice(-5)).toEqual([null, 1, 2, null, 4]);
});

test("the sum ends at the last time for which all nodes have a sample", () => {
  const series = pastSeries(view(node("n1", 100_000, [1, 2]), node("n2", 109_000, [10, 20, 30])), web);
  expect(series?.untilMs).toBe(100_000);
  expect(series?.memoryBytes.slice(-3)).toEqual([null, 11, 22]);
  expect(series?.memoryBytes).toHaveLength(pastSteps);
});

test("a node has its own series, and an unknown subject has none", () => {
  const one = view(node("n1", 100_000, [1]));
  expect(pastSeries(one, { nodeName: "n1" })?.cpuMillis.slice(-2)).toEqual([null, 7]);
  expect(pastSeries(one, { nodeName: "n2" })).toBeUndefined();
  expect(pastSeries(one, { ...web, name: "db" })).toBeUndefined();
});

test("a sum marks the steps that may be too low, and names the missing nodes", () => {
  const hour = Array.from({ length: pastSteps }, () => 1);
  const steady = { ...node("n1", 100_000, [1, 1, 1, 1]), machine: both(hour) };
  const lowOf = (more: Partial<PastUsageView>) => {
    const series = pastSeries({ ...view(steady), ...more }, web);
    return [series?.isPartial.slice(-5).map(Number).join(""), series?.without];
  };
  const beside = (more: Partial<NodePastView>) =>
    lowOf({ nodes: [steady, { ...steady, nodeName: "n2", ...more }] });
  expect(beside({})).toEqual(["00000", []]);
  // An agent that has restarted does not know what ran there before.
  expect(beside({ machine: both([1, 1]), containers: [] })).toEqual(["01100", ["n2"]]);
  expect(beside({ machine: both([...hour.slice(3), 1, null, 1]) })).toEqual(["00010", ["n2"]]);
  expect(beside({ omitted: 1 })).toEqual(["01111", ["n2"]]);
  expect(lowOf({ unreachable: ["n2"], lacking: ["n3"] })).toEqual(["01111", ["n2", "n3"]]);
});

test("a node without the deployment does not make the sum partial by sampling slightly earlier", () => {
  const steady = { ...node("n1", 109_000, [1, 1]), machine: both([1, 1, 1]) };
  const idle = { ...steady, nodeName: "n2", untilMs: 100_000, containers: [] };
  expect(pastSeries(view(steady, idle), web)?.without).toEqual([]);
});
