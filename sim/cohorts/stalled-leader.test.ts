/** Reads on a node that was the leader when its disk filled up. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { deploy, keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";

afterEach(closeWorld);

const key = keyOf("web");

/** Fills the disk of the only cohort's leader, and returns that node's agent once a commit has failed. */
async function stallLeader() {
  await world.run(2_000);
  const node = defined(
    world.live.find((one) => agentOf(one).cohorts()[0]?.isLeader),
    "the leader",
  );
  node.disk.isFull = true;
  void agentOf(node).cohorts()[0]?.change("stalls", { kind: "scale", replicas: 1 });
  await world.run(4_000);
  return agentOf(node);
}

test("a stalled leader's node reads a deployment from the new leader, and exports no outdated metrics", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await deploy("web", 1);
  const { deployments, fleet } = await stallLeader();
  await resultOf(deployments.scale(key, 2, { requestId: "later" }));
  expect(await resultOf(deployments.inspect(key))).toMatchObject({ desired: 2 });
  const metrics = await world.settle(fleet.metrics(), 1_000);
  expect(metrics?.find(({ name }) => name === "muster_deployment_desired_replicas")?.samples).toEqual([]);
});

test("a stalled leader's node reads a document from the new leader", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await resultOf(agent().documents.put({ ...key, content: "old" }, { requestId: "first" }));
  const stalled = await stallLeader();
  const other = defined(
    world.live.map(agentOf).find((one) => one !== stalled),
    "another agent",
  );
  await resultOf(other.documents.put({ ...key, content: "new" }, { requestId: "later" }));
  expect(await resultOf(stalled.documents.get(key))).toMatchObject({ content: "new" });
});

test("a replaced leader serves no read at the moment when its disk recovers", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await deploy("web", 1);
  const [member] = (await stallLeader()).cohorts();
  for (const node of world.nodes) node.disk.isFull = false;
  const seen = new Set<boolean | undefined>();
  world.afterEvent = () => seen.add(member?.servesReads);
  await world.run(1_000);
  expect([...seen]).toEqual([false]);
});

test("a stalled sole voter still serves reads as the leader", async () => {
  await bootWorld({ seed: 1, nodes: 1 });
  await deploy("web", 1);
  const { deployments } = await stallLeader();
  expect(await resultOf(deployments.inspect(key))).toMatchObject({ freshness: { source: "steward" } });
});
