/** The messages that the start of a new deployment costs. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { methods } from "../../src/wire/rpc/methods.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";

afterEach(closeWorld);

test("a new deployment sends each award once, and quiesces as soon as its replicas run", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  const agent = agentOf(world.node(1));
  const declare = (name: string) =>
    world.settle(
      agent.deployments.declare(
        { namespace: "default", name, replicas: 2, template: templateOf(name, 0) },
        { requestId: name, createOnly: true },
      ),
      5_000,
    );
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
