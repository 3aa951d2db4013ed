/** A machine is restored from a snapshot that was taken while its node was the only voter of a small fleet. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { deploy, keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { isolate } from "../workloads/exclusive.ts";

afterEach(closeWorld);

test.each([
  { before: 1, after: 3, offMs: 60_000 },
  { before: 1, after: 7, offMs: 60_000 },
  { before: 2, after: 3, offMs: 0 },
  { before: 2, after: 4, offMs: 60_000 },
])(
  "a former sole voter overwrites no entry ($before nodes, then $after, off for $offMs ms)",
  async ({ before, after, offMs }) => {
    await bootWorld({ seed: 1, nodes: before });
    await deploy("web", 1);
    await world.run(2_000);
    const voter = defined(
      world.live.find((node) => agentOf(node).cohorts()[0]?.isLeader),
      "the voter",
    );
    const image = voter.disk.image();
    while (world.nodes.length < after) await world.startAgent(world.addNode());
    await world.run(10_000);
    await resultOf(agent().deployments.scale(keyOf("web"), 3, { requestId: "later" }));
    await world.run(1_000);

    world.powerOff(voter);
    voter.disk.restore(image);
    await world.run(offMs);
    await world.startAgent(voter);
    await world.run(30_000);
    const members = world.live.flatMap((node) => agentOf(node).cohorts());
    expect(members.filter(({ isLeader }) => isLeader)).toHaveLength(1);
    expect(members.map(({ state }) => state?.requests.has("later"))).toEqual(members.map(() => true));
    expect(world.running()).toHaveLength(3);
  },
);

test("a former sole voter keeps its intact log if a full disk delays the replay", async () => {
  await bootWorld({ seed: 1, nodes: 1 });
  await deploy("web", 1);
  while (world.nodes.length < 3) await world.startAgent(world.addNode());
  await world.run(10_000);
  const voter = world.node(1);
  world.powerOff(voter);
  await world.run(3_000);
  await resultOf(agent().deployments.scale(keyOf("web"), 3, { requestId: "later" }));

  voter.disk.isFull = true;
  await world.startAgent(voter);
  await world.run(2_000);
  const [member] = agentOf(voter).cohorts();
  expect(member?.state).toBeDefined();
  voter.disk.isFull = false;
  expect(await world.until(() => member?.state?.requests.has("later") === true, 10_000)).toBe(true);
});

test("a former sole voter overwrites no secret after its log has grown in isolation", async () => {
  await bootWorld({ seed: 1, nodes: 2 });
  const put = (key: string) =>
    resultOf(
      agent().stores.put(
        keyOf("web"),
        { key, bytes: Buffer.from(key), secret: true },
        {},
        { requestId: key },
      ),
    );
  await put("first");
  await world.run(2_000);
  const voter = defined(
    world.live.find((node) => agentOf(node).cohorts()[0]?.isLeader),
    "the voter",
  );
  const image = voter.disk.image();
  await world.startAgent(world.addNode());
  await world.run(10_000);
  await put("later");
  await world.run(1_000);

  isolate(world, voter);
  for (let boots = 0; boots < 10; boots++) {
    world.powerOff(voter);
    if (boots === 0) voter.disk.restore(image);
    await world.startAgent(voter);
    await world.run(3_000);
  }
  world.net.healAll();
  await world.run(30_000);
  const states = world.live.map((node) => agentOf(node).cohorts()[0]?.state);
  expect(states.map((state) => state?.requests.has("later"))).toEqual([true, true, true]);
});

test("the last voter of a shrunken fleet keeps its log when a former voter returns", async () => {
  await bootWorld({ seed: 1, nodes: 1 });
  await deploy("web", 1);
  while (world.nodes.length < 3) await world.startAgent(world.addNode());
  await world.run(10_000);
  world.powerOff(world.node(3));
  await world.run(5_000);
  world.leave(world.node(2));
  await world.run(20_000);
  world.killAgent(world.node(1));
  await world.startAgent(world.node(1));
  await world.run(5_000);
  const [member] = agent().cohorts();
  expect(member?.status().voters).toHaveLength(1);

  await world.startAgent(world.node(3));
  await world.run(10_000);
  expect(member?.isClosed).toBe(false);
  expect(agentOf(world.node(3)).cohorts()[0]?.state?.index).toBe(member?.state?.index);
});
