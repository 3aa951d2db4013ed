/** Leadership moves to nodes with free capacity, and does not flap. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

test.each(seeds(1, 3))(
  "seed %d: leaders on a node that fills up move once to a node with free capacity",
  async (seed) => {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const { deployments } = defined(world.node(1).agent, "an agent");
      const namespace = "default";
      const declare = async (name: string, template: string, replicas: number, place = {}): Promise<void> => {
        const spec = { namespace, name, replicas, template: templateOf(template, 0), ...place };
        await world.settle(deployments.declare(spec, { requestId: name, createOnly: true }), 5_000);
      };
      for (const name of ["web", "shop", "log"])
        await declare(name, "web", 1, { place: { on: ["node=n3"] } });
      const leaders = (): readonly string[] =>
        world.live
          .flatMap(
            ({ name, agent }) => agent?.cohorts().flatMap((member) => (member.isLeader ? [name] : [])) ?? [],
          )
          .toSorted();
      expect(await world.until(() => leaders().length === 3, 10_000)).toBe(true);
      const led = defined(leaders()[0], "a leader");
      expect(leaders()).toEqual([led, led, led]);
      // Fill the node with two replicas of 400 MiB and several small ones.
      await declare("big", "big", 2, { place: { on: [`node=${led}`] } });
      await declare("many", "web", 9, { place: { on: [`node=${led}`] } });
      expect(await world.until(() => !leaders().includes(led), 400_000, 250)).toBe(true);
      const after = leaders();
      await world.run(600_000);
      expect(leaders()).toEqual(after);
      const histories = world.live.flatMap(
        ({ agent }) => agent?.cohorts().map(({ state }) => state?.history) ?? [],
      );
      const causes = histories.flatMap((history) => history?.map(({ cause }) => cause) ?? []);
      expect(causes.filter((cause) => cause.startsWith(`${led} is nearly full`))).not.toEqual([]);
    } finally {
      await world.close();
    }
  },
);
