/** Placement rules hold, also when two deployments are created concurrently and when node labels change. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { SafetyChecker } from "../checkers/safety.ts";
import { storm } from "../workloads/storm.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";
import type { Place } from "../../src/model/scheduling/place.ts";

const namespace = "default";

async function inWorld(seed: number, nodes: number, act: (world: World) => Promise<void>): Promise<void> {
  const world = new World({ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await act(world);
  } finally {
    await world.close();
  }
}

function specOf(name: string, replicas: number, place: Place) {
  return { namespace, name, replicas, template: templateOf(name, 0), place };
}

/** Returns the name of each replica's node. */
function nodesOf(world: World, name: string): readonly string[] {
  return world
    .running()
    .filter(({ deployment }) => deployment === `${namespace}/${name}`)
    .map(({ node }) => node.name)
    .toSorted();
}

test.each(seeds(3, 8))(
  "seed %d: anti-affinity holds between deployments that are created concurrently",
  async (seed) =>
    inWorld(seed, 4, async (world) => {
      const checker = new SafetyChecker(world);
      const apart = specOf("web", 2, { on: [`runs!=${namespace}/db`] });
      const specs = [apart, specOf("db", 2, { perNode: 1 })];
      const responses = specs.map(async (spec, index) =>
        defined(world.node(index + 1).agent, "an agent").deployments.declare(spec, {
          requestId: spec.name,
          createOnly: true,
        }),
      );
      await world.settle(Promise.all(responses), 5_000);
      const isComplete = (): boolean => {
        checker.check();
        return world.running().length === 4;
      };
      expect(await world.until(isComplete, 60_000)).toBe(true);
      const [web, db] = [new Set(nodesOf(world, "web")), nodesOf(world, "db")];
      expect(db.filter((node) => web.has(node))).toEqual([]);
      expect(checker.violations).toEqual([]);
    }),
);

test.each(seeds(2, 4))(
  "seed %d: replicas move off a node that loses a required label, and their replacements start first",
  async (seed) =>
    inWorld(seed, 4, async (world) => {
      const { fleet, deployments } = defined(world.node(1).agent, "an agent");
      const mark = async (node: string, disk: string | null): Promise<unknown> =>
        world.settle(fleet.labelsAndTaints.change(node, { labels: { disk }, taints: {} }), 5_000);
      const [first, second, third] = [2, 3, 4].map((index) => world.node(index).name);
      await mark(defined(first, "a name"), "ssd");
      await mark(defined(second, "a name"), "ssd");
      const spec = specOf("web", 4, { on: ["disk=ssd"] });
      await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
      expect(await world.until(() => world.running().length === 4, 10_000)).toBe(true);
      expect(nodesOf(world, "web")).toEqual([first, first, second, second].map(String));
      // Wait until the leader's log has the running replicas.
      await world.run(1_000);
      await mark(defined(third, "a name"), "ssd");
      await mark(defined(second, "a name"), null);
      let fewest = 4;
      const hasMoved = (): boolean => {
        fewest = Math.min(fewest, world.running().length);
        return !nodesOf(world, "web").includes(String(second)) && world.running().length === 4;
      };
      expect(await world.until(hasMoved, 30_000)).toBe(true);
      expect(fewest).toBe(4);
      expect(new Set(nodesOf(world, "web"))).toEqual(new Set([first, third].map(String)));
    }),
);

test.each(seeds(2, 6))(
  "seed %d: an everywhere deployment has one replica on each eligible node as nodes come, go and are tainted",
  async (seed) =>
    inWorld(seed, 4, async (world) => {
      const agent = defined(world.node(1).agent, "an agent");
      await world.settle(
        agent.fleet.labelsAndTaints.change("n2", { labels: {}, taints: { gpu: true } }),
        5_000,
      );
      const checker = new SafetyChecker(world);
      const spec = specOf("log", 1, { everywhere: true });
      await world.settle(agent.deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
      const isOn = async (...nodes: readonly string[]): Promise<void> => {
        const isSo = (): boolean => {
          checker.check();
          return Bun.deepEquals(nodesOf(world, "log"), nodes);
        };
        if (!(await world.until(isSo, 60_000))) expect(nodesOf(world, "log")).toEqual(nodes);
      };
      await isOn("n1", "n3", "n4");
      await world.settle(
        agent.fleet.labelsAndTaints.change("n2", { labels: {}, taints: { gpu: false } }),
        5_000,
      );
      await isOn("n1", "n2", "n3", "n4");
      world.powerOff(world.node(3));
      await isOn("n1", "n2", "n4");
      await world.run(10_000);
      await isOn("n1", "n2", "n4");
      const view = await world.settle(agent.deployments.inspect(spec), 5_000);
      expect(view).toMatchObject({
        ok: true,
        value: { desired: 3, running: 3, unplaced: [], spec: { replicas: 1 } },
      });
      world.startAgent(world.node(3));
      await isOn("n1", "n2", "n3", "n4");
      await world.settle(agent.fleet.availabilities.set("n4", "draining"), 5_000);
      await isOn("n1", "n2", "n3");
      const next = { ...spec, template: templateOf("log", 1) };
      await world.settle(agent.deployments.declare(next, { requestId: "r2", createOnly: false }), 5_000);
      await world.settle(agent.fleet.availabilities.set("n4", "open"), 5_000);
      await isOn("n1", "n2", "n3", "n4");
      await world.settle(agent.deployments.scale(spec, 0, { requestId: "r3" }), 5_000);
      await isOn();
      await world.run(5_000);
      await isOn();
      await world.settle(agent.deployments.declare(next, { requestId: "r4", createOnly: false }), 5_000);
      await isOn("n1", "n2", "n3", "n4");
      expect(checker.violations).toEqual([]);
    }),
);

test.each(seeds(2, 8))("seed %d: placement rules hold after a storm", async (seed) => {
  const place = {
    web: { on: ["runs!=default/shop"], perNode: 2 },
    log: { everywhere: true },
  } as const;
  const profile = { nodes: 5, deployments: ["web", "shop", "log"], place, replicasMax: 3 };
  expect((await storm({ seed, profile })).problems).toEqual([]);
});

test.each(seeds(1, 3))("seed %d: replicas are spread over zones first, then over nodes", async (seed) => {
  const zones = ["a", "a", "a", "b"];
  const world = new World({ seed, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults, zones });
  try {
    await world.boot();
    const { deployments } = defined(world.node(1).agent, "an agent");
    const { place: _place, ...spec } = specOf("web", 4, {});
    await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    const isOn = async (inB: number, all: number): Promise<void> => {
      const isSo = (): boolean => {
        const nodes = nodesOf(world, "web");
        return nodes.length === all && nodes.filter((name) => name === "n4").length === inB;
      };
      expect(await world.until(isSo, 20_000)).toBe(true);
    };
    await isOn(2, 4);
    world.powerOff(world.node(4));
    await isOn(0, 4);
    await world.startAgent(world.node(4));
    await world.run(3_000);
    await world.settle(deployments.scale(spec, 6, { requestId: "r2" }), 5_000);
    await isOn(2, 6);
  } finally {
    await world.close();
  }
});
