import { expect, test } from "bun:test";
import type { WriteResponse } from "../../src/api/writes.ts";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "db" };
const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
const spec = { ...key, replicas: 1, template: singleContainer({ image: "web", mounts }) };

class Fleet {
  readonly said: string[] = [];
  readonly world = new World({
    seed: 3,
    nodes: 4,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    trace: (line) => this.said.push(line),
  });
  #requests = 0;

  async write(
    ask: (agent: NonNullable<World["nodes"][number]["agent"]>, requestId: string) => Promise<unknown>,
  ): Promise<WriteResponse> {
    const agent = defined(this.world.live[0]?.agent, "an agent");
    const response = (await this.world.settle(ask(agent, `r${++this.#requests}`), 20_000)) as
      { ok: true; value: WriteResponse } | undefined;
    assert(response?.ok === true, `refused: ${JSON.stringify(response)}`);
    return response.value;
  }

  declare(declared: DeploymentSpec = spec): Promise<WriteResponse> {
    return this.write((agent, requestId) =>
      agent.deployments.declare(declared, { requestId, createOnly: false }),
    );
  }

  named(name: string): SimulatedNode {
    return defined(
      this.world.nodes.find((node) => node.name === name),
      name,
    );
  }

  /** Waits until the replica runs, and returns the name of its node. */
  async home(): Promise<string> {
    assert(await this.world.until(() => this.world.running().length === 1, 60_000), "it runs");
    return defined(this.world.running()[0], "a replica").node.name;
  }

  async unplaced(): Promise<readonly string[]> {
    const agent = defined(this.world.live[0]?.agent, "an agent");
    const view = await this.world.settle(agent.deployments.inspect(key), 10_000);
    return view?.ok === true ? view.value.unplaced : [];
  }
}

test("after its data is abandoned, a replica starts on another node and stays there when the old node returns", async () => {
  const fleet = new Fleet();
  const { world } = fleet;
  try {
    await world.boot();
    await fleet.declare();
    const home = await fleet.home();
    const node = defined(
      world.nodes.find(({ name }) => name === home),
      "its node",
    );
    await world.run(5_000);
    const forget = async () =>
      world.settle(
        defined(world.live.find(({ name }) => name !== home)?.agent, "an agent").deployments.forgetData(
          key,
          home,
          { requestId: `forget ${world.clock.now()}` },
        ),
        20_000,
      );
    expect(await forget()).toMatchObject({ ok: false, error: { code: "conflict" } });
    world.powerOff(node);
    await world.run(20_000);
    expect(await forget()).toMatchObject({ ok: true });
    const next = await fleet.home();
    expect(next).not.toBe(home);
    await world.startAgent(node);
    await world.run(60_000);
    expect(await fleet.home()).toBe(next);
    await fleet.write((agent, requestId) => agent.deployments.delete(key, { requestId }));
    assert(await world.until(() => world.running().length === 0, 30_000), "it ends");
    await fleet.declare();
    expect(await fleet.home()).toBe(next);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a replica waits for the node that has its data, and so does a new deployment with the same name", async () => {
  const fleet = new Fleet();
  const { world } = fleet;
  try {
    await world.boot();
    await fleet.declare();
    const home = await fleet.home();
    const node = defined(
      world.nodes.find(({ name }) => name === home),
      "its node",
    );
    await world.run(5_000);

    world.powerOff(node);
    await world.run(60_000);
    expect(world.running()).toEqual([]);
    expect(await fleet.unplaced()).toEqual([
      expect.stringContaining(`replica 0 waits for ${home}, which has the data`),
    ]);
    await world.startAgent(node);
    expect(await fleet.home()).toBe(home);

    await fleet.write((agent, requestId) => agent.deployments.delete(key, { requestId }));
    assert(await world.until(() => world.running().length === 0, 30_000), "it ends");
    await world.run(5_000);
    world.powerOff(node);
    await world.run(20_000);
    await fleet.declare();
    await world.run(60_000);
    expect(world.running()).toEqual([]);
    expect(await fleet.unplaced()).toEqual([expect.stringContaining(`waits for ${home}`)]);
    await world.startAgent(node);
    expect(await fleet.home()).toBe(home);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a replica runs on the node that has its bind mount source, and waits for that node", async () => {
  const fleet = new Fleet();
  const { world } = fleet;
  const folder = { kind: "bind", source: "/srv/app", target: "/data", readOnly: true } as const;
  const mounting = { ...spec, template: singleContainer({ image: "web", mounts: [folder] }) };
  try {
    await world.boot();
    for (const { name, volumes } of world.nodes) if (name !== "n3") volumes.absent.add(folder.source);
    await fleet.write((agent, requestId) =>
      agent.deployments.declare(mounting, { requestId, createOnly: false }),
    );
    expect(await fleet.home()).toBe("n3");
    world.powerOff(world.node(3));
    await world.run(90_000);
    expect(world.running()).toEqual([]);
    expect(await fleet.unplaced()).toEqual(["waits for n3, where it ran", "3 nodes: there is no /srv/app"]);
    await world.startAgent(world.node(3));
    expect(await fleet.home()).toBe("n3");
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a fleet restored at a new address finds an old node that powers on again, even after a restart", async () => {
  const fleet = new Fleet();
  const { world } = fleet;
  try {
    await world.boot();
    await fleet.declare();
    const old = fleet.named(await fleet.home());
    await world.run(5_000);
    const addresses = world.nodes.map(({ address }) => address);
    for (const node of world.nodes) world.powerOff(node);
    const fresh = Object.assign(world.addNode(), { isApart: true } as const);
    await world.startAgent(fresh);
    await fleet.write((agent) => agent.deployments.restore({ epoch: 1, spec }));
    await world.settle(defined(fresh.agent, "an agent").fleet.addFormerAddresses(addresses), 5_000);
    expect(await fleet.home()).toBe(fresh.name);
    world.powerOff(fresh);
    await world.startAgent(fresh);
    await world.run(30_000);
    await world.startAgent(old);
    await world.run(30_000);
    expect(world.running().map(({ node }) => node.name)).toEqual([fresh.name]);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test.each([
  { kind: "its own", mount: mounts[0], owner: key, isTold: true },
  {
    kind: "a shared",
    mount: { ...mounts[0], shared: true },
    owner: { namespace: key.namespace },
    isTold: true,
  },
  { kind: "its own (without a notification)", mount: mounts[0], owner: key, isTold: false },
] as const)("a deployment moves once $kind volume is removed", async ({ mount, owner, isTold }) => {
  const fleet = new Fleet();
  const { world } = fleet;
  const cache = { ...mounts[0], volume: "cache", target: "/cache", cache: true } as const;
  const template = singleContainer({ image: "web", mounts: [mount, cache] });
  const on = (node: string) => fleet.declare({ ...spec, template, place: { on: [`node=${node}`] } });
  const [from, to] = [world.node(1), world.node(2)];
  try {
    await world.boot();
    await on(from.name);
    await fleet.home();
    await world.run(5_000);
    await fleet.write((agent, requestId) => agent.deployments.scale(key, 0, { requestId }));
    await world.run(15_000);
    const agent = defined(from.agent, "an agent");
    if (!isTold) agent.deployments.dataAbandonment.volumeRemoved = async () => {};
    await world.settle(agent.volumes.remove(owner, "data"), 10_000);
    if (!isTold)
      await fleet.write(({ deployments }, requestId) =>
        deployments.forgetData(key, from.name, { requestId }),
      );
    await on(to.name);
    expect(await fleet.home()).toBe(to.name);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test.each([0, 5_000])(
  "a new deployment waits for its only eligible node, which lost power %d ms ago",
  async (agoMs) => {
    const fleet = new Fleet();
    const { world } = fleet;
    const only = world.node(4);
    const placed = { ...spec, place: { on: [`node=${only.name.toUpperCase()}`] } };
    try {
      await world.boot();
      world.powerOff(only);
      await world.run(agoMs);
      const resources = { cpuMillis: 10 ** 9, memoryBytes: 1, pids: 1, ephemeralBytes: 1 };
      const tooLarge = { ...placed, template: singleContainer({ image: "web", resources }) };
      await expect(fleet.declare(tooLarge)).rejects.toThrow("unplaceable");
      await expect(fleet.declare({ ...spec, place: { on: ["node=nobody"] } })).rejects.toThrow("unplaceable");
      expect((await fleet.declare(placed)).notes.join()).toContain(`not available: ${only.name}`);
      await world.startAgent(only);
      expect(await fleet.home()).toBe(only.name);
    } finally {
      await world.close();
    }
  },
);

test("a shared volume on a powered-off node is not mistaken for a lost deployment", async () => {
  const fleet = new Fleet();
  const { world } = fleet;
  try {
    await world.boot();
    const template = singleContainer({ image: "web", mounts: [{ ...mounts[0], shared: true }] });
    await fleet.declare({ ...spec, template });
    const home = fleet.named(await fleet.home());
    await fleet.write((agent, requestId) => agent.deployments.delete(key, { requestId }));
    await world.run(15_000);
    world.powerOff(home);
    await world.run(30_000);
    expect(fleet.said.filter((line) => line.includes("had a deployment's spec are lost"))).toEqual([]);
  } finally {
    await world.close();
  }
});
