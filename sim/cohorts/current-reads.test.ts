/** Reads on a leader that was replaced without knowing it, and the cost of confirming a read. */
import { afterEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { Agent } from "../../src/node/agent.ts";
import { deploy, keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import type { SimulatedNode } from "../world/world.ts";

afterEach(closeWorld);

const key = keyOf("web");
const configKey = { ...key, kind: "config" } as const;

interface Kind {
  write(on: Agent, value: string): Promise<unknown>;
  /** Returns the value, or "marked" if the answer says that it may be stale. */
  read(on: Agent): Promise<string>;
}

const kinds = {
  deployment: {
    write(on, image) {
      const spec = {
        ...key,
        replicas: 0,
        guarantee: "exclusive",
        template: singleContainer({ image }),
      } as const;
      return resultOf(on.deployments.declare(spec, { requestId: image, createOnly: false }));
    },
    async read(on) {
      const found = await on.deployments.inspect(key);
      if (!found.ok || found.value.freshness.source !== "steward") return "marked";
      return found.value.spec.template.containers[0]?.image ?? "";
    },
  },
  document: {
    write: (on, content) => resultOf(on.documents.put({ ...key, content }, { requestId: content })),
    async read(on) {
      const found = await on.documents.get(key);
      return found.ok ? (found.value.isStale ? "marked" : found.value.content) : found.error.code;
    },
  },
  config: {
    write: (on, content) =>
      resultOf(on.configs.set(configKey, { content, again: false }, { requestId: content })),
    async read(on) {
      let isStale = false;
      const found = await on.configs.content(key, undefined, { onStale: () => (isStale = true) });
      return found.ok ? (isStale ? "marked" : found.value.content) : found.error.code;
    },
  },
} satisfies Record<string, Kind>;

const othersOf = (node: SimulatedNode) => world.nodes.filter((other) => other !== node);
const leaderNode = () =>
  defined(
    world.live.find((node) => agentOf(node).cohorts()[0]?.isLeader),
    "the leader",
  );

/** Writes the value `old` on a new fleet, and returns the leader of the idle cohort. */
async function idleLeader(kind: Kind, nodes = 3): Promise<SimulatedNode> {
  await bootWorld({ seed: 1, nodes });
  await kind.write(agent(), "old");
  await world.run(6_000);
  return leaderNode();
}

async function replaceValue(kind: Kind, leader: SimulatedNode): Promise<void> {
  await world.run(4_000);
  await kind.write(agentOf(defined(othersOf(leader)[0], "another node")), "new");
}

/** Each fault returns the function that ends it. */
const faults: Record<string, (node: SimulatedNode) => () => Promise<void> | void> = {
  "a pause"(node) {
    node.life.stop();
    return () => node.life.resume();
  },
  "a full disk"(node) {
    node.disk.isFull = true;
    void agentOf(node).cohorts()[0]?.change("stalls", { kind: "scale", replicas: 0 });
    return () => void (node.disk.isFull = false);
  },
  "an agent restart"(node) {
    world.killAgent(node);
    return () => world.startAgent(node);
  },
};

const cases = Object.entries(kinds).flatMap(([name, kind]) =>
  Object.entries(faults).flatMap(([fault, begin]) =>
    [3, 5].map((nodes) => ({ name, kind, fault, begin, nodes })),
  ),
);

test.each(cases)(
  "a former leader returns no old $name after $fault, on $nodes nodes",
  async ({ name, kind, begin, nodes }) => {
    const leader = await idleLeader(kind, nodes);
    const end = begin(leader);
    await replaceValue(kind, leader);
    // The request has waited at the socket of a paused agent, so it comes before the other nodes' messages.
    const early = leader.agent && kind.read(leader.agent);
    await world.run(1);
    await end();
    const reads = Promise.all([early ?? "new", kind.read(agentOf(leader))]);
    // Only the read of a deployment is too impatient for an election.
    for (const value of defined(await world.settle(reads, 10_000), "the answers"))
      expect(name === "deployment" ? ["new", "marked"] : ["new"]).toContain(value);
  },
);

test.each(
  Object.entries(kinds).flatMap(([name, kind]) =>
    ["mute", "deaf", "isolated"].map((cut) => ({ name, kind, cut })),
  ),
)("an idle leader that is $cut marks its $name from the first moment", async ({ kind, cut }) => {
  const leader = await idleLeader(kind);
  for (const { id } of othersOf(leader)) {
    if (cut !== "deaf") world.net.cutOneWay(leader.id, id);
    if (cut !== "mute") world.net.cutOneWay(id, leader.id);
  }
  expect(await world.settle(kind.read(agentOf(leader)), 20_000)).toBe("marked");
  await replaceValue(kind, leader);
  expect(await world.settle(kind.read(agentOf(leader)), 20_000)).toBe("marked");
});

test.each(["document", "config"] as const)("a follower waits for the next leader of a %s", async (name) => {
  const leader = await idleLeader(kinds[name]);
  leader.life.stop();
  const reads = Promise.all(othersOf(leader).map((node) => kinds[name].read(agentOf(node))));
  expect(await world.settle(reads, 10_000)).toEqual(["old", "old"]);
});

test.each(["document", "config"] as const)(
  "a node without a link to the leader reads the current %s",
  async (name) => {
    const leader = await idleLeader(kinds[name]);
    const follower = defined(othersOf(leader)[0], "a follower");
    world.net.cut(leader.id, follower.id);
    await kinds[name].write(agentOf(leader), "new");
    expect(await world.settle(kinds[name].read(agentOf(follower)), 10_000)).toBe("new");
  },
);

test("an exclusive deployment without log entries gets a new leader in a fleet that is seconds old", async () => {
  const leader = await idleLeader(kinds.deployment);
  leader.life.stop();
  await replaceValue(kinds.deployment, leader);
  const reads = Promise.all(othersOf(leader).map((node) => kinds.deployment.read(agentOf(node))));
  expect(await world.settle(reads, 5_000)).toEqual(["new", "new"]);
});

test("a listing confirms an idle cohort in one round of heartbeats, without waiting for a tick", async () => {
  const leader = await idleLeader(kinds.deployment);
  const postsIn = async (act: () => Promise<unknown>): Promise<number> => {
    const before = leader.traffic.posts;
    await act();
    return leader.traffic.posts - before;
  };
  const list = async (): Promise<void> => {
    const listed = await world.settle(agentOf(leader).deployments.cohort(key), 10);
    expect(listed).toMatchObject({ value: { freshness: { source: "steward" } } });
    await world.run(300);
  };
  // The least of several counts, because other protocols send posts too.
  const counts = [await postsIn(list), await postsIn(list), await postsIn(list)];
  expect(Math.min(...counts)).toBe(2);
});

test("a listing shows the leader of a cohort whose disks are slow", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await deploy("web", 1);
  for (const node of world.nodes) node.syncMs = [250, 300];
  const sources = new Set<string | undefined>();
  for (let round = 0; round < 10; round++) {
    const scaled = agent().deployments.scale(key, 1 + (round % 2), { requestId: `scale-${round}` });
    await world.run(10 * round);
    sources.add((await world.settle(agent().deployments.list("default"), 5_000))?.[0]?.freshness.source);
    await world.settle(scaled, 10_000);
  }
  expect([...sources]).toEqual(["steward"]);
});
