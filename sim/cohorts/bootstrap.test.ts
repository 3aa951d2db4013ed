/** Bootstrapping a cohort, in the moments right after a deployment is accepted. */
import { expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { rounds } from "../../test/rounds.ts";
import { WatchClient } from "../checkers/watch.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const spec = { ...key, replicas: 3, template: templateOf("web", 0) };

async function withFleet(seed: number, play: (world: World) => Promise<void>, nodes = 3): Promise<void> {
  const world = new World({ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await play(world);
  } finally {
    await world.close();
  }
}

async function declared(world: World): Promise<void> {
  const founder = defined(world.node(1).agent, "the bootstrap node's agent");
  const response = await world.settle(
    founder.deployments.declare(spec, { requestId: "r1", createOnly: true }),
    5_000,
  );
  expect(response?.ok).toBe(true);
}

test("if the bootstrap node loses power right after it responds, the other nodes have the deployment and run all replicas", async () => {
  for (let seed = 1; seed <= rounds(4, 12); seed++)
    await withFleet(seed, async (world) => {
      await declared(world);
      await world.run(createRng(seed).int(260));
      world.powerOff(world.node(1));
      const isComplete = (): boolean => world.running().length === 3 && world.live.length === 2;
      expect(await world.until(isComplete, 10_000)).toBe(true);
      const witness = defined(world.node(2).agent, "a witness");
      expect(await world.settle(witness.deployments.scale(key, 1, { requestId: "r2" }), 5_000)).toMatchObject(
        {
          ok: true,
        },
      );
      expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
    });
});

test("a query right after the response finds the deployment and its leader, on any node", async () => {
  await withFleet(1, async (world) => {
    await declared(world);
    for (const { agent } of world.live) {
      const asked = defined(agent, "an agent");
      const [view, list] = defined(
        await world.settle(
          Promise.all([asked.deployments.inspect(key), asked.deployments.list(undefined)]),
          1_000,
        ),
        "an answer",
      );
      expect(view).toMatchObject({ ok: true, value: { desired: 3, freshness: { source: "steward" } } });
      expect(list.map(({ name }) => name)).toEqual(["web"]);
    }
    expect(
      await world.settle(
        defined(world.node(3).agent, "an agent").deployments.scale(key, 2, { requestId: "r2" }),
        1_000,
      ),
    ).toMatchObject({ ok: true });
  });
});

test("the first replicas start without waiting for the cohort to be created", async () => {
  await withFleet(1, async (world) => {
    await declared(world);
    const cohorts = (): number => world.live.flatMap(({ agent }) => agent?.cohorts() ?? []).length;
    const containers = (): number => world.nodes.flatMap(({ machine }) => machine.all()).length;
    const firstAt = { cohort: Infinity, container: Infinity };
    for (let ms = 0; firstAt.cohort === Infinity && ms < 1_000; ms++) {
      if (cohorts() > 0) firstAt.cohort = ms;
      if (containers() > 0) firstAt.container = Math.min(firstAt.container, ms);
      await world.run(1);
    }
    expect(firstAt.cohort).toBeLessThan(1_000);
    expect(firstAt.container).toBeLessThan(firstAt.cohort);
  });
});

const isNewlyCreated = ({ disk }: SimulatedNode): boolean => (disk.records.get("snapshots")?.size ?? 0) > 0;

/**
 * Starts a creation, and returns once another node has it on disk, usually before the bootstrap node knows
 * that.
 */
async function beginBootstrap(world: World, founder: SimulatedNode): Promise<void> {
  const declared = founder.agent?.deployments.declare(spec, { requestId: "r1", createOnly: true });
  declared?.catch(() => undefined);
  const others = world.nodes.filter((node) => node !== founder);
  expect(await world.until(() => others.some(isNewlyCreated), 1_000, 0.05)).toBe(true);
}

async function accept(world: World, requestId: string): Promise<void> {
  const agent = defined(world.live[0]?.agent, "one that is left");
  const one = { ...spec, replicas: 1 };
  const response = await world.settle(agent.deployments.declare(one, { requestId, createOnly: true }), 8_000);
  expect(response).toMatchObject({ ok: true });
}

function expectOnly(world: World, requestId: string): void {
  const cohorts = world.live.flatMap(({ agent }) => agent?.cohorts() ?? []);
  // The report of the other creation is no user's request.
  const requests = cohorts.map(({ state }) =>
    [...(state?.requests.keys() ?? [])].filter((id) => !id.startsWith("discarded/")),
  );
  expect(requests).toContainEqual([requestId]);
  expect(new Set(cohorts.map(({ id }) => id)).size).toBe(1);
  expect(world.running()).toHaveLength(1);
}

test("a voter ignores the rollback of a creation that it knows to be published", async () => {
  const play = async (world: World): Promise<void> => {
    await declared(world);
    const { peers } = defined(world.node(1).agent, "the bootstrap node's agent");
    const voter = defined(world.nodes.slice(1).find(isNewlyCreated), "another voter");
    const [group = ""] = voter.disk.records.get("snapshots")?.keys() ?? [];
    expect(await world.settle(peers.call(voter.id, methods.abandon, { group }, 1_000), 1_000)).toEqual({});
    expect(await world.until(() => !isNewlyCreated(voter), 100, 1)).toBe(false);
  };
  // One node of four is not a voter, so the bootstrap node publishes the record before it responds.
  await withFleet(1, play, 4);
});

test("a watch client does not keep a deployment whose creation has failed", async () => {
  const play = async (world: World): Promise<void> => {
    await beginBootstrap(world, world.node(1));
    const voter = defined(world.nodes.slice(1).find(isNewlyCreated), "another voter");
    const others = world.nodes.filter((node) => node !== voter);
    for (const node of others) world.powerOff(node);
    expect(others.filter(isNewlyCreated)).toHaveLength(0);
    const client = new WatchClient(world).moveTo(voter);
    await world.run(4_500);
    for (const node of others) await world.startAgent(node);
    await world.run(60_000);
    expect(world.live.flatMap(({ agent }) => agent?.cohorts() ?? [])).toEqual([]);
    expect([[...client.states.keys()], client.unsure]).toEqual([[], []]);
  };
  await withFleet(1, play);
});

test("an unacknowledged creation yields to a deployment that was accepted later", async () => {
  const play = async (world: World): Promise<void> => {
    const founder = world.node(1);
    await beginBootstrap(world, founder);
    world.powerOff(founder);
    await world.run(5);
    const voters = world.nodes.filter(isNewlyCreated);
    expect(voters.length).toBeGreaterThanOrEqual(2);
    for (const node of voters) if (node.isPowered) world.powerOff(node);
    // By then the other nodes have detected the failures.
    await world.run(4_000);
    await accept(world, "r2");
    await world.run(2_000);
    for (const node of world.nodes) if (node.agent === undefined) await world.startAgent(node);
    await world.run(40_000);
    expectOnly(world, "r2");
  };
  for (let seed = 1; seed <= rounds(3, 12); seed++) await withFleet(seed, play, 5);
});

test("the only voter of an unacknowledged creation looks for its fleet before it resumes the cohort", async () => {
  const play = async (world: World): Promise<void> => {
    const [voter, founder] = world.nodes.toSorted((a, b) => (a.id < b.id ? -1 : 1));
    await beginBootstrap(world, defined(founder, "the bootstrap node"));
    world.powerOff(defined(voter, "the only voter"));
    await world.run(12_000);
    await accept(world, "r2");
    await world.run(2_000);
    await world.startAgent(defined(voter, "the only voter"));
    await world.run(25_000);
    expectOnly(world, "r2");
  };
  for (let seed = 1; seed <= rounds(2, 4); seed++) await withFleet(seed, play, 2);
});

test("a leader that is waiting for the directory is not mistaken for one whose cohort record was lost", async () => {
  const play = async (world: World, seed: number): Promise<void> => {
    const founder = world.node(1);
    await beginBootstrap(world, founder);
    world.powerOff(founder);
    await world.run(5);
    const voters = world.nodes.filter((node) => node !== founder && isNewlyCreated(node));
    for (const node of voters) world.powerOff(node);
    await world.run(4_000);
    await accept(world, "r2");
    await world.run(2_000);
    const [first, ...others] = voters;
    await world.startAgent(defined(first, "a voter"));
    // The scan for leftover cohorts runs every ten seconds. Make one scan coincide with the election.
    await world.run(8_000 + (seed % 6) * 150);
    for (const node of others) await world.startAgent(node);
    await world.run(700);
    const isLeading = ({ agent }: SimulatedNode): boolean =>
      agent?.cohorts().some(({ isLeader, state }) => isLeader && state?.requests.has("r2")) ?? false;
    // An unresponsive directory node delays the directory's response.
    const silent = world.live.find((node) => !voters.includes(node) && !isLeading(node));
    if (silent !== undefined) world.powerOff(silent);
    await world.run(25_000);
    expectOnly(world, "r2");
  };
  for (let seed = 1; seed <= rounds(6, 24); seed++)
    await withFleet(seed, async (world) => play(world, seed), 5);
});

test("a node that is leaving its fleet gets no vote in a new cohort", async () => {
  await withFleet(1, async (world) => {
    await declared(world);
    expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
    const leaving = world.node(3);
    world.leave(leaving);
    await world.run(100);
    const bootstrapNode = defined(world.node(1).agent, "the bootstrap node's agent");
    const declaring = bootstrapNode.deployments.declare(
      { ...spec, name: "late" },
      { requestId: "r2", createOnly: true },
    );
    expect((await world.settle(declaring, 5_000))?.ok).toBe(true);
    const late = () =>
      world.live.flatMap(({ agent }) => agent?.cohorts() ?? []).find(({ record }) => record.name === "late");
    expect(await world.until(() => late() !== undefined, 1_000)).toBe(true);
    // The cohort has one voter, as in a fleet of two.
    expect(late()?.record.voters).toHaveLength(1);
  });
});
