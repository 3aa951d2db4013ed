/** Conflicts between two deployments that publish the same port on every node. */
import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

test("two deployments that got the same port concurrently each keep it on their own nodes, and a third is refused", async () => {
  const world = new World({ seed: 2, nodes: 5, link: lanLink, runtimeFailures: 0, log: logDefaults });
  let requests = 0;
  const options = () => ({ requestId: `r${++requests}`, createOnly: false });
  // Keep them on different nodes, so that no node can refuse one because of the other.
  const awayFrom: Readonly<Record<string, readonly string[]>> = {
    first: ["n3", "n4", "n5"],
    "first-again": ["n1", "n2", "n5"],
  };
  const ask = (name: string, version: number, replicas = 2) => {
    const { deployments } = defined(world.node(2).agent, "an agent");
    const template = templateOf("shop", version);
    const place = { on: (awayFrom[name] ?? []).map((node) => `node!=${node}`) };
    const spec = { namespace: "default", name, replicas, template };
    return deployments.declare(name in awayFrom ? { ...spec, place } : spec, options());
  };
  const declare = async (name: string, version: number, replicas = 2): Promise<void> => {
    const response = await world.settle(ask(name, version, replicas), 10_000);
    assert(response?.ok === true, JSON.stringify(response));
  };
  const view = async (name: string) => {
    const { deployments } = defined(world.node(2).agent, "an agent");
    const found = await world.settle(deployments.inspect({ namespace: "default", name }), 5_000);
    assert(found?.ok === true, JSON.stringify(found));
    return found.value;
  };
  const nodesOf = async (name: string): Promise<readonly string[]> =>
    (await view(name)).replicas
      .filter(({ ready }) => ready)
      .map(({ nodeName }) => nodeName)
      .toSorted();
  /** Returns the deployment that port 8080 routes to, by node name. */
  const leads = (): Readonly<Record<string, string>> =>
    Object.fromEntries(
      world.live.map(({ name, routes }) => {
        const services = [...routes.services.values()].filter(({ ports }) => ports.length > 0);
        return [name, services.map((service) => service.name).join()];
      }),
    );
  try {
    await world.boot();
    await world.settle(Promise.all([ask("first", 0), ask("first-again", 0)]), 10_000);
    await world.run(5_000);
    const [first, second] = [await nodesOf("first"), await nodesOf("first-again")];
    expect([...first, ...second]).toHaveLength(4);
    const expected = Object.fromEntries(
      world.live.map(({ name }) => [name, `default/${second.includes(name) ? "first-again" : "first"}`]),
    );
    expect(leads()).toEqual(expected);
    const { network } = defined(world.node(2).agent, "an agent");
    const heldBy = (await world.settle(network.view("fleet"), 5_000))?.nodes.map(
      ({ nodeName, heldPorts }) => [nodeName, heldPorts.map(({ holder }) => holder).join()],
    );
    expect(Object.fromEntries(heldBy ?? [])).toEqual(expected);

    // An update replaces replicas on the same nodes, and the deployment keeps the port throughout.
    await declare("first-again", 1);
    await world.run(20_000);
    expect(await nodesOf("first-again")).toEqual(second);
    expect(leads()).toEqual(expected);

    const taken =
      /port 8080\/tcp is taken by default\/first; port 8080\/tcp is taken by default\/first-again/;
    await expect(declare("third", 0, 1)).rejects.toThrow(taken);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("an update can restrict a published port to one address in a single-node fleet", async () => {
  const world = new World({ seed: 3, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const { deployments } = await world.boot().then(() => defined(world.node(1).agent, "an agent"));
  const key = { namespace: "default", name: "db" };
  const declare = async (address?: string): Promise<void> => {
    const template = templateOf("shop", 0);
    const containers = template.containers.map((one) => ({
      ...one,
      ports: one.ports.map((port) => (address === undefined ? port : { ...port, address })),
    }));
    const spec = { ...key, replicas: 1, template: { ...template, containers } };
    const options = { requestId: address ?? "first", createOnly: false };
    const response = await world.settle(deployments.declare(spec, options), 10_000);
    assert(response?.ok === true, JSON.stringify(response));
    await world.run(20_000);
  };
  try {
    await declare();
    await declare("192.0.2.7");
    const found = await world.settle(deployments.inspect(key), 5_000);
    assert(found?.ok === true, JSON.stringify(found));
    const { replicas, templateHash } = found.value;
    expect(replicas.map((one) => [one.ready, one.templateHash === templateHash])).toEqual([[true, true]]);
  } finally {
    await world.close();
  }
});
