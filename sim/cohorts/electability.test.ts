/** A cohort keeps enough voters with its log to elect a leader, when nodes leave and when its creation is slow. */
import { afterEach, expect, test } from "bun:test";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { Transport } from "../../src/ports/transport.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { deploy, keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

const key = keyOf("web");
const voterCount = (): number | undefined => agent().cohorts()[0]?.status().voters.length;

test("a node refuses to leave while the other voters have full disks", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await deploy("web", 3);
  await world.run(1_000);
  for (const node of world.nodes.slice(1)) node.disk.isFull = true;
  // The voters notice their full disks at this write.
  await world.settle(agent().deployments.scale(key, 2, { requestId: "scale" }), 5_000);
  const leaving = agent().fleet.down({ keep: false, force: false });
  const result = await world.settle(
    leaving.catch((error: unknown) => error),
    20_000,
  );
  expect(result).toMatchObject({ problem: { code: "no-quorum" } });
});

test("a cohort that has grown to three voters shrinks again when a follower leaves", async () => {
  await bootWorld({ seed: 1, nodes: 1 });
  await deploy("web", 1);
  for (const node of [world.addNode(), world.addNode()]) await world.startAgent(node);
  await world.run(3_000);
  expect(voterCount()).toBe(3);
  world.leave(world.node(3));
  expect(await world.until(() => voterCount() === 1, 5_000)).toBe(true);
});

test("a bootstrap node that has been elected leader keeps the cohort when its calls to the voters time out", async () => {
  const timeout = Promise.withResolvers<never>();
  let hasCampaigned = false;
  const isLeader = (): boolean => agent().cohorts()[0]?.isLeader === true;
  const transport = (real: Transport, node: SimulatedNode): Transport => {
    const [call, post] = [real.call.bind(real), real.post.bind(real)];
    real.call = async (to, method, ...rest) => {
      const response = await call(to, method, ...rest);
      return method === methods.found.name ? timeout.promise : response;
    };
    // The other voters' Raft messages are lost at first, so that the bootstrap node wins the election.
    real.post = (to, channel, payload) => {
      hasCampaigned ||= channel === "consensus" && node.index === 1;
      if (channel !== "consensus" || (node.index === 3 ? isLeader() : hasCampaigned))
        post(to, channel, payload);
    };
    return real;
  };
  await bootWorld({ seed: 1, nodes: 3, doubles: { transport } });
  const spec = { ...key, replicas: 3, template: singleContainer({ image: "web" }) };
  void agent().deployments.declare(spec, { requestId: "create", createOnly: true });
  expect(await world.until(isLeader, 5_000, 0.25)).toBe(true);
  timeout.reject(new Error("timed out"));
  expect(await world.until(() => !isLeader(), 2_000)).toBe(false);
  expect(world.running()).toHaveLength(3);
  await resultOf(agentOf(world.node(2)).deployments.scale(key, 1, { requestId: "scale" }));
});
