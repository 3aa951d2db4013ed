import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { deployment } from "../../applying/testing/kubernetes-files.ts";
import { refused } from "../../model/outcome.ts";
import type { NodeView } from "../../model/views.ts";
import { nodeView } from "../testing/fleet-views.ts";

const advice = "first upgrade all machines to 0.4.0";
let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

function listOldMachine(status: NodeView["status"]): void {
  const nodes = [...node.agent.fleet.nodes(), nodeView("old", { status, version: "0.3.0", protocol: 4 })];
  spyOn(node.agent.fleet, "listNodes").mockResolvedValue({ nodes });
}

test("nodes tells a fleet of 0.3.0 which release comes next", async () => {
  listOldMachine("alive");
  const { out, errors } = await node.muster("nodes");
  expect(out).toMatch(/^old .* alive/m);
  expect(errors).toContain(advice);
});

test("a fleet of 0.3.0 gets no Kubernetes objects", async () => {
  listOldMachine("alive");
  expect((await node.muster("apply -f -", deployment("web", "", 0))).errors).toContain(advice);
  expect(JSON.parse((await node.muster("ps --json")).out)).toEqual([]);
});

test("a request that an agent of 0.3.0 rejects gets no advice to restart that agent", async () => {
  await node.muster("run web --name web");
  listOldMachine("alive");
  node.agent.deployments.restart = async () => refused({ code: "invalid-request", message: "unknown field" });
  const { errors } = await node.muster("restart web");
  expect(errors).toContain(advice);
  expect(errors).not.toContain("restart the agent");
});

test("a dead machine with 0.3.0 does not make the whole fleet outdated", async () => {
  listOldMachine("dead");
  expect((await node.muster("nodes")).out).toMatch(/^old .* outdated/m);
  expect((await node.muster("apply -f -", deployment("web", "", 0))).code).toBe(0);
});
