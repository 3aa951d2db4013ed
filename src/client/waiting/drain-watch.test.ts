import { expect, test } from "bun:test";
import type { NodeView } from "../../model/views.ts";
import { DrainWatch } from "./drain-watch.ts";

const resources = { cpuMillis: 1, memoryBytes: 1 };
const node: NodeView = {
  ...{ id: "a", name: "n1", status: "alive", addresses: [], version: "1", architecture: "amd64" },
  ...{ capacity: resources, free: resources, labels: {}, self: false },
};
const draining: NodeView = { ...node, condition: "draining" };

test("the wait fails when the drain is cancelled", () => {
  const watch = new DrainWatch(0);
  expect(watch.check(node, 2, 100)).toBeUndefined();
  expect(watch.check(draining, 2, 200)).toBeUndefined();
  expect(watch.check(node, 2, 300)?.message).toContain(
    "cancelled by muster node uncordon, so its remaining replicas stay",
  );
  expect(watch.check({ ...node, condition: "cordoned" }, 2, 300)?.message).toContain(
    "by muster node cordon,",
  );
});

test("the wait fails when the drain was cancelled before this node saw it", () => {
  const watch = new DrainWatch(0);
  expect(watch.check(node, 2, 9_000)).toBeUndefined();
  expect(watch.check(node, 2, 10_000)).toMatchObject({ code: "changed" });
});

test("the wait fails when the node dies before its replicas have moved", () => {
  const watch = new DrainWatch(0);
  expect(watch.check(draining, 2, 100)).toBeUndefined();
  expect(watch.check({ ...draining, status: "suspect" }, 2, 200)).toBeUndefined();
  expect(watch.check({ ...draining, status: "dead" }, 0, 300)?.message).toBe(
    "the node n1 went down during the drain, and 2 replicas had not moved yet",
  );
});

test("an empty node counts as drained, whatever happens to it afterwards", () => {
  const watch = new DrainWatch(0);
  expect(watch.check(draining, 1, 100)).toBeUndefined();
  expect(watch.check(draining, 0, 200)).toBeUndefined();
  expect(watch.check({ ...draining, status: "dead" }, 0, 300)).toBeUndefined();
  expect(watch.check(node, 0, 300)).toBeUndefined();
});
