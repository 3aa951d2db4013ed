/** Machines behind NAT, which the other members reach only through relays. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { farLink, World, type SimulatedNode, type WorldOptions } from "../world/world.ts";

let world: World;
let lines: string[] = [];
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

const agent = (index: number): Agent => defined(world.node(index).agent, "an agent");
const relaysOf = (index: number): readonly string[] | undefined => agent(index).fleet.status().relays;
const firstRelayOf = (index: number): SimulatedNode => world.node(Number(relaysOf(index)?.[0]?.slice(1)));
const logged = (pattern: RegExp): readonly string[] => lines.filter((line) => pattern.test(line));
const promises = (except?: SimulatedNode): readonly string[] =>
  world.running().flatMap(({ node, promise }) => (node === except ? [] : promise));
const isWhole = (): boolean =>
  world.live.every(({ index }) => agent(index).fleet.status().members.alive === world.live.length);

function create(nodes: number, behindNat: readonly number[], more: Partial<WorldOptions> = {}): void {
  lines = [];
  const usual = { seed: 1, link: farLink(30), runtimeFailures: 0, log: logDefaults, recoverAfterMs: 5_000 };
  world = new World({ ...usual, nodes, behindNat, trace: (line) => lines.push(line), ...more });
}

/** Boots a fleet, and runs one replica on each machine. */
async function start(...args: Parameters<typeof create>): Promise<void> {
  create(...args);
  await world.boot();
  await world.run(2_000);
  const [replicas] = args;
  const spec = { namespace: "default", name: "web", replicas, template: templateOf("web", 0) };
  const declared = agent(replicas).deployments.declare(spec, { requestId: "r1", createOnly: true });
  expect(await world.settle(declared, 10_000)).toMatchObject({ ok: true });
  await world.run(5_000 + world.rng.int(1_000));
  expect(world.running().map(({ node }) => node.name)).toEqual(world.nodes.map(({ name }) => name));
}

async function expectRpcsInAllDirections(): Promise<void> {
  expect(isWhole()).toBe(true);
  for (const { index } of world.live) {
    const unreachable = (await world.settle(agent(index).fleet.promises("fleet"), 5_000))?.unreachable;
    expect(unreachable?.filter((name) => world.live.some((node) => node.name === name))).toEqual([]);
  }
}

/** Asserts that no member is declared dead and no replica moves during the fault or after it. */
async function expectNoEffect(fault: () => Promise<void>): Promise<void> {
  const before = promises();
  await fault();
  await world.run(15_000);
  expect(logged(/member is dead|recovered after/)).toEqual([]);
  expect(promises()).toEqual(before);
  await expectRpcsInAllDirections();
}

test("machines behind NAT join, and nobody is suspected in ten idle minutes", async () => {
  await start(4, [3, 4]);
  await expectNoEffect(() => world.run(600_000));
  expect(logged(/suspect|member-refused| warn /)).toEqual([]);
  expect(
    agent(1)
      .fleet.nodes()
      .map(({ addresses, relays }) => relays?.toSorted() ?? addresses),
  ).toEqual([["10.0.0.1:7440"], ["10.0.0.2:7440"], ["n1", "n2"], ["n1", "n2"]]);
  const metrics = await world.settle(agent(3).fleet.metrics(), 1_000);
  expect(metrics?.find(({ name }) => name === "muster_relays")).toMatchObject({ samples: [{ value: 2 }] });
});

test.each(seeds(1, 10))(
  "seed %d: a relay that loses power is replaced, and only the relay is suspected",
  async (seed) => {
    await start(5, [4, 5], { seed });
    const relay = firstRelayOf(4);
    const before = promises(relay);
    world.powerOff(relay);
    await world.run(15_000);
    expect(logged(/suspect|member-refused/)).not.toEqual([]);
    expect(logged(/suspect|member-refused/).filter((line) => !line.includes(relay.id))).toEqual([]);
    expect(promises()).toEqual(expect.arrayContaining([...before]));
    expect(relaysOf(4)).toHaveLength(2);
    expect(relaysOf(4)).not.toContain(relay.name);
    await expectRpcsInAllDirections();
  },
);

for (const behindNat of [[2], [2, 3]]) {
  const nodes = behindNat.length + 1;
  test.each(seeds(1, 10))(
    `seed %d: restarts of the only relay and of the other agents move nothing on ${nodes} nodes`,
    async (seed) => {
      await start(nodes, behindNat, { seed });
      for (const node of world.nodes)
        await expectNoEffect(async () => {
          world.killAgent(node);
          await world.run(7_000 / (seed % 10 || 10));
          await world.startAgent(node);
        });
      expect(logged(/is now outbound-only/)).toHaveLength(behindNat.length);
    },
  );
}

test.each(seeds(1, 10))(
  "seed %d: the fleet returns after all machines lose power, with the relay last",
  async (seed) => {
    await start(3, [2, 3], { seed });
    for (const node of world.nodes) world.powerOff(node);
    for (const node of world.nodes.toReversed()) {
      await world.startAgent(node);
      expect(relaysOf(3)).toEqual([]);
      await world.run(20_000);
    }
    await expectRpcsInAllDirections();
    expect(world.running()).toHaveLength(3);
  },
);

for (const nodes of [3, 4, 6])
  test.each(seeds(1, 10))(
    `seed %d: replicas run elsewhere within 5 s of a power loss behind NAT, on ${nodes} nodes`,
    async (seed) => {
      await start(nodes, [nodes - 1, nodes], { seed });
      world.powerOff(world.node(nodes));
      expect(await world.until(() => world.running().length === nodes, 5_000)).toBe(true);
    },
  );

for (const direction of ["upload", "download"])
  test.each(seeds(1, 10))(
    `seed %d: nobody is declared dead while a large ${direction} fills the router's buffer`,
    async (seed) => {
      await start(4, [3, 4], { seed });
      const home = world.node(4).id;
      const congest = (ms: number): void => {
        for (const { id } of world.nodes)
          if (direction === "upload") world.net.congest(home, id, ms);
          else world.net.congest(id, home, ms);
      };
      await expectNoEffect(async () => {
        for (let step = 1; step <= 400; step++) {
          // At step 100 a segment is lost, which holds up all later ones.
          congest(step === 100 ? 18_000 : Math.min(4_000, step * 100));
          await world.run(100);
        }
        congest(0);
      });
    },
  );

test.each(seeds(1, 10))(
  "seed %d: a power loss is still detected on both sides of a congested line",
  async (seed) => {
    await start(4, [3, 4], { seed });
    for (let step = 1; step <= 100; step++) {
      for (const { id } of world.nodes) world.net.congest(world.node(4).id, id, step * 50);
      await world.run(100);
    }
    const isDead = (index: number, at: number) => () => agent(at).fleet.nodes()[index - 1]?.status === "dead";
    world.powerOff(world.node(3));
    expect(await world.until(isDead(3, 1), 10_000)).toBe(true);
    expect(await world.until(isDead(3, 4), 15_000)).toBe(true);
    world.powerOff(world.node(4));
    expect(await world.until(isDead(4, 1), 45_000)).toBe(true);
  },
);

test.each(seeds(1, 10))("seed %d: a relay's pause does not count as a long queue", async (seed) => {
  await start(4, [3, 4], { seed });
  world.stopAgent(world.node(1), 5_000);
  await world.run(15_000);
  world.powerOff(world.node(4));
  expect(await world.until(() => agent(2).fleet.nodes()[3]?.status === "dead", 15_000)).toBe(true);
});

/** Starts a server and two machines on one LAN. */
async function startWithLan(seed: number): Promise<void> {
  await start(3, [2, 3], { seed });
  for (const { id } of world.nodes.slice(1)) world.net.setNat({ id }, true, "home");
  await world.run(65_000);
}

test.each(seeds(1, 10))(
  "seed %d: machines on one LAN stay connected without the internet, also after restarts and a power loss",
  async (seed) => {
    await startWithLan(seed);
    const home = world.nodes.slice(1);
    const expectConnected = async (): Promise<void> => {
      await world.run(25_000);
      for (const { index } of home)
        expect(
          agent(index)
            .fleet.nodes()
            .map(({ status }) => status),
        ).toEqual(["dead", "alive", "alive"]);
    };
    const before = promises(world.node(1));
    for (const { id } of home) world.net.cut(id, world.node(1).id);
    await expectConnected();
    world.killAgent(world.node(2));
    await world.startAgent(world.node(2));
    await expectConnected();
    expect(promises()).toEqual(expect.arrayContaining([...before]));
    for (const node of home) world.powerOff(node);
    for (const node of home) await world.startAgent(node);
    await expectConnected();
    world.net.healAll();
    await world.run(20_000);
    await expectRpcsInAllDirections();
  },
);

test.each(seeds(1, 10))(
  "seed %d: a machine that leaves the LAN is reached through its relay, also after a restart",
  async (seed) => {
    await startWithLan(seed);
    await expectNoEffect(async () => world.net.setNat({ id: world.node(3).id }, true, "office"));
    world.killAgent(world.node(2));
    await world.startAgent(world.node(2));
    await world.until(isWhole, 5_000);
    await expectRpcsInAllDirections();
  },
);

test("a forgotten machine cannot return through its LAN", async () => {
  await startWithLan(1);
  world.powerOff(world.node(3));
  await world.run(5_000);
  const forgotten = agent(1).fleet.forget("n3", { requestId: "forget", force: true });
  expect(await world.settle(forgotten, 20_000)).toMatchObject({ ok: true });
  await world.startAgent(world.node(3));
  await world.run(15_000);
  expect([2, 3].map((index) => agent(index).fleet.status().members.alive)).toEqual([2, 1]);
});

test("a node with --outbound-only works although it reaches only one member", async () => {
  create(7, [6, 7]);
  world.node(7).outboundOnly = true;
  for (const { id } of world.nodes.slice(1, 6)) world.net.cut(id, world.node(7).id);
  await world.boot();
  await expectNoEffect(() => world.run(15_000));
  expect(relaysOf(7)).toEqual(["n1"]);
});

test("a node stops using relays when its port is forwarded, and starts again when the port is closed", async () => {
  await start(3, [3]);
  world.setNat(world.node(3), false);
  await expectNoEffect(() => world.run(60_000));
  expect(agent(1).fleet.nodes()[2]?.addresses).toEqual([world.node(3).address]);
  world.setNat(world.node(3), true);
  await world.run(80_000);
  expect(relaysOf(3)).toHaveLength(2);
  await expectRpcsInAllDirections();
});

test("pauses, long partitions and dying members do not make a reachable node outbound-only", async () => {
  await start(3, []);
  const [first, second, third] = [world.node(1), world.node(2), world.node(3)];
  world.stopAgent(third, 70_000);
  await world.run(75_000);
  for (const { id } of [first, second]) world.net.cutOneWay(id, third.id);
  await world.run(70_000);
  world.net.healAll();
  world.powerOff(first);
  await world.run(15_000);
  expect(logged(/outbound-only/)).toEqual([]);
  for (const { traffic } of world.live) traffic.methods.clear();
  await world.run(70_000);
  expect(world.live.filter(({ traffic }) => traffic.methods.has("relay.dial-back"))).toEqual([]);
});

test("relays are spread over the reachable members, and those members are the voters", async () => {
  await start(9, [6, 7, 8, 9]);
  expect(new Set([6, 7, 8, 9].flatMap((index) => relaysOf(index))).size).toBeGreaterThan(2);
  expect(agent(1).cohorts()[0]?.status().voters.toSorted()).toEqual(
    world.nodes
      .slice(0, 5)
      .map(({ id }) => id)
      .toSorted(),
  );
});

test("a record with the most labels spreads by gossip", async () => {
  await start(4, [3, 4]);
  const labels = { a: "x".repeat(180), b: "y".repeat(182) };
  const changed = agent(4).fleet.labelsAndTaints.change("n4", { labels, taints: {} });
  expect(await world.settle(changed, 1_000)).toMatchObject({ ok: true });
  await world.run(400);
  for (const { index } of world.nodes) expect(agent(index).fleet.nodes()[3]?.labels).toEqual(labels);
});

test("a relay creates the invites of an outbound-only node", async () => {
  await start(2, [2]);
  const invite = () => agent(2).fleet.invite({ ttlMs: 60_000, isSingle: true });
  expect(await world.settle(invite(), 5_000)).toMatchObject({ join: [world.node(1).address] });
  expect(await world.settle(agent(2).fleet.invites.list(), 5_000)).toMatchObject({
    invites: [{ nodeName: "n1", once: true }],
  });
  world.killAgent(world.node(1));
  expect(await world.settle(invite().catch(String), 5_000)).toContain("needs a relay");
});

test("an outbound-only node forgets its relay, and all nodes get the new keys", async () => {
  await start(4, [3, 4]);
  const relay = firstRelayOf(4);
  world.powerOff(relay);
  await world.run(5_000);
  const forgotten = agent(4).fleet.forget(relay.name, { requestId: "forget", force: true });
  expect(await world.settle(forgotten, 20_000)).toMatchObject({ ok: true });
  await world.startAgent(relay);
  await world.run(15_000);
  expect([relaysOf(3), relaysOf(4)].flat()).not.toContain(relay.name);
  world.powerOff(relay);
  expect(world.live.map(({ keys }) => keys.changes.length)).toEqual([1, 1, 1]);
  await expectRpcsInAllDirections();
});

test.each(seeds(1, 10))("seed %d: a clone with the same relay as its original stops", async (seed) => {
  await start(3, [2, 3], { seed });
  const clone = world.addCloneOf(world.node(3));
  world.setNat(clone, true);
  await world.startAgent(clone);
  await world.run(30_000);
  expect(world.nodes.filter(({ originalAt }) => originalAt !== undefined).map(({ name }) => name)).toEqual([
    clone.name,
  ]);
  world.powerOff(clone);
  await expectRpcsInAllDirections();
});

test("the last relay stays while two machines need it, and a machine that is left alone needs no relay", async () => {
  await start(3, [2, 3]);
  for (const index of [1, 3, 1]) {
    world.leave(world.node(index));
    await world.run(30_000);
  }
  expect(logged(/stays n1: .*only relay/)).toHaveLength(1);
  expect(world.live.map(({ name }) => name)).toEqual(["n2"]);
  expect(await world.until(() => relaysOf(2) === undefined, 60_000, 1_000)).toBe(true);
});
