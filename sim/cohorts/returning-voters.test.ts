/** Voters that were really off return with a change that the survivor has never seen. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { SimulatedNode } from "../world/world.ts";
import { cut, inFleet, key, type Fleet } from "./recovery-fleet.ts";

const agentOf = (node: SimulatedNode) => defined(node.agent, "an agent");

/** The leader stores a scale to 4 or a deletion, and loses power with a follower. A survivor then recovers the deployment. */
async function loseVoters(fleet: Fleet, isCommitted: boolean, change: "scale" | "delete" = "scale") {
  const { world } = fleet;
  await fleet.write("declare");
  await world.run(15_000);
  const leader = defined(
    world.nodes.find((node) => agentOf(node).cohorts()[0]?.isLeader),
    "a leader",
  );
  const follower = defined(
    (await fleet.votersFirst()).find((node) => node !== leader),
    "a follower",
  );
  const lost = [leader, follower];
  cut(world, isCommitted ? lost : [leader]);
  const { deployments } = agentOf(leader);
  const options = { requestId: "unseen" };
  const request = change === "scale" ? deployments.scale(key, 4, options) : deployments.delete(key, options);
  request.catch(() => undefined);
  await world.run(100);
  for (const node of lost) world.powerOff(node);
  world.net.healAll();
  await world.run(20_000);
  const survivor = defined(world.live[0], "a survivor");
  expect(await world.settle(agentOf(survivor).fleet.confirmOff(), 20_000)).toMatchObject({ ok: true });
  await world.run(1_000);
  return { lost, survivor };
}

const cases = [3, 7].flatMap((nodes) =>
  [false, true].flatMap((isCommitted) =>
    [false, true].map((returnsAlone) => ({ nodes, isCommitted, returnsAlone })),
  ),
);

test.each(cases)("the survivor's later change wins: %j", async ({ nodes, isCommitted, returnsAlone }) => {
  await inFleet(nodes, async (fleet) => {
    const { world } = fleet;
    const { lost, survivor } = await loseVoters(fleet, isCommitted);
    await fleet.write(2, survivor);
    // Without contact with the survivors, the old voters elect a leader and commit their change.
    if (returnsAlone) cut(world, lost);
    for (const node of lost) await world.startAgent(node);
    await world.run(20_000);
    world.net.healAll();
    expect((await fleet.settled()).spec.replicas).toBe(2);
    const conflicts = (await fleet.history()).filter(({ kind }) => kind === "conflict");
    expect(conflicts).toMatchObject([{ helps: [{ kind: "scale", replicas: 4 }] }]);
    await fleet.whole(2, 30_000);
  });
});

test.each([false, true])("the survivor's deletion wins, with a new creation: %p", async (createsAgain) => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    const { lost, survivor } = await loseVoters(fleet, false);
    await fleet.write("delete", survivor);
    await world.run(5_000);
    if (createsAgain) await fleet.write("declare", survivor);
    for (const node of lost) await world.startAgent(node);
    await world.run(40_000);
    expect((await fleet.view())?.spec.replicas).toBe(createsAgain ? 3 : undefined);
  });
});

test("a change that the old voters accept after their return wins over the survivor's earlier one", async () => {
  await inFleet(3, async (fleet) => {
    const { world } = fleet;
    const { lost, survivor } = await loseVoters(fleet, false);
    await fleet.write(2, survivor);
    cut(world, lost);
    for (const node of lost) await world.startAgent(node);
    await world.run(20_000);
    await fleet.write(5, lost[0]);
    world.net.healAll();
    expect((await fleet.settled()).spec.replicas).toBe(5);
  });
});

test("a scale that changes nothing on the survivor wins over a change that was never committed", async () => {
  await inFleet(3, async (fleet) => {
    const { lost, survivor } = await loseVoters(fleet, false);
    await fleet.write(3, survivor);
    for (const node of lost) await fleet.world.startAgent(node);
    expect((await fleet.settled()).spec.replicas).toBe(3);
  });
});

test("a change that was never committed loses although its leader's clock is an hour ahead", async () => {
  await inFleet(3, async (fleet) => {
    const { lost, survivor } = await loseVoters(fleet, false);
    survivor.skewMs -= 3_600_000;
    await fleet.world.run(2_000);
    await fleet.write(2, survivor);
    for (const node of lost) await fleet.world.startAgent(node);
    expect((await fleet.settled()).spec.replicas).toBe(2);
  });
});

test("the survivor's change wins over a deletion that was never committed", async () => {
  await inFleet(3, async (fleet) => {
    const { lost, survivor } = await loseVoters(fleet, false, "delete");
    await fleet.write(2, survivor);
    for (const node of lost) await fleet.world.startAgent(node);
    expect((await fleet.settled()).spec.replicas).toBe(2);
  });
});
