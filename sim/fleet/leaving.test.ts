/** No deployment is lost when a node leaves gracefully. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { ProblemError } from "../../src/model/problems/problem.ts";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

test.each([
  { nodes: 2, seed: 1 },
  { nodes: 2, seed: 2 },
  { nodes: 2, seed: 3 },
  { nodes: 4, seed: 4 },
])(
  "seed $seed, $nodes nodes: when the leader's node leaves, another node takes over with its log",
  async (fleet) => {
    const world = new World({ ...fleet, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 2, template: templateOf("web", 0) };
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 2, 10_000)).toBe(true);
      const isLeader = (node: World["nodes"][number]): boolean =>
        node.agent?.cohorts().some((member) => member.isLeader) ?? false;
      expect(await world.until(() => world.live.some(isLeader), 5_000)).toBe(true);
      const leader = defined(world.live.find(isLeader), "a leader");
      const begunAt = world.clock.now();
      world.leave(leader);
      expect(await world.until(() => leader.isGone, 20_000)).toBe(true);
      expect(world.clock.now() - begunAt).toBeLessThan(8_000);
      const witness = defined(world.live[0]?.agent, "a remaining agent");
      const scaled = await world.settle(witness.deployments.scale(key, 3, { requestId: "r2" }), 5_000);
      expect(scaled).toMatchObject({ ok: true });
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
    } finally {
      await world.close();
    }
  },
);

test.each([1, 2, 3, 4, 5, 6])(
  "seed %d: after two of three nodes leave in turn, the third still accepts writes",
  async (seed) => {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
      const [first, second] = seed % 2 === 0 ? [1, 2] : [3, 1];
      for (const index of [first, second]) {
        const node = world.node(index);
        world.leave(node);
        expect(await world.until(() => node.isGone, 20_000)).toBe(true);
        // The second node leaves immediately in some runs, and after the fleet has settled in the others.
        await world.run(seed % 3 === 0 ? 100 : 6_000);
      }
      const witness = defined(world.live[0]?.agent, "a remaining agent");
      const scaled = await world.settle(witness.deployments.scale(key, 1, { requestId: "r2" }), 10_000);
      expect(scaled).toMatchObject({ ok: true });
      expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
    } finally {
      await world.close();
    }
  },
);

test.each(seeds(3, 10))(
  "seed %d: when the leader's node of three leaves, no write waits for an election",
  async (seed) => {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
      const isLeader = (node: World["nodes"][number]): boolean =>
        node.agent?.cohorts().some((member) => member.isLeader) ?? false;
      // The other members become voters a moment later.
      await world.run(3_000);
      const leader = defined(world.live.find(isLeader), "a leader");
      world.leave(leader);
      expect(await world.until(() => leader.isGone, 20_000)).toBe(true);
      const leftAt = world.clock.now();
      const witness = defined(world.live[0]?.agent, "a remaining agent");
      for (const round of [1, 2, 3, 4, 5, 6, 7, 8]) {
        const scaled = witness.deployments.scale(key, 2 + (round % 2), { requestId: `s${round}` });
        expect(await world.settle(scaled, 500)).toMatchObject({ ok: true });
        await world.run(200);
      }
      expect(await world.until(() => world.running().length === 2, 2_000)).toBe(true);
      expect(world.clock.now() - leftAt).toBeLessThan(4_000);
    } finally {
      await world.close();
    }
  },
);

test.each([1, 2, 3, 4, 5, 6])(
  "seed %d: after one of three nodes is destroyed and another leaves, the third still accepts writes",
  async (seed) => {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
      await world.run(3_000);
      const [lost, leaving] = [world.node(1 + (seed % 3)), world.node(1 + ((seed + 1 + (seed % 2)) % 3))];
      world.destroy(lost);
      await world.run(5_000);
      world.leave(leaving);
      expect(await world.until(() => leaving.isGone, 20_000)).toBe(true);
      const witness = defined(world.live[0]?.agent, "a remaining agent");
      const scaled = await world.settle(witness.deployments.scale(key, 1, { requestId: "r2" }), 10_000);
      expect(scaled).toMatchObject({ ok: true });
      expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
    } finally {
      await world.close();
    }
  },
);

test.each(seeds(1, 3))(
  "seed %d: a node refuses to leave, with a reason, if no other node can take over its vote",
  async (seed) => {
    const world = new World({ seed, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
      await world.run(3_000);
      const isVoter = ({ agent, id }: World["nodes"][number]): boolean =>
        agent?.cohorts().some((member) => member.status().voters.includes(id)) ?? false;
      const [other, ...lost] = world.live.filter(isVoter);
      for (const node of lost) world.destroy(node);
      await world.run(5_000);
      const { fleet } = defined(other?.agent, "the agent that is to leave");
      const refused = fleet.down({ keep: false, force: false }).then(
        () => "left",
        (error: unknown) => (error instanceof ProblemError ? error.problem.message : String(error)),
      );
      expect(await world.settle(refused, 20_000)).toContain(
        "has not left: too few other voters are up, so default/web would lose quorum",
      );
      const forced = fleet.down({ keep: false, force: true }).then(() => "left");
      expect(await world.settle(forced, 20_000)).toBe("left");
    } finally {
      await world.close();
    }
  },
);

test("the last node of a fleet leaves immediately", async () => {
  const world = new World({ seed: 1, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const node = world.node(1);
    const agent = defined(node.agent, "its agent");
    const spec = { ...key, replicas: 1, template: templateOf("web", 0) };
    const founding = agent.deployments.declare(spec, { requestId: "r1", createOnly: true });
    expect((await world.settle(founding, 5_000))?.ok).toBe(true);
    world.leave(node);
    expect(await world.until(() => node.isGone, 3_000)).toBe(true);
  } finally {
    await world.close();
  }
});

test("a leaving node stays a member until its last container exits, so that its published ports keep forwarding", async () => {
  const programOf = () => ({ ...waitingProgram, ignoresSignals: true });
  const world = new World({
    seed: 1,
    nodes: 3,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    programOf,
  });
  try {
    await world.boot();
    const agent = defined(world.node(1).agent, "an agent");
    const template = { ...templateOf("web", 0), stopTimeoutMs: 8_000 };
    const spec = { ...key, replicas: 1, template, place: { on: ["node=n3"] } };
    await world.settle(agent.deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    const isRunning = (): boolean => world.running().length === 1;
    expect(await world.until(isRunning, 10_000)).toBe(true);
    const third = world.node(3);
    world.leave(third);
    const isKnown = (): boolean => agent.livePeers().some(({ id }) => id === third.id);
    let isForgotten = false;
    const hasEnded = (): boolean => {
      isForgotten ||= isRunning() && !isKnown();
      return !isRunning();
    };
    expect(await world.until(hasEnded, 60_000)).toBe(true);
    expect(isForgotten).toBe(false);
    expect(await world.until(() => third.isGone && !isKnown(), 10_000)).toBe(true);
  } finally {
    await world.close();
  }
});
