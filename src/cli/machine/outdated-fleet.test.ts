import { afterEach, beforeEach, expect, spyOn, test } from "bun:test";
import { createMemoryNode, type MemoryNode } from "../../../test/memory-node.ts";
import { deployment } from "../../applying/testing/kubernetes-files.ts";
import { MusterClient } from "../../client/muster-client.ts";
import { oldestProtocol, oldestRelease } from "../../model/fleet/protocol.ts";
import { refused } from "../../model/outcome.ts";
import type { NodeView } from "../../model/views.ts";
import { nodeView } from "../testing/fleet-views.ts";

const advice = `first upgrade all machines to ${oldestRelease}`;
let node: MemoryNode;
beforeEach(async () => {
  node = await createMemoryNode();
});
afterEach(() => node.close());

function listOldMachine(status: NodeView["status"]): void {
  const nodes = [
    ...node.agent.fleet.nodes(),
    nodeView("old", { status, version: "0.4.0", protocol: oldestProtocol - 1 }),
  ];
  spyOn(node.agent.fleet, "listNodes").mockResolvedValue({ nodes });
}

test("nodes names the next release for an outdated fleet", async () => {
  listOldMachine("alive");
  const { out, errors } = await node.muster("nodes");
  expect(out).toMatch(/^old .* alive/m);
  expect(errors).toContain(advice);
});

test("an outdated fleet gets no Kubernetes objects", async () => {
  listOldMachine("alive");
  expect((await node.muster("apply -f -", deployment("web", "", 0))).errors).toContain(advice);
  expect(JSON.parse((await node.muster("ps --json")).out)).toEqual([]);
});

test("node upgrade refuses an outdated fleet before it logs in to a machine", async () => {
  listOldMachine("alive");
  expect(await node.muster(`node upgrade old.invalid --binary ${process.execPath}`)).toMatchObject({
    code: 1,
    errors: expect.stringContaining(advice),
  });
});

test("a request that an outdated agent rejects gets no advice to restart that agent", async () => {
  await node.muster("run web --name web");
  const status = { ...(await new MusterClient(node.socketPath).status()), version: "0.4.0", commit: "old" };
  using _status = spyOn(MusterClient.prototype, "status").mockResolvedValue(status);
  node.agent.deployments.restart = async () => refused({ code: "invalid-request", message: "unknown field" });
  const { errors } = await node.muster("restart web");
  expect(errors).toContain(advice);
  expect(errors).not.toContain("restart the agent");
});

test("a dead machine with an old release does not make the whole fleet outdated", async () => {
  listOldMachine("dead");
  expect((await node.muster("nodes")).out).toMatch(/^old .* outdated/m);
  expect((await node.muster("apply -f -", deployment("web", "", 0))).code).toBe(0);
});
