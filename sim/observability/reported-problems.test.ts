/** Problems that programs report, in a fleet whose agents restart and whose machines fail. */
import { afterEach, expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { ProgramProblem } from "../../src/model/problems/reported-problems.ts";
import { problemsOf } from "../../src/model/problems/diagnosis.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const disk = { id: "disk", message: "the disk is full" };

let world: World;
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

const agentOf = ({ agent }: SimulatedNode) => defined(agent, "an agent");

/** Boots three machines with one replica each. */
async function boot(): Promise<void> {
  world = new World({ seed: 1, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  const spec = { ...key, replicas: 3, template: { ...templateOf("web", 0), api: "self" as const } };
  const options = { requestId: "r1", createOnly: true };
  await world.settle(agentOf(world.node(1)).deployments.declare(spec, options), 5_000);
  await world.run(10_000);
}

async function inspect() {
  const view = await world.settle(agentOf(defined(world.live[0], "a node")).deployments.inspect(key), 5_000);
  assert(view?.ok === true, JSON.stringify(view));
  return view.value;
}

async function reported() {
  const problems = problemsOf(await inspect(), { nowMs: world.clock.wallMs() });
  return problems.filter((one) => one.kind === "reported");
}

/** Returns the node of a replica, and a function that reports problems as that replica. */
async function programOf(replica: number) {
  const { replicas } = await inspect();
  const { node: id } = defined(replicas[replica], "the replica");
  const node = defined(
    world.nodes.find((one) => one.id === id),
    "its machine",
  );
  const caller = { deployment: "default/web", replica, api: "self" } as const;
  const report = (...problems: ProgramProblem[]) =>
    agentOf(node).problems.report(caller, { problems, ttlMs: 60_000 });
  return { node, report };
}

test("renewals write nothing to the log, and the problem expires when they stop", async () => {
  await boot();
  const { report } = await programOf(0);
  expect(report(disk)).toEqual({ isShown: true });
  await world.run(1_000);
  const { index } = (await inspect()).freshness;
  for (let renewals = 0; renewals < 6; renewals++) {
    await world.run(15_000);
    report(disk);
  }
  await world.run(59_000);
  expect(await reported()).toMatchObject([{ ...disk, needs: "attention", replicas: [0] }]);
  expect((await inspect()).freshness.index).toBe(index);
  await world.run(2_000);
  expect(await reported()).toEqual([]);
});

test("a list that changes ten times a second causes one log entry per five seconds, and its final value is shown", async () => {
  await boot();
  const { report } = await programOf(0);
  const { index } = (await inspect()).freshness;
  for (let count = 1; count <= 90; count++) {
    report({ id: "queue", message: `${count} messages wait` });
    await world.run(100);
  }
  await world.run(2_000);
  expect(await reported()).toMatchObject([{ message: "90 messages wait" }]);
  expect((await inspect()).freshness.index - index).toBe(3);
});

test("a problem that all replicas report is shown once, and survives the loss of the leader's node", async () => {
  await boot();
  for (const replica of [0, 1, 2]) (await programOf(replica)).report(disk);
  await world.run(1_000);
  expect(await reported()).toMatchObject([{ ...disk, replicas: [0, 1, 2] }]);
  const { steward: leader, replicas } = await inspect();
  for (const node of world.nodes) if (node.id === leader) world.powerOff(node);
  for (let polls = 0; polls < 40; polls++) {
    await world.run(250);
    expect(await reported()).toHaveLength(1);
  }
  const others = replicas.filter(({ node }) => node !== leader).map(({ replica }) => replica);
  expect(await reported()).toMatchObject([{ replicas: others }]);
});

test("a problem survives an agent restart, and then expires without a renewal", async () => {
  await boot();
  const { node, report } = await programOf(0);
  report(disk);
  await world.run(30_000);
  const before = await reported();
  world.killAgent(node);
  await world.startAgent(node);
  await world.run(50_000);
  expect(await reported()).toEqual(before);
  await world.run(12_000);
  expect(await reported()).toEqual([]);
});
