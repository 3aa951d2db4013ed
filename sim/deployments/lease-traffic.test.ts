/** The lease renewals of holders outside the cohort. */
import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { leaseMs } from "../../src/model/cohort/lease.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";

afterEach(closeWorld);

test("a holder outside the cohort renews directly at the leader, also after a failover", async () => {
  await bootWorld({ seed: 1, nodes: 7 });
  const spec = {
    namespace: "default",
    name: "web",
    replicas: 7,
    template: templateOf("web", 0),
    guarantee: "exclusive",
  } as const;
  await world.settle(
    agentOf(world.node(1)).deployments.declare(spec, { requestId: "r1", createOnly: true }),
    5_000,
  );
  for (let round = 0; round < 2; round++) {
    await world.run(leaseMs);
    const leader = defined(
      world.live.find((node) => agentOf(node).cohorts()[0]?.isLeader),
      "a leader",
    );
    const holder = defined(
      world.live.find((node) => agentOf(node).cohorts().length === 0),
      "a holder",
    );
    using call = spyOn(agentOf(holder).peers, "call");
    await world.run(leaseMs / 2);
    const called = call.mock.calls.filter(([, { name }]) => name === methods.lease.name).map(([to]) => to);
    expect(new Set(called)).toEqual(new Set([leader.id]));
    world.powerOff(leader);
  }
});
