/** A fleet of two whose only voter is up but slow for some seconds. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

type Fault = (world: World, voter: SimulatedNode) => void;

/** Returns the outcome of a write sent to the other node just as the fault begins. */
async function written(fault: Fault) {
  const world = new World({ seed: 1, nodes: 2, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const at = ({ agent }: SimulatedNode) => defined(agent, "an agent").deployments;
  try {
    await world.boot();
    const spec = { ...key, replicas: 1, template: templateOf("web", 0) };
    await world.settle(at(world.node(1)).declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    await world.run(5_000);
    const { voter: [voter] = [], other: [other] = [] } = Object.groupBy(world.live, ({ agent }) =>
      agent?.cohorts().some(({ isLeader }) => isLeader) === true ? "voter" : "other",
    );
    fault(world, defined(voter, "a leader"));
    const requestedAt = world.clock.now();
    const response = at(defined(other, "another node"))
      .scale(key, 2, { requestId: "r2" })
      .then((outcome) => ({ outcome, tookMs: world.clock.now() - requestedAt }));
    return defined(await world.settle(response, 10_000), "an answer");
  } finally {
    await world.close();
  }
}

test.each<[string, Fault]>([
  ["disk is slow", (_world, voter) => void (voter.syncMs = [2_200, 2_200])],
  ["agent is stalled", (world, voter) => world.stopAgent(voter, 2_200)],
])("a write waits for a voter whose %s", async (_what, fault) => {
  const { outcome, tookMs } = await written(fault);
  expect(outcome).toMatchObject({ ok: true });
  expect(tookMs).toBeGreaterThan(2_000);
});

test.each<[string, Fault]>([
  ["machine has died", (world, voter) => world.powerOff(voter)],
  ["agent has exited", (world, voter) => world.killAgent(voter)],
])("a write is refused within two seconds if the voter's %s", async (_what, fault) => {
  const { outcome, tookMs } = await written(fault);
  expect(outcome.ok).toBe(false);
  expect(tookMs).toBeLessThan(2_000);
});
