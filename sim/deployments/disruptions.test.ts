/** Every voluntary stop respects the disruption budget. */
import { afterEach, describe, expect, test } from "bun:test";
import { heldOn } from "../../src/client/waiting/drained.ts";
import { isLong, seeds } from "../../test/rounds.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, closeWorld, codeOf, log, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";
import { Members } from "./members-harness.ts";

if (!isLong) console.log("skipped: most of these cases run only with LONG=1");
afterEach(closeWorld);

const stable = { ordinals: "stable" };
const budget = { ...stable, disruption: { maxUnavailable: "1" } };
const mounts = [{ volume: "data", target: "/data", perReplica: "true" }];

function untilMoved(fleet: Members, count: number, ...from: readonly SimulatedNode[]): Promise<void> {
  return fleet.until(() => fleet.ready.filter(({ node }) => !from.includes(node)).length === count);
}

describe.each(seeds(1, 3))("seed %d", (seed) => {
  const cases = [
    ["maxUnavailable: 1", budget, 5],
    ["minAvailable: 60%", { ...stable, disruption: { minAvailable: "60%" } }, 4],
    ["no budget", stable, 5],
    ["replicated volumes", { ...budget, mounts, copies: "2", storage: "64Mi" }, 5],
  ] as const;
  test.each(cases.slice(0, isLong ? undefined : 1))(
    "two drains at once keep enough replicas ready with %s",
    async (_name, fields, fewest) => {
      const fleet = await Members.boot(seed, 4);
      await fleet.start(6, fields);
      const drained = world.nodes.slice(2);
      await fleet.drain(...drained);
      await fleet.run(1_500 * (seed % 3 || 3));
      await fleet.restartLeader();
      await untilMoved(fleet, 6, ...drained);
      expect(fleet.fewestReady).toBe(fewest);
    },
  );

  test.skipIf(!isLong)("deployments that share a budget move one replica at a time", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(3, { ...stable, disruption: { maxUnavailable: "1", with: ["other", "absent"] } });
    await fleet.start(3, { ...stable, name: "other", disruption: { maxUnavailable: "1", with: ["db"] } });
    await fleet.drain(...world.nodes.slice(1));
    await fleet.run(1_500 * (seed % 3 || 3));
    await fleet.restartLeader();
    await untilMoved(fleet, 6, ...world.nodes.slice(1));
    expect(fleet.fewestReady).toBe(5);
  });

  test.skipIf(!isLong)(
    "a replica that is already down blocks a drain and a departure, which say why",
    async () => {
      const fleet = await Members.boot(seed);
      await fleet.start(3, budget);
      fleet.isHealthy = (name) => name !== "db-0";
      await fleet.run(3_000);
      const node = fleet.nodeOf("db-2");
      world.leave(node);
      await fleet.until(() => log.some((line) => /has not left.*disruption budget/.test(line)));
      await fleet.drain(node);
      await fleet.run(10_000);
      expect(fleet.events).toEqual([]);
      expect(heldOn(node.id, [await fleet.view()], []).going).toMatchObject([
        { reason: "default/db: the disruption budget needs 2 of 3 replicas ready, and 1 would remain" },
      ]);
      fleet.isHealthy = () => true;
      await untilMoved(fleet, 3, node);
    },
  );

  test.skipIf(!isLong).each([
    ["false", false],
    ["true", true],
  ])(
    "with evictUnready: %s, an unready replica leaves an exceeded budget: %p",
    async (evictUnready, leaves) => {
      const fleet = await Members.boot(seed);
      await fleet.start(3, { ...stable, disruption: { minAvailable: "2", evictUnready } });
      fleet.isHealthy = () => false;
      await fleet.run(3_000);
      await fleet.drain(fleet.nodeOf("db-2"));
      await fleet.run(10_000);
      expect(fleet.events.includes("db-2 stops")).toBe(leaves);
    },
  );

  test.skipIf(!isLong)(
    "a shutdown hands replicas over one at a time, even if the budget allows no stop",
    async () => {
      const fleet = await Members.boot(seed);
      await fleet.start(6, { ...stable, disruption: { minAvailable: "100%" } });
      void world.shutDown(world.node(3));
      await untilMoved(fleet, 6, world.node(3));
      expect(fleet.fewestReady).toBe(5);
    },
  );

  test.skipIf(!isLong)("a drain waits for the replica of a machine whose disk is full", async () => {
    const fleet = await Members.boot(seed, 4);
    // A replica with `ordinals` would wait for that machine.
    await fleet.start(4, { disruption: budget.disruption, update: { order: "stop-first" } });
    const [full, drained] = [world.node(3), world.node(4)];
    full.disk.isFull = true;
    await fleet.replace(fleet.all.findIndex(({ node }) => node === full));
    await fleet.drain(drained);
    await untilMoved(fleet, 4, full, drained);
    expect(fleet.fewestReady).toBeGreaterThanOrEqual(3);
  });

  test.skipIf(!isLong)("of three concurrent evictions, only one succeeds", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(3, budget);
    const evictions = (await fleet.view()).replicas.map(({ promise }) =>
      agent().deployments.steer(
        keyOf("db"),
        { kind: "replace-replica", promise, respectsBudget: true },
        fleet.options,
      ),
    );
    expect((await world.settle(Promise.all(evictions), 5_000))?.map(codeOf).sort()).toEqual([
      "conflict",
      "conflict",
      "ok",
    ]);
  });

  test.skipIf(!isLong)("concurrent volume moves stop one replica at a time", async () => {
    const fleet = await Members.boot(seed);
    await fleet.start(3, { ...budget, mounts });
    const [to, ...from] = fleet.all.map(({ node }) => node);
    const moves = [1, 2].map((replica) =>
      agent().moves.begin({ ...keyOf("db"), replica, to: to?.name ?? "" }, {}),
    );
    for (const move of moves) await resultOf(move);
    await untilMoved(fleet, 3, ...from);
    expect(fleet.fewestReady).toBe(2);
  });

  test.skipIf(!isLong)("a replica with a budget is preempted only after the budget is removed", async () => {
    const fleet = await Members.boot(seed, 1);
    await fleet.start(2, { ...budget, resources: { cpu: "1.5" } });
    const urgent = (replicas: number) =>
      fleet.apply(replicas, { name: "urgent", resources: { cpu: "3" }, place: { priority: "high" } });
    await urgent(0);
    await urgent(1);
    await fleet.run(10_000);
    expect(fleet.events).toEqual([]);
    await fleet.apply(2, { resources: { cpu: "1.5" } });
    await fleet.until(() => fleet.events.includes("urgent-0 ready"));
  });
});
