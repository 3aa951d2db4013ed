/**
 * Recovery after quorum loss. A deployment continues on the surviving nodes, and merges into one cohort when
 * the others return.
 */
import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { rounds } from "../../test/rounds.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { cut, inFleet, key, recoverAfterMs, spec, type Fleet } from "./recovery-fleet.ts";

const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;

test("when two of three nodes fail together, the survivor runs all replicas, accepts writes, and merges when they return", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(15_000);
    const [a, b, c] = world.nodes;
    const kept = world.running().filter(({ node }) => node === c);
    for (const node of [a, b]) world.powerOff(defined(node, "a machine"));
    expect(await fleet.whole(3, 30_000)).toBeLessThan(recoverAfterMs + 5_000);
    await world.run(5_000);
    // The survivor's own replicas are not restarted.
    expect(kept.length).toBeGreaterThan(0);
    expect(world.running().map(({ promise }) => promise)).toContain(kept[0]?.promise ?? "");
    await fleet.write(4);
    await fleet.whole(4, 10_000);
    for (const node of [a, b]) await world.startAgent(defined(node, "a machine"));
    await fleet.whole(4, 20_000);
    expect((await fleet.settled()).spec.replicas).toBe(4);
    expect((await fleet.history()).filter(({ kind }) => kind === "founded")).toHaveLength(1);
  });
});

test("when one of two nodes fails, the other runs all replicas and has all writes", async () => {
  for (const lost of [0, 1])
    await inFleet(2, async (fleet) => {
      const { world } = fleet;
      await fleet.write("declare");
      await fleet.whole(3, 10_000);
      await world.run(15_000);
      await fleet.write(5);
      const node = defined(world.nodes[lost], "a machine");
      world.powerOff(node);
      expect(await fleet.whole(5, 30_000)).toBeLessThan(recoverAfterMs + 5_000);
      await fleet.write(4);
      await fleet.whole(4, 10_000);
      await world.startAgent(node);
      await fleet.whole(4, 20_000);
      expect((await fleet.settled()).spec.replicas).toBe(4);
    });
});

test("either of two nodes keeps an acknowledged write, however soon the other fails", async () => {
  for (const lost of [0, 1])
    await inFleet(2, async (fleet) => {
      const { world } = fleet;
      await fleet.write("declare");
      const node = defined(world.nodes[lost], "a machine");
      world.powerOff(node);
      await fleet.whole(3, 30_000);
      await world.startAgent(node);
      await world.run(20_000);
      await fleet.write(1);
      world.powerOff(node);
      await world.run(15_000);
      expect((await fleet.view())?.spec.replicas).toBe(1);
    });
});

test("when all voters fail together, the directory nodes recover the declaration", async () => {
  await inFleet(6, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(15_000);
    const voters = (await fleet.votersFirst()).slice(0, 3);
    for (const node of voters) world.powerOff(node);
    expect(await fleet.whole(3, 30_000)).toBeLessThan(recoverAfterMs + 7_000);
    for (const node of voters) await world.startAgent(node);
    await fleet.whole(3, 20_000);
    expect((await fleet.settled()).spec.replicas).toBe(3);
  });
});

test("each of two recoveries takes the change that only the cohort record has", async () => {
  await inFleet(9, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    for (const replicas of [2, 1]) {
      await world.run(30_000);
      const members = world.live.filter(({ agent }) => agent?.cohorts().length === 1);
      const behind = defined(
        members.find(({ agent }) => agent?.cohorts()[0]?.isLeader === false),
        "a follower",
      );
      const lost = members.filter((node) => node !== behind);
      for (const { id } of lost) world.net.cut(id, behind.id);
      await fleet.write(replicas, lost[0]);
      await world.run(200);
      for (const node of lost) world.powerOff(node);
      expect((await fleet.settled()).spec.replicas).toBe(replicas);
    }
  });
});

test("a write on a partitioned node survives the merge, and surplus replicas stop immediately", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(15_000);
    const alone = defined(world.nodes[2], "a machine");
    const before = world.running().map(({ promise }) => promise);
    cut(world, [alone]);
    await world.run(15_000);
    expect(world.running().filter(({ node }) => node === alone)).toHaveLength(3);
    await fleet.write(5, alone);
    await world.run(2_000);
    world.net.healAll();
    const healedAt = world.clock.now();
    await fleet.whole(5, 10_000);
    console.log(`    whole ${Math.round(world.clock.now() - healedAt)} ms after the cut`);
    // Both sides started replacements, and the merge keeps the replicas that ran longest.
    expect(world.running().map(({ promise }) => promise)).toEqual(expect.arrayContaining(before));
    expect((await fleet.settled()).spec.replicas).toBe(5);
  });
});

test("after a partition between two nodes heals, either accepts writes immediately", async () => {
  for (const founder of [0, 1])
    await inFleet(2, async (fleet) => {
      const { world } = fleet;
      await fleet.write("declare", world.nodes[founder]);
      await fleet.whole(3, 10_000);
      await world.run(15_000);
      cut(world, [defined(world.nodes[0], "a machine")]);
      await world.run(15_000);
      world.net.healAll();
      await world.run(1_500);
      for (const [at, node] of world.nodes.entries()) {
        const from = world.clock.now();
        await fleet.write(4 + at, node);
        expect(world.clock.now() - from).toBeLessThan(1_000);
        expect((await fleet.view(node))?.spec.replicas).toBe(4 + at);
      }
      await fleet.whole(5, 10_000);
      await fleet.settled();
    });
});

test("a declaration that most voters lost in a disk rollback is restored", async () => {
  for (const nodes of [2, 3])
    await inFleet(nodes, async (fleet) => {
      const { world } = fleet;
      await fleet.write("declare");
      await fleet.whole(3, 10_000);
      await world.run(15_000);
      const leader = world.live.find(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader));
      const others = world.nodes.filter((node) => node !== leader);
      const victims = nodes === 2 ? [defined(leader, "a leader")] : others;
      const images = victims.map(({ disk }) => disk.image());
      await fleet.write(5);
      await fleet.whole(5, 10_000);
      for (const node of victims) world.powerOff(node);
      for (const [at, node] of victims.entries()) node.disk.restore(defined(images[at], "its disk"));
      for (const node of victims) await world.startAgent(node);
      await fleet.whole(5, 20_000);
      expect((await fleet.settled()).spec.replicas).toBe(5);
      await fleet.write("delete");
      await fleet.whole(0, 20_000);
    });
});

test.each(["lost", "set back to an older disk"])(
  "when the undrained node of two has the only vote and is %s, the other recovers the latest declaration",
  async (what) => {
    await inFleet(2, async (fleet) => {
      const { world } = fleet;
      const last = world.node(1);
      const image = last.disk.image();
      const { availabilities } = defined(last.agent, "an agent").fleet;
      const draining = world.nodes.slice(1).map(async ({ name }) => availabilities.set(name, "draining"));
      await world.settle(Promise.all(draining), 5_000);
      await world.run(2_000);
      await fleet.write("declare", last);
      await fleet.whole(3, 10_000);
      const voters = (): readonly string[] =>
        world.live.flatMap(({ agent }) => agent?.cohorts()[0]?.status().voters ?? []);
      expect(await world.until(() => voters().every((id) => id === last.id), 60_000)).toBe(true);
      await fleet.write(5);
      await fleet.whole(5, 10_000);
      world.powerOff(last);
      const rest = defined(world.live[0]?.agent, "an agent");
      for (const { name } of world.nodes.slice(1))
        await world.settle(rest.fleet.availabilities.set(name, "open"), 5_000);
      if (what !== "lost") {
        last.disk.restore(image);
        await world.startAgent(last);
      }
      await fleet.whole(5, 60_000);
      expect((await fleet.settled()).spec.replicas).toBe(5);
    });
  },
);

test("when both sides of a partition accept writes, the majority's wins and the history records the conflict", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(15_000);
    const alone = defined(world.nodes[2], "a machine");
    cut(world, [alone]);
    await world.run(15_000);
    await fleet.write(5, alone);
    await fleet.write(2, world.nodes[0]);
    world.net.healAll();
    await fleet.whole(2, 20_000);
    expect((await fleet.settled()).spec.replicas).toBe(2);
    const conflicts = (await fleet.history()).filter(({ kind }) => kind === "conflict");
    expect(conflicts.map(({ cause }) => cause)).toEqual([
      expect.stringContaining("muster scale web -n default 5"),
    ]);
    // The conflict is also in the agents' logs, because the history would be lost with the voters.
    expect(fleet.warnings).toContainEqual(
      expect.stringMatching(/conflict.*default\/web.*scale web -n default 5/),
    );
  });
});

test("a deletion on the majority side of a partition takes effect everywhere", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(15_000);
    cut(world, [defined(world.nodes[2], "a machine")]);
    await world.run(15_000);
    await fleet.write("delete", world.nodes[0]);
    await fleet.write(5, world.nodes[2]);
    await world.run(90_000);
    world.net.healAll();
    await fleet.whole(0, 20_000);
    await world.run(30_000);
    const lost = fleet.warnings.filter((line) => line.includes("later changes made here are discarded"));
    expect(lost).toEqual([expect.stringMatching(/^\S+ n3 .*"replicas":5,"images":"web"/)]);
    for (const node of world.live) expect(await fleet.view(node)).toBeUndefined();
  });
});

test("the first node to boot after a power loss starts no recovery, and a replica with data never starts elsewhere", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    const template = singleContainer({ image: "web", mounts });
    await fleet.write("declare", world.nodes[0], { ...spec, replicas: 1, template });
    await fleet.whole(1, 10_000);
    await world.run(15_000);
    const home = defined(world.running()[0], "a replica").node;
    for (const node of world.nodes) world.powerOff(node);
    const first = defined(
      world.nodes.find((node) => node !== home),
      "another machine",
    );
    await world.startAgent(first);
    await world.run(60_000);
    expect(first.agent?.cohorts().map(({ record }) => record.epoch)).toEqual([1]);
    for (const node of world.nodes) if (node !== first) await world.startAgent(node);
    await fleet.whole(1, 20_000);
    const others = world.nodes.filter((node) => node !== home);
    for (const node of [home, others[0]]) world.powerOff(defined(node, "a machine"));
    await world.run(30_000);
    expect(world.running()).toEqual([]);
    expect((await fleet.view())?.unplaced.join()).toContain(`which has the data`);
    await world.startAgent(home);
    await fleet.whole(1, 20_000);
    expect(world.running()[0]?.node).toBe(home);
  });
});

test("conflicting writes across a partition are in the history, even if the cohort won an earlier merge", async () => {
  await inFleet(5, async (fleet) => {
    const { world } = fleet;
    const [first, , third, fourth, fifth] = world.nodes.map((node) => defined(node, "a machine"));
    const there = [defined(fourth, "a machine"), defined(fifth, "a machine")];
    cut(world, there);
    await world.run(5_000);
    await fleet.write("declare", there[0], { ...spec, replicas: 1 });
    await fleet.write("declare", first);
    await world.run(15_000);
    // Isolate the third node, so that it recovers the deployment and later yields.
    for (const node of world.nodes)
      if (node !== third) world.net.cut(node.id, defined(third, "a machine").id);
    await world.run(15_000);
    world.net.healAll();
    cut(world, there);
    await world.run(15_000);
    expect((await fleet.view(first))?.epoch).toBe(3);
    world.net.healAll();
    await fleet.whole(3, 30_000);
    expect((await fleet.settled()).spec.replicas).toBe(3);
    const conflicts = (await fleet.history()).filter(({ kind }) => kind === "conflict");
    expect(conflicts.map(({ cause }) => cause)).toEqual([
      expect.stringContaining("muster scale web -n default 1"),
    ]);
  });
});

test("after two nested partitions heal, no replica of the minority's cohorts keeps running", async () => {
  await inFleet(5, async (fleet) => {
    const { world } = fleet;
    const there = [world.node(4), world.node(5)];
    cut(world, there);
    await world.run(5_000);
    await fleet.write("declare");
    await fleet.write("declare", world.node(4));
    await world.run(2_000);
    cut(world, [world.node(5)]);
    await world.run(10_000);
    world.net.healAll();
    await fleet.whole(3, 5_000);
    await world.run(2_000);
    // The minority's nodes accept replicas of the winning lineage, although its epoch is lower.
    await fleet.write(10);
    await fleet.whole(10, 5_000);
    expect(new Set(world.running().map(({ node }) => node)).size).toBe(5);
  });
});

test("a partitioned node reports no-quorum for an unknown deployment, and the majority reports not-found", async () => {
  await inFleet(5, async ({ world }) => {
    const codeAt = async (node: number): Promise<string | undefined> => {
      const { deployments } = defined(world.node(node).agent, "an agent");
      const response = await world.settle(deployments.delete(key, { requestId: "r" }), 5_000);
      return response?.ok === false ? response.error.code : undefined;
    };
    cut(world, [world.node(3)]);
    // Check both before and after the other nodes are declared dead.
    for (const ms of [0, 10_000]) {
      await world.run(ms);
      expect([await codeAt(3), await codeAt(1)]).toEqual(["no-quorum", "not-found"]);
    }
  });
});

test("recovery is abandoned when a voter returns while the survivors are being queried", async () => {
  await inFleet(5, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(15_000);
    const [heir, back, lost, slow] = await fleet.votersFirst();
    assert(heir !== undefined && back !== undefined && lost !== undefined && slow !== undefined, "machines");
    for (const node of [back, lost]) world.powerOff(node);
    const dead = () => heir.agent?.fleet.nodes().filter(({ status }) => status === "dead");
    assert(await world.until(() => dead()?.length === 2, 10_000), "both are dead");
    // When the voter starts, the recovering node has already sent its queries and is still waiting for the
    // paused node.
    await world.run(recoverAfterMs - 100);
    world.stopAgent(slow, 1_000);
    await world.run(700);
    await world.startAgent(back);
    expect((await fleet.settled()).epoch).toBe(1);
  });
});

/** Each starts a change of voters, and returns the machines that are to fail during it. */
const voterChanges: Record<
  string,
  [machines: number, start: (fleet: Fleet, leader: SimulatedNode) => Promise<SimulatedNode[]>]
> = {
  "a dead voter is replaced, and a follower fails": [
    4,
    async (fleet, leader) => [await killVoter(fleet, leader)],
  ],
  "a dead voter is replaced, and the leader fails": [
    4,
    (fleet, leader) => killVoter(fleet, leader).then(() => [leader]),
  ],
  "one voter becomes three, and the new ones fail": [
    2,
    async ({ world }, leader) => grow(world).filter((node) => node !== leader),
  ],
  "one voter becomes three, and the leader fails": [
    2,
    async ({ world }, leader) => grow(world).filter((node) => node === leader),
  ],
};

function leaderOf(world: World) {
  const leader = defined(
    world.live.find(({ agent }) => agent?.cohorts()[0]?.isLeader),
    "a leader",
  );
  return { leader, member: defined(leader.agent?.cohorts()[0], "the leader's member") };
}

/** Switches off one of the two followers, and returns the other. */
async function killVoter(fleet: Fleet, leader: SimulatedNode): Promise<SimulatedNode> {
  const [first, second] = (await fleet.votersFirst()).filter((node) => node !== leader);
  fleet.world.powerOff(defined(first, "a follower"));
  return defined(second, "another follower");
}

function grow(world: World): readonly SimulatedNode[] {
  void world.startAgent(world.addNode());
  return world.nodes;
}

for (const [name, [machines, startChange]] of Object.entries(voterChanges))
  test(`quorum loss in a joint configuration is recovered: ${name}`, async () => {
    // The joint configuration lasts for less than 2 ms.
    for (let round = 0; round < rounds(1, 12); round++)
      await inFleet(machines, async (fleet) => {
        const { world } = fleet;
        await fleet.write("declare");
        await fleet.whole(3, 10_000);
        await world.run(3_000);
        const { leader, member } = leaderOf(world);
        const failing = await startChange(fleet, leader);
        assert(
          await world.until(() => member.status().votersOutgoing.length > 0, 20_000, 0.5),
          "a joint configuration",
        );
        await world.run(round * 0.2);
        for (const node of failing) world.powerOff(node);
        await world.run(recoverAfterMs + 5_000);
        await fleet.write(4);
        await fleet.whole(4, 20_000);
        for (const node of world.nodes) if (!world.live.includes(node)) await world.startAgent(node);
        expect((await fleet.settled()).spec.replicas).toBe(4);
      });
  });

test("quorum loss is recovered when slow disks apply the joint configuration long after the failures", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare", undefined, { ...spec, replicas: 5 });
    await fleet.whole(5, 10_000);
    await world.run(3_000);
    const { leader, member } = leaderOf(world);
    const followers = world.nodes.filter((node) => node !== leader);
    const added = [world.addNode(), world.addNode()];
    for (const node of added) void world.startAgent(node);
    assert(await world.until(() => member.status().voters.length === 5, 20_000, 0.05), "five voters");
    // The followers have the entry, and do not learn that it is committed.
    cut(world, [leader]);
    for (const node of [leader, ...added]) world.powerOff(node);
    const { syncMs } = leader;
    for (const node of followers) node.syncMs = [2_500, 2_500];
    await world.run(3_000);
    expect(followers.map(({ agent }) => agent?.cohorts()[0]?.status().voters.length)).toEqual([3, 3]);
    for (const node of followers) node.syncMs = syncMs;
    await fleet.whole(5, 30_000);
    expect((await fleet.settled()).epoch).toBe(2);
  });
});
