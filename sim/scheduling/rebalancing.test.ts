/** Rebalancing: a new node takes over its share of the replicas, and then no replica moves again. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const deployments = 12;

test.each(seeds(1, 3))(
  "seed %d: a third node gradually takes a third of the replicas, and no deployment is ever without one",
  async (seed) => {
    const world = new World({ seed, nodes: 2, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const { deployments: api } = defined(world.node(1).agent, "an agent");
      for (let index = 0; index < deployments; index++) {
        const spec = {
          namespace: "default",
          name: `web${index}`,
          replicas: 1,
          template: templateOf("web", 0),
        };
        await world.settle(api.declare(spec, { requestId: `r${index}`, createOnly: true }), 5_000);
      }
      expect(await world.until(() => world.running().length === deployments, 10_000)).toBe(true);
      const third = world.addNode();
      await world.startAgent(third);
      const here = (): number => world.running().filter(({ node }) => node === third).length;
      let fewest = deployments;
      const look = (): boolean => {
        fewest = Math.min(fewest, world.running().length);
        return here() >= 3;
      };
      expect(await world.until(look, 600_000)).toBe(true);
      expect(fewest).toBe(deployments);
      await world.run(300_000);
      const places = (): string[] =>
        world
          .running()
          .map(({ promise }) => promise)
          .toSorted();
      const settled = places();
      expect(here()).toBeLessThanOrEqual(5);
      await world.run(600_000);
      expect(places()).toEqual(settled);
    } finally {
      await world.close();
    }
  },
);

test("a deployment with the strategy recreate is not rebalanced, because its replicas would overlap", async () => {
  const world = new World({ seed: 1, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const { deployments: api } = defined(world.node(1).agent, "an agent");
    const rolling = { namespace: "default", name: "web", replicas: 2, template: templateOf("web", 0) };
    for (const spec of [rolling, { ...rolling, name: "gateway", update: { strategy: "recreate" } as const }])
      await world.settle(api.declare(spec, { requestId: spec.name, createOnly: true }), 5_000);
    expect(await world.until(() => world.running().length === 4, 10_000)).toBe(true);
    const second = world.addNode();
    await world.startAgent(second);
    await world.run(300_000);
    const moved = world.running().filter(({ node }) => node === second);
    expect(moved.map(({ deployment }) => deployment)).toEqual(["default/web"]);
  } finally {
    await world.close();
  }
});
