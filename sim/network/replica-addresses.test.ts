import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import type { Endpoint, Fabric } from "../../src/ports/fabric.ts";
import { deploymentIdOf } from "../../src/wire/encoding/digest.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const web = deploymentIdOf(key.namespace, key.name);
const ports = [{ container: 80, published: 8_080, protocol: "tcp" }] as const;
const spec = { ...key, replicas: 4, template: singleContainer({ image: "web", ports }) };

/**
 * Wraps a fabric so that replicas get an overlay address, as on a node that has joined the fleet's network.
 */
function networked(fabric: Fabric, { index }: SimulatedNode): Fabric {
  const known = (endpoint: Endpoint): Endpoint => ({ ...endpoint, network: { ipv4: `10.208.${index}.2` } });
  return {
    attach: async (wanted) => known(await fabric.attach(wanted)),
    detach: async (id) => fabric.detach(id),
    list: async () => (await fabric.list()).map(known),
    listeners: async (id) => fabric.listeners(id),
    families: async (id) => fabric.families(id),
    setAccess: async (access) => fabric.setAccess(access),
    setPrivatePorts: async (ports) => fabric.setPrivatePorts(ports),
    portHolder: async (place) => fabric.portHolder(place),
    close: async () => fabric.close(),
  };
}

test("replica addresses are recorded in the cohort's log and reach endpoint subscribers", async () => {
  const world = new World({
    ...{ seed: 1, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults },
    doubles: { fabric: networked },
  });
  try {
    await world.boot();
    const { deployments } = defined(world.node(1).agent, "an agent");
    const declared = deployments.declare(spec, { requestId: "r1", createOnly: true });
    expect((await world.settle(declared, 5_000))?.ok).toBe(true);
    const states = () =>
      world.live.flatMap(({ agent }) => agent?.cohorts().flatMap(({ state }) => state ?? []) ?? []);
    const addresses = () =>
      states().map(({ promises }) => [...promises.values()].map(({ network }) => network?.ipv4).join());
    expect(await world.until(() => world.running().length === 4, 10_000)).toBe(true);
    const isKnown = (): boolean => addresses().every((list) => !list.split(",").includes(""));
    expect(await world.until(isKnown, 5_000)).toBe(true);
    await world.run(500);
    expect(new Set(addresses()).size).toBe(1);
    const view = await world.settle(deployments.inspect(key), 5_000);
    const shown = view?.ok === true ? view.value.replicas.map(({ ipv4 }) => ipv4) : [];
    expect(shown.toSorted()).toEqual([1, 2, 3, 4].map((index) => `10.208.${index}.2`));
    for (const { agent } of world.live) {
      const followed = agent?.endpointsDriver.current(web);
      expect(followed?.endpoints?.replicas.map(({ network }) => network?.ipv4)).toEqual(shown);
    }
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
