import { expect, test } from "bun:test";
import { deploymentLabel, replicaLabel } from "../../src/model/container/labels.ts";
import { assert, defined } from "../../src/model/assert.ts";
import type { Programs } from "../../src/model/deployment/programs.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { Route } from "../../src/model/watch/route.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pause } from "../../src/ports/clock.ts";
import { rounds, seeds } from "../../test/rounds.ts";
import { lanLink, World, type SimulatedNode, type WorldOptions } from "../world/world.ts";

const key = { namespace: "shop", name: "web" };
const program = "muster/proxy";
const named: Programs = { [program]: { host: "shop.example.org" } };

/** A proxy program on one node. The proxy keeps its route when its stream ends. */
interface Proxy {
  takesMs: number;
  route?: Route | undefined;
  have: Record<string, string>;
  drops: number;
  isSynced: boolean;
  /** The proxy's state at the first `synced`. */
  atSynced?: { readonly route: Route | undefined; readonly unsure: readonly string[] };
  readonly ending: AbortController;
}

type Shape = Partial<Pick<WorldOptions, "nodes" | "link" | "recoverAfterMs">>;

async function routedFleet(seed: number, shape: Shape) {
  const proxies = new Map<SimulatedNode, Proxy>();
  const stops: { atMs: number; isLedTo: boolean; isDrained: boolean }[] = [];
  const stopped = (node: SimulatedNode, id: string): void => {
    const { labels } = defined(node.machine.all().find(({ spec }) => spec.id === id)?.spec, "a container");
    if (labels[deploymentLabel] !== "shop/web") return;
    const has = (list: Route["replicas"] = []): boolean =>
      list.some((one) => one.replica === Number(labels[replicaLabel]) && one.node === node.name);
    const routes = [...proxies.values()].map(({ route }) => route);
    stops.push({
      atMs: world.clock.now(),
      isLedTo: routes.some((route) => has(route?.replicas)),
      isDrained: routes.every((route) => has(route?.draining)),
    });
  };
  const world = new World({
    ...{ seed, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults, ...shape },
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
  await world.boot();
  const read = async (node: SimulatedNode, proxy: Proxy): Promise<void> => {
    const { watch } = defined(node.agent, "an agent");
    const opened = watch.routes({ program, have: proxy.have, signal: proxy.ending.signal });
    assert(opened.ok, "a stream");
    for await (const lines of opened.value)
      for (const line of lines) {
        if ("synced" in line && !proxy.isSynced) proxy.atSynced = { route: proxy.route, unsure: line.unsure };
        proxy.isSynced ||= "synced" in line;
        if (!("route" in line)) continue;
        await pause(world.clock, proxy.takesMs);
        proxy.route = "is" in line ? line.is : undefined;
        proxy.have = "is" in line ? { [line.route]: line.version } : {};
        if ("gone" in line) proxy.drops += 1;
        watch.ack(line.n, program);
      }
  };
  const lead = (node: SimulatedNode, takesMs: number): Proxy => {
    const proxy = proxies.get(node) ?? {
      takesMs,
      have: {},
      drops: 0,
      isSynced: false,
      ending: new AbortController(),
    };
    proxies.set(node, proxy);
    // The stream fails when its agent stops.
    read(node, proxy).catch(() => {});
    return proxy;
  };
  let requests = 0;
  const declare = async (
    replicas: number,
    version: number,
    programs: Programs | null = named,
    more: Partial<DeploymentSpec> = {},
  ) => {
    const template = singleContainer({ image: "web", env: { V: `${version}` } }, { stopTimeoutMs: 1_000 });
    const spec = { ...key, replicas, template, ...more, ...(programs === null ? {} : { programs }) };
    const { deployments } = defined(world.node(1).agent, "an agent");
    const options = { requestId: `r${++requests}`, createOnly: false };
    expect((await world.settle(deployments.declare(spec, options), 10_000))?.ok).toBe(true);
  };
  return { world, proxies, stops, lead, declare };
}

async function inFleet(
  seed: number,
  run: (fleet: Awaited<ReturnType<typeof routedFleet>>) => Promise<void>,
  shape: Shape = {},
) {
  const fleet = await routedFleet(seed, shape);
  try {
    await run(fleet);
    expect(fleet.world.failures).toEqual([]);
  } finally {
    await fleet.world.close();
  }
}

test.each(seeds(2, 3))("seed %d: N5 holds for programs, also after a node failure", async (seed) =>
  inFleet(seed, async ({ world, proxies, stops, lead, declare }) => {
    const proxy = lead(world.node(1), 300);
    lead(world.node(2), 20);
    await declare(6, 1);
    await world.run(5_000);
    const first = proxy.route?.replicas.map(({ instance }) => instance);
    expect(first).toHaveLength(6);
    await declare(6, 2);
    expect(await world.until(() => stops.length === 6, 120_000)).toBe(true);
    await world.run(5_000);
    expect(
      new Set([...(first ?? []), ...(proxy.route?.replicas ?? []).map((one) => one.instance)]).size,
    ).toBe(12);
    expect(proxy.route?.draining).toEqual([]);

    const victim = world.node(3 + (seed % 2));
    const isNamed = (): boolean =>
      [...proxies.values()].some(({ route }) => JSON.stringify(route).includes(`"${victim.name}"`));
    expect(isNamed()).toBe(true);
    world.powerOff(victim);
    expect(await world.until(() => !isNamed(), 4_000)).toBe(true);
    await world.run(10_000);
    await declare(6, 3);
    expect(await world.until(() => stops.length === 12, 120_000)).toBe(true);
    expect(stops.filter(({ isLedTo, isDrained }) => isLedTo || !isDrained)).toEqual([]);
    expect(proxy.drops).toBe(0);
  }),
);

test("each stop waits for a program that takes seconds per line, as on a busy machine", async () =>
  inFleet(5, async ({ world, stops, lead, declare }) => {
    const proxy = lead(world.node(2), 10);
    await declare(3, 1);
    await world.run(5_000);
    proxy.takesMs = 1_500;
    await declare(3, 2);
    expect(await world.until(() => stops.length === 3, 120_000)).toBe(true);
    expect(stops.filter(({ isLedTo }) => isLedTo)).toEqual([]);
  }));

test("a hung program delays only the first stop, by 10 s, and a dead program delays none", async () =>
  inFleet(4, async ({ world, stops, lead, declare }) => {
    const proxy = lead(world.node(2), 10);
    await declare(4, 1);
    await world.run(5_000);
    const stopAfter = async (replicas: number): Promise<number> => {
      const begun = world.clock.now();
      await declare(replicas, 1);
      await world.run(11_000);
      return defined(stops[3 - replicas], "a stop").atMs - begun;
    };
    proxy.takesMs = 60_000;
    expect(await stopAfter(3)).toBeWithin(10_000, 10_200);
    expect(await stopAfter(2)).toBeLessThan(200);
    proxy.ending.abort();
    expect(await stopAfter(1)).toBeLessThan(200);
  }));

test("a proxy keeps its route while its agent restarts, and drops it when it is removed from programs", async () =>
  inFleet(5, async ({ world, stops, lead, declare }) => {
    const node = world.node(4);
    const proxy = lead(node, 10);
    await declare(1, 1);
    await world.run(5_000);
    world.killAgent(node);
    await world.run(300);
    await world.settle(world.startAgent(node), 10_000);
    proxy.isSynced = false;
    lead(node, 10);
    await world.run(15_000);
    expect(proxy).toMatchObject({ drops: 0, isSynced: true, route: { replicas: [{ replica: 0 }] } });
    const before = stops.length;
    await declare(1, 1, null);
    await world.run(3_000);
    expect(proxy).toMatchObject({ drops: 1, route: undefined });
    expect(stops).toHaveLength(before);
  }));

test.each([2, 5])(
  "after most voters of %d nodes die, a proxy that starts with its agent gets the route",
  async (nodes) =>
    inFleet(
      6,
      async ({ world, lead, declare }) => {
        await declare(nodes === 2 ? 2 : 3, 1);
        await world.run(8_000);
        const cohort = await world.settle(
          defined(world.node(1).agent, "an agent").deployments.cohort(key),
          5_000,
        );
        assert(cohort?.ok === true, "a cohort");
        const voters = cohort.value.members
          .filter(({ roles }) => roles.includes("voter"))
          .map(({ name }) => name);
        const victims = world.nodes.filter(({ name }) => voters.slice(0, 2).includes(name));
        const node = defined(
          world.nodes.find(({ name }) => !voters.includes(name)),
          "a node without a vote",
        );
        for (const victim of victims) world.powerOff(victim);
        await world.run(15_000);
        world.killAgent(node);
        await world.run(300);
        await world.settle(world.startAgent(node), 10_000);
        const proxy = lead(node, 0);
        expect(await world.until(() => proxy.isSynced, 30_000)).toBe(true);
        expect(proxy.atSynced?.unsure).toEqual(["shop/web"]);
        const living = world.running().map((one) => one.node.name);
        expect(living).not.toEqual([]);
        expect(proxy.atSynced?.route?.replicas.map((one) => one.node)).toEqual(
          expect.arrayContaining(living),
        );
      },
      { nodes, recoverAfterMs: 600_000 },
    ),
);

test("a leaving node stops its last replicas only after a slow proxy on another node has released them", async () =>
  inFleet(
    7,
    async ({ world, stops, lead, declare }) => {
      lead(world.node(1), 700);
      await declare(2, 1);
      await world.run(8_000);
      expect(world.running().map(({ node }) => node.name)).toContain(world.node(2).name);
      // A forced leave moves no replicas first, so the node stops them without an order from the leader.
      void defined(world.node(2).agent, "an agent").fleet.down({ keep: false, force: true });
      expect(await world.until(() => stops.length > 0, 30_000)).toBe(true);
      expect(stops.filter(({ isLedTo }) => isLedTo)).toEqual([]);
    },
    { nodes: 2 },
  ));

test.each(Array.from({ length: rounds(3, 100) }, (_, at) => 10 + at))(
  "seed %d: despite partitions and message loss, no proxy drops its route, and all converge on the running replicas",
  async (seed) =>
    inFleet(
      seed,
      async ({ world, lead, declare }) => {
        const proxies = world.nodes.map((node) => lead(node, 20));
        await declare(4, 1);
        await world.run(5_000);
        await declare(4, 2);
        for (let round = 0; round < 3; round++) {
          const alone = world.node(1 + world.rng.int(4));
          for (const other of world.nodes) if (other !== alone) world.net.cut(alone.id, other.id);
          await world.run(500 + world.rng.int(12_000));
          world.net.healAll();
          await world.run(world.rng.int(5_000));
        }
        const running = (): string =>
          world
            .running()
            .map(({ replica, node }) => `${replica} ${node.name}`)
            .toSorted()
            .join();
        const led = ({ route }: Proxy) =>
          route?.replicas.map(({ replica, node }) => `${replica} ${node}`).join();
        const isRight = (): boolean =>
          world.running().length === 4 && proxies.every((one) => led(one) === running());
        expect(await world.until(isRight, 120_000, 200)).toBe(true);
        expect(proxies.map(({ drops }) => drops)).toEqual([0, 0, 0, 0]);
      },
      { link: { ...lanLink, loss: 0.05 } },
    ),
);

test.each([
  [20, 7],
  [23, 7],
  [20, 1],
  [21, 1],
])(
  "seed %d: the last of seven nodes keeps a route with %d replicas, whichever nodes had the cohort record",
  async (seed, replicas) =>
    inFleet(
      seed,
      async ({ world, lead, declare }) => {
        const node = world.node(7);
        const proxy = lead(node, 0);
        await declare(replicas, 1);
        await world.run(8_000);
        for (const other of world.nodes) if (other !== node) world.powerOff(other);
        await world.run(30_000);
        world.killAgent(node);
        await world.run(300);
        await world.settle(world.startAgent(node), 10_000);
        lead(node, 0);
        await world.run(40_000);
        expect(proxy.drops).toBe(0);
        if (replicas === 7) expect(proxy.route?.replicas.map((one) => one.node)).toEqual([node.name]);
      },
      { nodes: 7, recoverAfterMs: 600_000 },
    ),
);

const sleep = { mode: "stop", idleMs: 600_000, waitMs: 20_000 } as const;

/** Returns `clientsWait` of the node's only service, and of the proxy's route. */
function waitsOn({ routes }: SimulatedNode, { route }: Proxy): readonly boolean[] {
  return [[...routes.services.values()][0], route].map((one) => one?.clientsWait === true);
}

test("clients wait for waitMs after the last replica is lost, even without a leader", async () =>
  inFleet(
    1,
    async ({ world, lead, declare }) => {
      const proxies = world.live.map((node) => ({ node, proxy: lead(node, 20) }));
      await declare(1, 1, named, { sleep });
      await world.run(30_000);
      const { node, proxy } = defined(
        proxies.find((one) => one.proxy.route?.replicas[0]?.node !== one.node.name),
        "a node without the replica",
      );
      for (const other of world.live) if (other !== node) world.powerOff(other);
      expect(await world.until(() => proxy.route?.replicas.length === 0, 30_000)).toBe(true);
      await world.run(sleep.waitMs - 1_000);
      expect(waitsOn(node, proxy)).toEqual([true, true]);
      await world.run(2_000);
      expect(waitsOn(node, proxy)).toEqual([false, false]);
      expect(proxy.route?.waitMs).toBe(sleep.waitMs);
    },
    { recoverAfterMs: 600_000 },
  ));

test("clients wait only while the deployment may sleep and is not stopped", async () =>
  inFleet(1, async ({ world, lead, declare }) => {
    const proxy = lead(world.node(2), 20);
    for (const [replicas, more, expected] of [
      [1, {}, false],
      [1, { sleep }, true],
      [0, { sleep }, false],
      [1, { sleep }, true],
      [1, {}, false],
    ] as const) {
      await declare(replicas, 1, named, more);
      await world.run(3_000);
      expect(waitsOn(world.node(2), proxy)).toEqual([expected, expected]);
    }
  }));
