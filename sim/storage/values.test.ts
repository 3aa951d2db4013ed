/**
 * No acknowledged value of a store is lost, with real agents under partitions, node failures, power losses
 * and restarts.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { seeds } from "../../test/rounds.ts";
import { stormStore, valueStorm } from "../workloads/values.ts";

test("short storms lose no acknowledged value", async () => {
  const all = seeds(4, 2_000);
  let total = 0;
  for (const seed of all) {
    const { problems, writes } = await valueStorm(seed);
    expect(problems, `SEED=${seed}`).toEqual([]);
    total += writes;
  }
  console.log(`${all.length} fleets: ${total} acknowledged writes`);
  expect(total).toBeGreaterThan(all.length);
});

test("the checker detects the values lost by a forced recovery while the voter runs behind a partition", async () => {
  const { problems } = await valueStorm(2, async (world) => {
    await world.run(3_000);
    world.net.cut(world.node(1).id, world.node(2).id);
    await world.run(20_000);
    const other = world.live.find(({ agent }) => agent?.cohorts()[0]?.isLeader === false);
    const { stores } = defined(other?.agent, "the machine without the vote");
    await world.settle(stores.recover(stormStore, { lostAreOff: true }), 10_000);
    await world.run(3_000);
  });
  expect(problems.join()).toContain("was acknowledged but is lost");
});
