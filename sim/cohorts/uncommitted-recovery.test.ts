/** An isolated leader recovers its cohort with a change that the majority has never seen. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { cut, inFleet, key } from "./recovery-fleet.ts";

const uncommitted = 4;

// The lists are the replica counts that each side accepts after the recovery. A majority that has restarted
// yields to the recovered cohort, which adopts its change over one that was never committed.
test.each([
  { minority: [], majority: [], restarts: false, wins: uncommitted, conflicts: [] },
  { minority: [5], majority: [], restarts: false, wins: 5, conflicts: [] },
  { minority: [5], majority: [], restarts: true, wins: 5, conflicts: [] },
  { minority: [], majority: [2], restarts: false, wins: 2, conflicts: [uncommitted] },
  { minority: [5], majority: [2], restarts: false, wins: 2, conflicts: [5] },
  { minority: [], majority: [1, 2], restarts: false, wins: 2, conflicts: [uncommitted] },
  { minority: [], majority: [2], restarts: true, wins: 2, conflicts: [uncommitted] },
  { minority: [5], majority: [2], restarts: true, wins: 5, conflicts: [2] },
  // In a larger fleet, the old leader is no member of the recovered cohort.
  { nodes: 7, minority: [], majority: [2], restarts: true, wins: 2, conflicts: [uncommitted] },
  // The winner depends on the timing of the merge.
  { nodes: 7, minority: [5], majority: [2], restarts: true, wins: 5, conflicts: [2], maySwap: true },
  { nodes: 7, minority: [5], majority: [], restarts: true, wins: 5, conflicts: [] },
])(
  "each side's change wins or is a conflict: %j",
  async ({ nodes = 3, minority, majority, restarts, wins, conflicts, maySwap = false }) => {
    await inFleet(nodes, async (fleet) => {
      const { world } = fleet;
      await fleet.write("declare");
      await fleet.whole(3, 10_000);
      await world.run(5_000);
      const leader = defined(
        world.nodes.find(({ agent }) => agent?.cohorts()[0]?.isLeader === true),
        "a leader",
      );
      const { voters } = defined(leader.agent?.cohorts()[0]?.state, "the cohort's state");
      const others = world.nodes.filter((node) => node !== leader && voters.includes(node.id));
      cut(world, others);
      void leader.agent?.deployments.scale(key, uncommitted, { requestId: "uncommitted" });
      await world.run(15_000);
      expect((await fleet.view(leader))?.spec.replicas).toBe(uncommitted);

      for (const replicas of minority) await fleet.write(replicas, leader);
      for (const replicas of majority) await fleet.write(replicas, others[0]);
      if (restarts) for (const node of others) world.powerOff(node);
      world.net.healAll();
      if (restarts) for (const node of others) await world.startAgent(node);

      const winner = (await fleet.settled()).spec.replicas;
      const [won, ...lost] = maySwap && winner !== wins ? [...conflicts, wins] : [wins, ...conflicts];
      expect(winner).toBe(defined(won, "a winner"));
      const events = (await fleet.history()).filter(({ kind }) => kind === "conflict");
      expect(events.map(({ cause }) => cause)).toEqual(
        lost.map((replicas) => expect.stringContaining(`muster scale web -n default ${replicas}`)),
      );
    });
  },
);

test("a recovery that takes its spec from the cohort record does not hide the old voters' next change", async () => {
  await inFleet(7, async (fleet) => {
    const { world } = fleet;
    await fleet.write("declare");
    await fleet.whole(3, 10_000);
    await world.run(5_000);
    const leader = defined(
      world.nodes.find(({ agent }) => agent?.cohorts()[0]?.isLeader === true),
      "a leader",
    );
    const { voters } = defined(leader.agent?.cohorts()[0]?.state, "the cohort's state");
    const follower = defined(
      world.nodes.find((node) => node !== leader && voters.includes(node.id)),
      "a follower",
    );
    const quorum = [leader, follower];
    // Only the directory learns of the first change.
    for (const node of world.nodes.filter((one) => !quorum.includes(one) && one.agent?.cohorts().length))
      for (const voter of quorum) world.net.cut(node.id, voter.id);
    await fleet.write(2, leader);
    await world.run(500);
    cut(world, quorum);
    await world.run(20_000);
    await fleet.write(1, leader);
    for (const node of quorum) world.powerOff(node);
    world.net.healAll();
    for (const node of quorum) await world.startAgent(node);

    const { replicas } = (await fleet.settled()).spec;
    const conflicts = (await fleet.history()).filter(({ kind }) => kind === "conflict");
    expect(replicas === 1 || conflicts.some(({ cause }) => cause?.includes("scale web -n default 1"))).toBe(
      true,
    );
  });
});
