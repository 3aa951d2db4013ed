/**
 * Automatic rollback. A failing version that replaces a working one is rolled back, despite leader changes
 * and failures.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { createRng } from "../../src/core/rng.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { failingTemplate, templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

test.each(["nothing", "the leader's agent", "a machine", "a drain"] as const)(
  "the previous version is restored when the update is disrupted by %s",
  async (problem) => {
    for (const seed of [1, 2]) {
      const world = new World({ seed, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
      const rng = createRng(seed);
      try {
        await world.boot();
        const witness = defined(world.node(1).agent, "an agent");
        const spec = { ...key, replicas: 6, template: templateOf("web", 0) };
        await world.settle(witness.deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
        expect(await world.until(() => world.running().length === 6, 10_000)).toBe(true);
        const look = async () => {
          const view = await world.settle(witness.deployments.inspect(key), 5_000);
          return view?.ok === true ? view.value : undefined;
        };
        const before = defined(await look(), "the deployment");
        const bad = { ...spec, template: failingTemplate() };
        await world.settle(witness.deployments.declare(bad, { requestId: "r2", createOnly: false }), 5_000);
        await world.run(rng.int(6_000));
        const others = world.live.filter((node) => node.agent !== witness);
        const leader = others.find(({ id }) => id === before.steward) ?? others[0];
        const victim: SimulatedNode = defined(leader, "another machine");
        if (problem === "the leader's agent") {
          world.killAgent(victim);
          world.startAgent(victim);
        } else if (problem === "a machine") world.destroy(victim);
        else if (problem === "a drain")
          await world.settle(witness.fleet.availabilities.set(victim.name, "draining"), 5_000);
        await world.run(60_000);
        const after = defined(await look(), "the deployment");
        expect(after).toMatchObject({ templateHash: before.templateHash, running: 6, unplaced: [] });
        expect(after.replicas.map(({ templateHash }) => templateHash)).toEqual(
          Array.from({ length: 6 }, () => before.templateHash),
        );
        expect(after.rollout).toMatchObject({ status: "done", failure: { version: 2 } });
      } finally {
        await world.close();
      }
    }
  },
);
