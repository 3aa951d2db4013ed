import { expect, spyOn, test } from "bun:test";
import { MusterClient } from "../../client/muster-client.ts";
import { NamespaceQueue } from "./namespace-queue.ts";
import { idleQueuesMax, openObjectStore } from "./object-store.ts";

const client = new MusterClient("/nonexistent/muster.sock");

test("a queue is idle only without a task and without a pending reconciliation", async () => {
  const queue = new NamespaceQueue(client, "shop", () => {});
  const task = queue.run(async () => {});
  expect(queue.isIdle).toBe(false);
  await task;
  expect(queue.isIdle).toBe(true);
  await queue.close();
  queue.requestRepair();
  expect(queue.isIdle).toBe(false);
});

test("a store keeps the queues of busy namespaces, and a limited number of idle ones", async () => {
  using run = spyOn(NamespaceQueue.prototype, "run").mockResolvedValue(undefined);
  const store = openObjectStore(client, () => {});
  await store.flush("busy", { force: true });
  for (let at = 0; at < idleQueuesMax + 2; at++) store.visit(`pr-${at}`);
  run.mockClear();
  for (const namespace of ["busy", "pr-1"]) store.visit(namespace);
  expect(run).toHaveBeenCalledTimes(0);
  store.visit("pr-0");
  expect(run).toHaveBeenCalledTimes(1);
});
