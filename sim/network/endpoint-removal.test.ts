import { expect, test } from "bun:test";
import { deploymentLabel, replicaLabel } from "../../src/model/container/labels.ts";
import { assert, defined } from "../../src/model/assert.ts";
import type { ReplicaEndpoint } from "../../src/model/network/endpoints.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { seeds } from "../../test/rounds.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const web = deploymentIdOf(key.namespace, key.name);
const specOf = (replicas: number, version: number) => ({
  ...{ ...key, replicas },
  template: singleContainer({ image: "web", env: { VERSION: String(version) } }, { stopTimeoutMs: 1_000 }),
});

interface Stop {
  readonly atMs: number;
  readonly replica: string;
  /** The nodes that still routed new connections to the replica at that moment. */
  readonly ledBy: readonly string[];
}

/**
 * Creates a fleet whose nodes route to the replicas of `web` a few milliseconds after they receive the
 * endpoints.
 */
async function leadingFleet(seed: number, nodes: number) {
  const stops: Stop[] = [];
  const routes = new Map<SimulatedNode, readonly ReplicaEndpoint[]>();
  const stopped = (node: SimulatedNode, id: string): void => {
    const { labels } = defined(node.machine.all().find(({ spec }) => spec.id === id)?.spec, "a container");
    if (labels[deploymentLabel] !== "default/web") return;
    const replica = Number(labels[replicaLabel]);
    const leads = ([, list]: readonly [SimulatedNode, readonly ReplicaEndpoint[]]): boolean =>
      list.some((endpoint) => endpoint.replica === replica && endpoint.node === node.id);
    const ledBy = [...routes].filter(leads).map(([{ name }]) => name);
    stops.push({ atMs: world.clock.now(), replica: `${replica}@${node.name}`, ledBy });
  };
  const world = new World({
    ...{ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults },
    doubles: {
      runtime: (runtime, node) => ({
        ...runtime,
        signal: async (id, signal) => {
          stopped(node, id);
          return runtime.signal(id, signal);
        },
      }),
    },
  });
  const lead = (node: SimulatedNode, takesMs: number): void => {
    const endpointsDriver = defined(node.agent, "an agent").endpointsDriver;
    endpointsDriver.follow(web);
    endpointsDriver.listen(async ({ deployment, endpoints }) => {
      if (deployment !== web) return;
      await new Promise<void>((resolve) => world.clock.at(world.clock.now() + takesMs, resolve));
      routes.set(node, endpoints?.replicas ?? []);
    });
  };
  await world.boot();
  for (const node of world.nodes) lead(node, 2);
  const { deployments } = defined(world.node(1).agent, "an agent");
  let requests = 0;
  const ask = async (
    wanted: number,
    change: (options: { requestId: string; createOnly: boolean }) => Promise<unknown>,
  ) => {
    const response = await world.settle(change({ requestId: `r${++requests}`, createOnly: false }), 10_000);
    assert(response !== undefined, "an answer");
    const isComplete = async (): Promise<boolean> => {
      const view = await world.settle(deployments.inspect(key), 5_000);
      if (view?.ok !== true) return wanted === 0;
      const { running, replicas, templateHash } = view.value;
      return running === wanted && replicas.every((one) => one.templateHash === templateHash);
    };
    for (let polls = 0; !(await isComplete()); polls += 1) {
      assert(polls < 1_000, "the deployment gets whole");
      await world.run(100);
    }
  };
  return { world, stops, routes, deployments, ask };
}

test.each(seeds(1, 3))(
  "seed %d: no node routes connections to a replica that is being stopped",
  async (seed) => {
    const { world, stops, routes, deployments, ask } = await leadingFleet(seed, 5);
    try {
      await ask(12, (options) => deployments.declare(specOf(12, 1), options));
      await world.run(100);
      for (const list of routes.values()) expect(list).toHaveLength(12);
      await ask(12, (options) => deployments.declare(specOf(12, 2), options));
      await ask(12, (options) => deployments.restart(key, options));
      const before = stops.length;
      world.leave(world.node(5));
      expect(await world.until(() => world.node(5).isGone, 20_000)).toBe(true);
      expect(stops.length).toBeGreaterThan(before);
      routes.delete(world.node(5));
      await ask(4, (options) => deployments.scale(key, 4, options));
      await ask(0, (options) => deployments.delete(key, options));
      await world.run(2_000);
      expect(stops.length).toBeGreaterThanOrEqual(12 + 12 + 12);
      expect(stops.filter(({ ledBy }) => ledBy.length > 0)).toEqual([]);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

test("a node that does not acknowledge endpoints delays an update only once, and briefly", async () => {
  const { world, stops, deployments, ask } = await leadingFleet(4, 5);
  try {
    await ask(10, (options) => deployments.declare(specOf(10, 1), options));
    // The node stays alive for membership, but never finishes applying an endpoint update.
    defined(world.node(5).agent, "an agent").endpointsDriver.listen(async () => new Promise<void>(() => {}));
    const begun = world.clock.now();
    await ask(2, (options) => deployments.scale(key, 2, options));
    await world.run(3_000);
    expect(stops).toHaveLength(8);
    const waits = stops.map(({ atMs }) => atMs - begun);
    expect(Math.max(...waits)).toBeLessThan(2_200);
  } finally {
    await world.close();
  }
});
