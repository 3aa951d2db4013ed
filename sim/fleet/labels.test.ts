/** A node's labels and taints reach all other nodes, and survive a restart of its agent. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { lanLink, World } from "../world/world.ts";

test.each(seeds(1, 3))(
  "seed %d: all nodes report the same labels and taints, also after the node's agent is killed",
  async (seed) => {
    const world = new World({ seed, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const [first, marked] = [defined(world.node(1).agent, "an agent"), world.node(3)];
      const labels = { disk: "ssd", rack: "7" };
      await world.settle(
        first.fleet.labelsAndTaints.change(marked.name, { labels, taints: { gpu: true } }),
        5_000,
      );
      const isKnown = (wanted: object) => (): boolean =>
        [1, 2, 3, 4].every((node) => {
          const views = world.node(node).agent?.fleet.nodes() ?? [];
          const view = views.find(({ name }) => name === marked.name);
          return Bun.deepEquals({ labels: view?.labels, taints: view?.taints }, wanted);
        });
      expect(await world.until(isKnown({ labels, taints: ["gpu"] }), 5_000)).toBe(true);
      await world.settle(
        first.fleet.labelsAndTaints.change(marked.name, { labels: { rack: null }, taints: {} }),
        5_000,
      );
      world.killAgent(marked);
      world.startAgent(marked);
      expect(await world.until(isKnown({ labels: { disk: "ssd" }, taints: ["gpu"] }), 10_000)).toBe(true);
    } finally {
      await world.close();
    }
  },
);
