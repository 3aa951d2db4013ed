/**
 * Disk rollback. A node restored to an older disk has lost entries that it acknowledged, and must not count
 * toward a quorum until it has caught up.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { storm } from "../workloads/storm.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const isLeader = ({ agent }: SimulatedNode): boolean =>
  agent?.cohorts().some((member) => member.isLeader) ?? false;

test.each(seeds(1, 6))(
  "seed %d: a voter that lost entries catches up, and the cohort then survives the loss of another node",
  async (seed) => {
    const output: string[] = [];
    const log = seed % 2 === 0 ? logDefaults : { entriesPerSnapshot: 4, tailEntries: 1 };
    const world = new World({
      seed,
      nodes: 3,
      link: lanLink,
      runtimeFailures: 0,
      log,
      trace: (line) => output.push(line),
    });
    try {
      await world.boot();
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
      await world.run(3_000);
      const leader = defined(world.live.find(isLeader), "a leader");
      const [forgetful, other] = world.live.filter((node) => node !== leader);
      const victim = defined(forgetful, "a voter");
      const image = victim.disk.image();
      const scale = async (replicas: number, id: string) => {
        const asked = defined(leader.agent, "its agent").deployments.scale(key, replicas, { requestId: id });
        return world.settle(asked, 10_000);
      };
      for (const round of [1, 2, 3]) {
        expect(await scale(3 + round, `s${round}`)).toMatchObject({ ok: true });
        await world.run(1_000);
      }
      world.powerOff(victim);
      victim.disk.restore(image);
      await world.startAgent(victim);
      await world.run(15_000);
      const cohort = async () =>
        world.settle(defined(leader.agent, "its agent").deployments.cohort(key), 5_000);
      expect(await cohort()).toMatchObject({ ok: true, value: { tolerates: 1 } });
      expect(output.filter((line) => line.includes(`${victim.name} warn`)).join("\n")).toContain(
        "has lost log entries that it had acknowledged",
      );
      world.powerOff(defined(other, "another voter"));
      await world.run(3_000);
      expect(await scale(2, "last")).toMatchObject({ ok: true });
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

test.each(seeds(1, 4))(
  "seed %d: after the only voter loses entries, both nodes continue in a new epoch",
  async (seed) => {
    const output: string[] = [];
    const log = seed % 2 === 0 ? logDefaults : { entriesPerSnapshot: 4, tailEntries: 1 };
    const trace = (line: string): number => output.push(line);
    const world = new World({ seed, nodes: 2, link: lanLink, runtimeFailures: 0, log, trace });
    try {
      await world.boot();
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const spec = { ...key, replicas: 2, template: templateOf("web", 0) };
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      await world.run(5_000);
      const leader = defined(world.live.find(isLeader), "a leader");
      const scale = async (replicas: number, requestId: string) => {
        const asked = defined(leader.agent, "its agent").deployments.scale(key, replicas, { requestId });
        expect(await world.settle(asked, 5_000)).toMatchObject({ ok: true });
        await world.run(2_000);
      };
      const image = leader.disk.image();
      for (const replicas of [3, 4, 5]) await scale(replicas, `before ${replicas}`);
      world.powerOff(leader);
      leader.disk.restore(image);
      await world.run(3_000);
      await world.startAgent(leader);
      await world.run(5_000);
      for (const replicas of [1, 2, 3, 6]) await scale(replicas, `after ${replicas}`);
      const states = world.live.map(({ agent }) => agent?.cohorts()[0]?.state);
      expect(states.map((state) => state?.spec.replicas)).toEqual([6, 6]);
      // Log indexes were reused, so subscribers need a new epoch to tell the new entries from the lost ones.
      for (const state of states) expect(state?.epoch).toBeGreaterThan(1);
      expect(states[0]?.history).toEqual(defined(states[1], "the learner's state").history);
      expect(output.some((line) => line.includes("has lost log entries that it had"))).toBe(true);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

test.each([2, 3, 5])(
  "%d nodes: a deployment survives when most voters are rolled back to before its creation",
  async (nodes) => {
    const options = { runtimeFailures: 0, log: logDefaults, recoverAfterMs: 5_000 };
    const world = new World({ seed: nodes, nodes, link: lanLink, ...options });
    try {
      await world.boot();
      await world.run(2_000);
      const images = new Map(world.nodes.map((node) => [node.id, node.disk.image()]));
      const agent = defined(world.node(1).agent, "an agent");
      const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
      const founding = agent.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      await world.run(10_000);
      const voters = world.live.find(isLeader)?.agent?.cohorts()[0]?.status().voters ?? [];
      const set = world.nodes.filter(({ id }) => voters.includes(id)).slice(0, Math.ceil(voters.length / 2));
      for (const node of set) {
        world.powerOff(node);
        node.disk.restore(defined(images.get(node.id), "an image"));
      }
      await world.run(1_000);
      for (const node of set) await world.startAgent(node);
      const isComplete = (): boolean => new Set(world.running().map(({ replica }) => replica)).size === 3;
      await world.run(15_000);
      expect(await world.until(isComplete, 30_000)).toBe(true);
      const other = defined(set[0]?.agent, "an agent");
      const scaled = await world.settle(other.deployments.scale(key, 4, { requestId: "r2" }), 10_000);
      expect(scaled).toMatchObject({ ok: true });
      expect(await world.until(() => world.running().length === 4, 10_000)).toBe(true);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

test.each(seeds(3, 8))(
  "seed %d: no write is lost when disks are rolled back while users write",
  async (seed) => {
    const features = new Set(["disk rollback", "container crash"] as const);
    const { problems, occurred } = await storm({ seed, profile: { features, nodes: 4 } });
    expect(problems).toEqual([]);
    expect(occurred).toContain("disk rollback");
  },
);

test.each(seeds(2, 12))(
  "seed %d: two machines keep their store and their exclusive replicas when one is restored",
  async (seed) => {
    const features = new Set(["restored machine", "store clients", "exclusive deployment"] as const);
    // A few storms end before their restore, so those seeds get further storms.
    let isRestored = false;
    for (let attempt = 0; attempt < 5 && !isRestored; attempt++) {
      const { problems, occurred } = await storm({
        seed: seed + 100 * attempt,
        profile: { features, nodes: 2 },
      });
      expect(problems).toEqual([]);
      isRestored = occurred.includes("restored machine");
    }
    expect(isRestored).toBe(true);
  },
);

test("replicas restart when their node returns with an older disk before its absence was detected", async () => {
  const world = new World({ seed: 1, nodes: 8, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await world.run(5_000);
    const images = new Map(world.nodes.map((node) => [node, node.disk.image()]));
    const { deployments } = defined(world.node(1).agent, "the bootstrap node's agent");
    const spec = { ...key, replicas: 8, template: templateOf("web", 0), place: { perNode: 1 } };
    await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    const isComplete = (): boolean => world.running().length === 8;
    expect(await world.until(isComplete, 10_000)).toBe(true);
    await world.run(5_000);
    // Pick a node outside the cohort, because the leader would detect a member's data loss immediately.
    const holder = defined(
      world.live.find(({ agent }) => agent?.cohorts().length === 0),
      "a node outside the cohort",
    );
    world.powerOff(holder);
    holder.disk.restore(defined(images.get(holder), "its disk"));
    await world.startAgent(holder);
    expect(isComplete()).toBe(false);
    expect(await world.until(isComplete, 15_000)).toBe(true);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
