/** Network isolation between namespaces, as configured in each node's kernel. */
import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { Reach } from "../../src/model/network/reach.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { propagationMs } from "../../src/node/fleet/directory/namespace-record.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

function specOf(namespace: string, name: string, more: Reach = {}): DeploymentSpec {
  return { namespace, name, replicas: 1, template: templateOf(name, 0), ...more };
}

async function ask<T>(world: World, request: Promise<T>): Promise<T> {
  return defined(await world.settle(request, 10_000), "an answer");
}

async function declare(world: World, node: SimulatedNode, spec: DeploymentSpec) {
  const options = { requestId: `${spec.namespace}/${spec.name} ${world.clock.now()}`, createOnly: false };
  return ask(world, defined(node.agent, "an agent").deployments.declare(spec, options));
}

const reported = (world: World): readonly string[] => [
  ...new Set(world.live.map(({ routes }) => routes.openNamespaces.join())),
];

/** Waits until all nodes have exactly these open namespaces. */
async function received(world: World, names: string): Promise<void> {
  await world.until(() => reported(world).join(" ") === names, propagationMs);
  expect(reported(world)).toEqual([names]);
}

test("namespaces start closed, and a request to one node opens or closes them on all", async () => {
  // Use more nodes than there are directory nodes.
  const world = new World({ seed: 11, nodes: 8, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    for (const [at, namespace] of ["default", "shop", "blog"].entries())
      expect(await declare(world, world.node(at + 1), specOf(namespace, "web"))).toMatchObject({ ok: true });
    await received(world, "");
    const { namespaces } = defined(world.node(7).agent, "an agent");
    expect(await ask(world, namespaces.list())).toEqual(
      ["blog", "default", "shop"].map((name) => ({ name, isOpen: false, deployments: 1 })),
    );
    const changed = async (name: string, isOpen: boolean) => {
      const response = await ask(world, namespaces.set(name, isOpen));
      return response.ok && response.value.changed;
    };
    expect([await changed("shop", true), await changed("shop", true)]).toEqual([true, false]);
    expect(world.node(7).routes.openNamespaces).toEqual(["shop"]);
    await changed("blog", true);
    await received(world, "blog,shop");

    // Republishing a cohort record or restarting agents must not open or close a namespace.
    expect(await changed("blog", false)).toBe(true);
    expect(await declare(world, world.node(2), specOf("blog", "other"))).toMatchObject({ ok: true });
    for (const node of world.nodes.slice(0, 4)) {
      world.killAgent(node);
      await world.startAgent(node);
    }
    await received(world, "shop");
    expect(await ask(world, namespaces.set("shp", true))).toMatchObject({
      ok: false,
      error: { code: "not-found", next: expect.stringContaining("blog, default, shop") },
    });
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a deployment's allow list is distributed with its service, and changing it replaces no replica", async () => {
  const world = new World({ seed: 13, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const spec = specOf("data", "db");
    const { containers, ...rest } = spec.template;
    const ports = [{ container: 5432, published: 5432, protocol: "tcp" as const }];
    const template = { ...rest, containers: containers.map((one) => ({ ...one, ports })) };
    await declare(world, world.node(1), { ...spec, template, allow: ["shop/web"] });
    const allowed = (): readonly (string | undefined)[] =>
      world.live.flatMap(({ routes }) => Array.from(routes.services.values(), ({ allow }) => allow?.join()));
    const hears = async (callers: string): Promise<void> => {
      await world.until(() => allowed().length === 3 && allowed().every((one) => one === callers), 20_000);
      expect(allowed()).toEqual([callers, callers, callers]);
    };
    await hears("shop/web");
    const before = world.running().map(({ promise }) => promise);
    assert(before.length === 1, "it runs");
    expect(
      await declare(world, world.node(2), { ...spec, template, allow: ["blog/*", "shop/web"] }),
    ).toMatchObject({ ok: true, value: { changed: true } });
    await hears("blog/*,shop/web");
    await world.run(2_000);
    expect(world.running().map(({ promise }) => promise)).toEqual(before);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a private deployment is private on every node, even right after a node starts alone", async () => {
  const world = new World({ seed: 14, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await declare(world, world.node(1), specOf("shop", "db", { allow: ["shop/api"], private: true }));
    const hidden = () => world.live.map(({ routes }) => routes.privateDeployments.join());
    expect(await world.until(() => hidden().join(" ") === "shop/db shop/db shop/db", 5_000)).toBe(true);
    await world.run(2_000);
    const before = world.running().map(({ promise }) => promise);
    const [first, ...others] = world.nodes;
    for (const node of world.nodes) world.powerOff(node);
    await world.startAgent(defined(first, "a machine"));
    expect(await world.until(() => first?.routes.place !== undefined, 5_000)).toBe(true);
    expect(first?.routes.privateDeployments).toEqual(["shop/db"]);

    for (const node of others) await world.startAgent(node);
    expect(await world.until(() => world.running().length === 1, 20_000)).toBe(true);
    expect(await declare(world, world.node(2), specOf("shop", "db"))).toMatchObject({ ok: true });
    expect(await world.until(() => hidden().join("") === "", 5_000)).toBe(true);
    expect(world.running().map(({ promise }) => promise)).toEqual(before);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
