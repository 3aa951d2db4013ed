/**
 * `--failure-timeout-factor` lengthens the timeouts of the failure detector and of calls. A real failure is
 * still detected.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

/** Returns the virtual time from a power loss until the first other node declares the machine dead. */
async function detectionMs(seed: number, failureTimeoutFactor: number): Promise<number> {
  const options = { link: lanLink, runtimeFailures: 0, log: logDefaults };
  const world = new World({ seed, nodes: 3, ...options, failureTimeoutFactor });
  try {
    await world.boot();
    await world.run(5_000);
    world.powerOff(world.node(3));
    const from = world.clock.now();
    const isDetected = (): boolean =>
      world.live.some(({ agent }) => defined(agent, "an agent").fleet.status().members.dead === 1);
    expect(await world.until(isDetected, 60_000)).toBe(true);
    return world.clock.now() - from;
  } finally {
    await world.close();
  }
}

test.each([1, 3, 10])("a factor of %d multiplies the time until a death is declared", async (factor) => {
  for (const seed of [1, 2, 3]) {
    const perFactorMs = (await detectionMs(seed, factor)) / factor;
    expect(perFactorMs).toBeGreaterThan(700);
    expect(perFactorMs).toBeLessThan(1_500);
  }
});

test.each([
  [1, 2],
  [3, 3],
])(
  "with a factor of %d, a stall of 700 ms leaves a new deployment on %d machines",
  async (factor, machines) => {
    const options = { link: lanLink, runtimeFailures: 0, log: logDefaults };
    const world = new World({ seed: 1, nodes: 3, ...options, failureTimeoutFactor: factor });
    try {
      await world.boot();
      await world.run(5_000);
      world.stopAgent(world.node(3), 700);
      const { deployments } = defined(world.node(1).agent, "an agent");
      const spec = { namespace: "default", name: "web", replicas: 3, template: templateOf("web", 0) };
      await world.settle(deployments.declare(spec, { requestId: "r", createOnly: true }), 10_000);
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
      expect(new Set(world.running().map(({ node }) => node)).size).toBe(machines);
    } finally {
      await world.close();
    }
  },
);
