/** An agent adopts its replicas before it loads its Raft logs. Meanwhile, it must not take the logs for lost. */
import { expect, spyOn, test } from "bun:test";
import { CohortMembers } from "../../src/node/cohorts/cohort-members.ts";
import { pause } from "../../src/ports/clock.ts";
import { OneVolume, plainSpec } from "../storage/one-volume.ts";

test("a deployment keeps its cohort if its only voter is slow to load the log", async () => {
  await using fleet = await OneVolume.start(plainSpec(), { seed: 1, nodes: 1 });
  const { world } = fleet;
  const node = world.node(1);
  const groups = () => node.agent?.cohorts().map(({ id }) => id);
  const before = groups();
  expect(before).toHaveLength(1);
  world.killAgent(node);
  using load = spyOn(CohortMembers.prototype, "load");
  load.mockImplementationOnce(async function (this: CohortMembers) {
    await pause(world.clock, 3_000);
    load.mockRestore();
    await this.load();
  });
  await world.settle(world.startAgent(node), 10_000);
  await world.run(10_000);
  expect(groups()).toEqual(before);
  expect(world.failures).toEqual([]);
});
