import { expect, test } from "bun:test";
import { replicaLabel } from "../../src/model/container/labels.ts";
import { assert, defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const web = deploymentIdOf(key.namespace, key.name);
const slowLink = {
  latencyMs: 50,
  jitterMs: 100,
  loss: 0.01,
  duplication: 0,
  reordering: 0.05,
  reorderingMs: 50,
};
const roundMs = 5_000;
const quietMs = 2_000;

test("on a slow and lossy network, all nodes have the correct endpoints two seconds after the last replica failure", async () => {
  const world = new World({ seed: 1, nodes: 5, link: slowLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await world.run(5_000);
    const { deployments } = defined(world.node(1).agent, "an agent");
    const spec = { ...key, replicas: 6, template: singleContainer({ image: "web" }) };
    const declared = deployments.declare(spec, { requestId: "r1", createOnly: true });
    assert((await world.settle(declared, 10_000))?.ok === true, "it is declared");
    for (const { agent } of world.nodes) agent?.endpointsDriver.follow(web);
    expect(await world.until(() => world.running().length === 6, 20_000)).toBe(true);
    await world.run(quietMs);
    const isTrueEverywhere = (): boolean => {
      const truth = world.running().map(({ replica, node }) => `${replica}@${node.id}`);
      return world.nodes.every(({ agent }) => {
        const replicas = agent?.endpointsDriver.current(web)?.endpoints?.replicas ?? [];
        const named = replicas.map(({ replica, node }) => `${replica}@${node}`);
        return named.toSorted().join() === truth.toSorted().join();
      });
    };
    for (let round = 0; round < 30; round++) {
      const running = world.running();
      const one = defined(running[world.rng.int(running.length)], "a replica that runs");
      const runs = one.node.machine
        .all()
        .find(
          ({ spec: { labels }, status }) =>
            labels[replicaLabel] === `${one.replica}` && status.phase === "running",
        );
      one.node.machine.end(defined(runs, "its container").spec.id, 1);
      expect(await world.until(isTrueEverywhere, quietMs)).toBe(true);
      await world.run(roundMs - quietMs);
    }
  } finally {
    await world.close();
  }
});
