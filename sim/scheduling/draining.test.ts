/** Draining a node for maintenance moves its replicas away without reducing the number that run. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

test.each(seeds(2, 6))(
  "seed %d: replacements start first, and the node gets no new replicas, even after a restart, until the drain ends",
  async (seed) => {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 6, template: templateOf("web", 0) };
      const witness = defined(world.node(1).agent, "an agent");
      await world.settle(witness.deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
      expect(await world.until(() => world.running().length === 6, 10_000)).toBe(true);
      const drained = world.node(seed % 2 === 0 ? 3 : 2);
      const here = (): number => world.running().filter(({ node }) => node === drained).length;
      expect(here()).toBeGreaterThan(0);
      await world.settle(witness.fleet.availabilities.set(drained.name, "draining"), 5_000);
      let fewest = 6;
      const isEmpty = (): boolean => {
        fewest = Math.min(fewest, world.running().length);
        return here() === 0;
      };
      expect(await world.until(isEmpty, 15_000)).toBe(true);
      expect({ fewest, running: world.running().length }).toEqual({ fewest: 6, running: 6 });
      world.killAgent(drained);
      world.startAgent(drained);
      await world.run(5_000);
      await world.settle(witness.deployments.scale(key, 9, { requestId: "r2" }), 5_000);
      expect(await world.until(() => world.running().length === 9, 10_000)).toBe(true);
      expect(here()).toBe(0);
      await world.settle(witness.fleet.availabilities.set(drained.name, "open"), 5_000);
      await world.run(3_000);
      await world.settle(witness.deployments.scale(key, 12, { requestId: "r3" }), 5_000);
      expect(await world.until(() => world.running().length === 12, 10_000)).toBe(true);
      expect(here()).toBe(3);
    } finally {
      await world.close();
    }
  },
);
