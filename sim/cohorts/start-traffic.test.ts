/** The messages that the start of a new deployment, and the loss of a machine, cost. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { methods } from "../../src/wire/rpc/methods.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";

afterEach(closeWorld);

const declare = (name: string) =>
  world.settle(
    agentOf(world.node(1)).deployments.declare(
      { namespace: "default", name, replicas: 2, template: templateOf(name, 0) },
      { requestId: name, createOnly: true },
    ),
    5_000,
  );

test("a new deployment sends each award once, and quiesces as soon as its replicas run", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  const agent = agentOf(world.node(1));
  await declare("first");
  await world.run(20_000);
  for (const name of ["a", "b", "c"]) {
    using call = spyOn(agent.peers, "call");
    await declare(name);
    await world.run(1_500);
    expect(call.mock.calls.filter(([, method]) => method === methods.award)).toHaveLength(2);
    using post = spyOn(agent.peers, "post");
    await world.run(500);
    expect(post.mock.calls.flatMap(([, , message]) => (message as { beats?: [] }).beats ?? [])).toEqual([]);
  }
});

test.each([1, 3])(
  "a cohort quiesces while machine %d is dead, which catches up on its return",
  async (index) => {
    await bootWorld({ seed: 1, nodes: 3 });
    await declare("web");
    await world.run(10_000);
    world.powerOff(world.node(index));
    await world.run(20_000);
    for (const node of world.live) {
      using post = spyOn(agentOf(node).peers, "post");
      await world.run(2_000);
      expect(post.mock.calls.flatMap(([, , message]) => (message as { beats?: [] }).beats ?? [])).toEqual([]);
    }
    await world.settle(world.startAgent(world.node(index)), 10_000);
    const commits = () => world.live.map((node) => agentOf(node).cohorts()[0]?.status().commitIndex);
    expect(await world.until(() => new Set(commits()).size === 1, 3_000)).toBe(true);
    expect(commits()).toEqual(Array(3).fill(expect.any(Number)));
  },
);
