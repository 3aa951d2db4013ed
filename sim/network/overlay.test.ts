/** The overlay network between nodes: address blocks, peers and service routes. */
import { expect, test } from "bun:test";
import { overlaps, parseIpv4Range } from "../../src/model/network/ipv4-range.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { rounds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

async function fleetOf(nodes: number, prepare: (world: World) => void = () => {}): Promise<World> {
  const world = new World({ seed: 3, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  prepare(world);
  await world.boot();
  return world;
}

const peersOf = ({ routes }: SimulatedNode): readonly string[] =>
  routes.peers.map(({ name }) => name).toSorted();

test("each node has its own address block, keeps it across restarts, and reaches all others", async () => {
  const world = await fleetOf(4);
  try {
    await world.run(1_000);
    const blocks = world.nodes.map(({ routes }) => routes.place?.block ?? "");
    expect(new Set(blocks).size).toBe(4);
    expect(blocks).not.toContain("");
    for (const node of world.nodes) expect(peersOf(node)).toHaveLength(3);
    expect(
      world
        .node(1)
        .routes.peers.map(({ block }) => block)
        .toSorted(),
    ).toEqual(blocks.slice(1).toSorted());
    world.powerOff(world.node(2));
    expect(await world.until(() => peersOf(world.node(1)).length === 2, 2_000)).toBe(true);
    await world.startAgent(world.node(2));
    expect(await world.until(() => peersOf(world.node(1)).length === 3, 2_000)).toBe(true);
    expect(world.nodes.map(({ routes }) => routes.place?.block ?? "")).toEqual(blocks);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

const rangeAt = (text = "") => defined(parseIpv4Range(text), "a range");
const blocksOf = ({ nodes }: World) => nodes.map(({ routes }) => routes.place?.block ?? "");
const problemsOf = async (world: World, { agent }: SimulatedNode) =>
  (await world.settle(defined(agent, "an agent").network.view("node"), 3_000))?.nodes[0]?.problems;

test("a block moves away from a network that appears on another machine, and a problem is reported if it cannot", async () => {
  const world = await fleetOf(3);
  try {
    await world.run(3_000);
    const [first, second, third] = blocksOf(world);
    const office = rangeAt(second?.replace("/23", "/24"));
    world.node(1).networks = [rangeAt("10.0.0.0/8"), office];
    await world.run(12_000);
    const moved = blocksOf(world);
    expect([moved[0], overlaps(rangeAt(moved[1]), office), moved[2]]).toEqual([first, false, third]);
    expect(world.node(1).routes.peers.map(({ block }) => block)).toContain(defined(moved[1], "a block"));
    expect(await problemsOf(world, world.node(1))).toEqual([]);
    world.node(1).networks = [rangeAt("10.208.0.0/12")];
    await world.run(12_000);
    expect(blocksOf(world)).toEqual(moved);
    expect(await problemsOf(world, world.node(1))).toContainEqual(
      expect.stringContaining(
        `${world.node(3).name}'s replicas, ${third}, overlap its network 10.208.0.0/12`,
      ),
    );
  } finally {
    await world.close();
  }
});

test("blocks come from the configured range, also after a restart", async () => {
  const replicaRange = rangeAt("172.20.0.0/21");
  const world = await fleetOf(3, (fleet) => {
    for (const node of fleet.nodes) node.replicaRange = replicaRange;
  });
  try {
    await world.run(15_000);
    const blocks = blocksOf(world);
    expect(new Set(blocks.filter((block) => block.startsWith("172.20."))).size).toBe(3);
    expect(
      world
        .node(1)
        .routes.peers.map(({ block }) => block)
        .toSorted(),
    ).toEqual(blocks.slice(1).toSorted());
    world.killAgent(world.node(2));
    await world.startAgent(world.node(2));
    await world.run(8_000);
    expect(blocksOf(world)).toEqual(blocks);
  } finally {
    await world.close();
  }
});

test("a node that lost its stored block is reachable again once it has reclaimed the same block", async () => {
  const world = await fleetOf(3);
  try {
    await world.run(3_000);
    const [node, other] = [world.node(2), world.node(3)];
    const block = defined(node.routes.place, "a place").block;
    await world.settle(
      defined(node.store, "a store").commit([{ kind: "delete", table: "node", key: "block" }]),
      1_000,
    );
    world.powerOff(node);
    expect(await world.until(() => !peersOf(other).includes(node.name), 5_000)).toBe(true);
    await world.startAgent(node);
    await world.run(5_000);
    expect(node.routes.place?.block).toBe(block);
    for (const { name, routes } of [world.node(1), other])
      expect([name, routes.peers.find((peer) => peer.node === node.id)?.block]).toEqual([name, block]);
  } finally {
    await world.close();
  }
});

test("while nodes come and go, no service routes to a node that is not a configured peer", async () => {
  const astray: string[] = [];
  const look = ({ id, name, routes }: SimulatedNode): void => {
    const reached = new Set([id, ...routes.peers.map(({ node }) => node)]);
    for (const service of routes.services.values())
      for (const { node } of service.replicas)
        if (!reached.has(node)) astray.push(`${name} leads ${service.name} to ${node}`);
  };
  const world = new World({
    ...{ seed: 3, nodes: 6, link: lanLink, runtimeFailures: 0, log: logDefaults },
    doubles: {
      overlay: (overlay, node) => {
        const { setPeers, setService } = overlay;
        overlay.setPeers = async (peers) => setPeers(peers).then(() => look(node));
        overlay.setService = async (service) => setService(service).finally(() => look(node));
        return overlay;
      },
    },
  });
  try {
    await world.boot();
    const spec = { namespace: "default", name: "shop", replicas: 6, template: templateOf("shop", 0) };
    const { deployments } = defined(world.node(1).agent, "an agent");
    await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    await world.run(5_000);
    for (const victim of [world.node(2), world.node(5)]) {
      world.powerOff(victim);
      await world.run(5_000);
      await world.startAgent(victim);
      await world.run(5_000);
    }
    expect(astray).toEqual([]);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

/**
 * Returns the milliseconds until no node routes to a node that lost power, or undefined if that node had no
 * replica.
 */
async function leftAfterMs(seed: number): Promise<number | undefined> {
  const world = new World({ seed, nodes: 7, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const spec = { namespace: "default", name: "shop", replicas: 6, template: templateOf("shop", 0) };
    const { deployments } = defined(world.node(1).agent, "an agent");
    await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    const leadersTo = (id: string): number =>
      world.live.filter(({ routes }) =>
        [...routes.services.values()].some(({ replicas }) => replicas.some(({ node }) => node === id)),
      ).length;
    const isComplete = (): boolean =>
      world.live.every(({ routes }) => [...routes.services.values()][0]?.replicas.length === 6);
    expect(await world.until(isComplete, 10_000)).toBe(true);
    const rng = createRng(seed);
    await world.run(1_000 + rng.int(1_000));
    const victim = world.node(1 + rng.int(7));
    if (leadersTo(victim.id) === 0) return undefined;
    world.powerOff(victim);
    const from = world.clock.now();
    expect(await world.until(() => leadersTo(victim.id) === 0, 10_000, 5)).toBe(true);
    return world.clock.now() - from;
  } finally {
    await world.close();
  }
}

test("a dead node is removed from all other nodes' services after about a second, rarely two", async () => {
  const times: number[] = [];
  for (let seed = 1; seed <= rounds(6, 20); seed += 1) times.push((await leftAfterMs(seed)) ?? 0);
  const [middle = Infinity, worst = Infinity] = [times.length / 2, times.length - 1].map(
    (at) => times.toSorted((a, b) => a - b)[at],
  );
  console.log(`services without a dead node after ${middle.toFixed(0)} ms, ${worst.toFixed(0)} at worst`);
  expect(middle).toBeLessThan(1_200);
  // Each node probes one member at a time, and all may probe the dead node last.
  expect(worst).toBeLessThan(3_000);
});

test("a restarted node stops routing to a cached member after 10 s, although no gossip mentions that member", async () => {
  const world = await fleetOf(3);
  try {
    await world.run(1_000);
    world.powerOff(world.node(3));
    for (const node of world.live) world.killAgent(node);
    await world.startAgent(world.node(1));
    // The later start keeps the network's periodic pass from coinciding with the deadline.
    await world.run(2_000);
    await world.startAgent(world.node(2));
    await world.run(7_900);
    expect(peersOf(world.node(1))).toEqual(["n2", "n3"]);
    await world.run(150);
    expect(peersOf(world.node(1))).toEqual(["n2"]);
  } finally {
    await world.close();
  }
});

test("a broken link removes each of its two nodes from the other's services, and does not affect a third node", async () => {
  const world = await fleetOf(3);
  try {
    const spec = { namespace: "default", name: "shop", replicas: 3, template: templateOf("shop", 0) };
    const { deployments } = defined(world.node(1).agent, "an agent");
    await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    /** Returns the number of backends on each node, which is `3 3 3` in a healthy fleet. */
    const led = (): string =>
      world.nodes
        .map(({ routes }) => [...routes.services.values()].flatMap(({ replicas }) => replicas).length)
        .join(" ");
    expect(await world.until(() => led() === "3 3 3", 10_000)).toBe(true);
    const from = world.clock.now();
    world.net.cut(world.node(1).id, world.node(2).id);
    expect(await world.until(() => led() === "2 2 3", 5_000)).toBe(true);
    expect(world.clock.now() - from).toBeLessThan(2_000);
    world.net.heal(world.node(1).id, world.node(2).id);
    expect(await world.until(() => led() === "3 3 3", 5_000)).toBe(true);
  } finally {
    await world.close();
  }
});

test("a node whose replicas are unreachable is removed from other nodes' services, even while its agent responds", async () => {
  const world = await fleetOf(3);
  try {
    const spec = { namespace: "default", name: "shop", replicas: 3, template: templateOf("shop", 0) };
    const { deployments } = defined(world.node(1).agent, "an agent");
    await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    const { routes } = world.node(1);
    const led = (): number => [...routes.services.values()].flatMap(({ replicas }) => replicas).length;
    expect(await world.until(() => led() === 3, 10_000)).toBe(true);
    routes.silent.add(world.node(2).id);
    routes.pathsChanged();
    expect(await world.until(() => led() === 2, 1_000)).toBe(true);
    routes.silent.clear();
    routes.pathsChanged();
    expect(await world.until(() => led() === 3, 1_000)).toBe(true);
  } finally {
    await world.close();
  }
});
