import { afterEach, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { readersMax } from "../../src/node/watch/watch-service.ts";
import { seeds } from "../../test/rounds.ts";
import { WatchChecker, WatchClient, leaderStates } from "../checkers/watch.ts";
import { featuresOf } from "../workloads/features.ts";
import { storm } from "../workloads/storm.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

let world: World;
let isOpen = false;
let requests = 0;
afterEach(async () => {
  if (!isOpen) return;
  isOpen = false;
  await world.close();
  expect(world.failures).toEqual([]);
});

const agentOf = ({ agent }: SimulatedNode) => defined(agent, "an agent");
const options = () => ({ requestId: `r${++requests}`, createOnly: false });
const web = { namespace: "shop", name: "web" };

async function fleet(nodes: number): Promise<void> {
  world = new World({ seed: 1, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  isOpen = true;
  await world.boot();
}

async function done(asked: Promise<{ readonly ok: boolean }>): Promise<void> {
  expect(await world.settle(asked, 10_000)).toMatchObject({ ok: true });
}

async function declare(spec: Partial<DeploymentSpec>, at = 1): Promise<void> {
  const template = singleContainer({ image: "web", env: { KEY: "hunter2" }, command: ["hunter2"] });
  await done(
    agentOf(world.node(at)).deployments.declare({ ...web, replicas: 1, template, ...spec }, options()),
  );
}

async function eventually(condition: () => boolean, limitMs = 5_000): Promise<void> {
  expect(await world.until(condition, limitMs), condition.toString()).toBe(true);
}

// The first of these seeds includes recovery after quorum loss.
test.each(seeds(1, 48))(
  "seed %d: clients that switch nodes during a storm converge on the fleet's state",
  async (seed) => {
    const features = new Set(featuresOf(seed)).add("watch clients");
    expect((await storm({ seed, profile: { features } })).problems).toEqual([]);
  },
);

test("a client whose node dies resumes with only the changes, and gets each event once", async () => {
  await fleet(3);
  for (const name of ["web", "old", "idle"]) await declare({ name, replicas: 0 });
  const reader = new WatchClient(world).moveTo(world.node(3));
  await eventually(() => reader.unsure !== undefined);
  expect([[...reader.states.keys()].length, reader.unsure]).toEqual([3, []]);
  expect(JSON.stringify(reader.lines)).not.toContain("hunter2");
  world.killAgent(world.node(3));
  const { deployments } = agentOf(world.node(1));
  await done(deployments.scale(web, 1, options()));
  await done(deployments.delete({ ...web, name: "old" }, options()));
  await world.startAgent(world.node(3));
  await world.run(5_000);
  reader.lines.length = 0;
  reader.moveTo(world.node(2));
  await eventually(() => reader.unsure !== undefined);
  expect(reader.lines.filter((line) => "deployment" in line)).toMatchObject([
    { deployment: "shop/web", is: { running: 1, images: ["web"] } },
    { deployment: "shop/old", gone: true },
  ]);
  expect(reader.events.get("shop/web")).toEqual([...(leaderStates(world).get("shop/web")?.history ?? [])]);
  expect(reader.events.get("shop/old")?.map(({ kind }) => kind)).toContain("deleted");
  expect([...reader.missed]).toEqual([]);
});

test("a deployment without a leader is listed as unsure, also for a new client, until it has a leader again", async () => {
  await fleet(3);
  await declare({ replicas: 3, guarantee: "exclusive" });
  const reader = new WatchClient(world).moveTo(world.node(3));
  await eventually(() => reader.states.get("shop/web")?.is.running === 3);
  for (const index of [1, 2]) world.powerOff(world.node(index));
  await eventually(() => reader.unsure?.includes("shop/web") === true, 10_000);
  const late = new WatchClient(world).moveTo(world.node(3));
  await eventually(() => late.unsure !== undefined, 1_200);
  expect(late.unsure).toEqual(["shop/web"]);
  expect(late.states.get("shop/web")?.is.running).toBe(1);
  expect(late.events.get("shop/web")?.[0]?.kind).toBe("declared");
  await world.startAgent(world.node(1));
  await eventually(() => reader.unsure?.length === 0, 10_000);
  expect(reader.lines.filter((line) => "gone" in line)).toEqual([]);
});

test("a new client gets a deployment without a leader that has never changed since its creation", async () => {
  await fleet(3);
  await declare({ replicas: 0, guarantee: "exclusive" });
  await world.run(1_000);
  for (const index of [1, 2]) world.powerOff(world.node(index));
  await world.run(10_000);
  const reader = new WatchClient(world).moveTo(world.node(3));
  await eventually(() => reader.unsure !== undefined);
  expect(reader.unsure).toEqual(["shop/web"]);
  expect(reader.states.get("shop/web")?.version).toStartWith("1.1.1-");
});

test("a client returns to an earlier deployment of the same name only when no node is unreachable", async () => {
  await fleet(3);
  await declare({ replicas: 0 });
  world.powerOff(world.node(3));
  // As far as the other nodes can tell, node 3 may have deleted the deployment and created it again.
  const have = { deployment: { "shop/web": "2.2.1-aaaaaaaa-d1" } };
  const reader = new WatchClient(world, { kinds: ["deployment"], have }).moveTo(world.node(1));
  await world.run(10_000);
  expect([reader.states.size, reader.unsure]).toEqual([0, ["shop/web"]]);
  await world.startAgent(world.node(3));
  await eventually(() => reader.unsure?.length === 0, 20_000);
  expect(reader.states.get("shop/web")?.version).toStartWith("1.1.");
});

test("a client that starts with tail 0 misses no event while it switches nodes", async () => {
  await fleet(3);
  await declare({ replicas: 0 });
  const reader = new WatchClient(world, { kinds: ["event"], tail: 0 }).moveTo(world.node(2));
  await eventually(() => reader.unsure !== undefined);
  reader.leave();
  await done(agentOf(world.node(1)).deployments.scale(web, 1, options()));
  await declare({ name: "new", replicas: 0 });
  reader.moveTo(world.node(3));
  await eventually(() => reader.events.size === 2);
  expect(["shop/web", "shop/new"].map((name) => reader.events.get(name)?.[0]?.kind)).toEqual([
    "scaled",
    "declared",
  ]);
});

test("a client limited to one namespace gets only its lines and the nodes, and watch traffic ends with the last client", async () => {
  await fleet(3);
  for (const namespace of ["shop", "bank"]) await declare({ namespace });
  // Nodes call each other periodically even without a watch. The number of calls in a window varies, so
  // compare the set of methods.
  const callsInAWhile = async (): Promise<readonly string[]> => {
    const { methods } = world.node(2).traffic;
    methods.clear();
    await world.run(40_000);
    return [...methods].toSorted();
  };
  await world.run(10_000);
  const unwatched = await callsInAWhile();
  const kinds = ["deployment", "node", "namespace", "event", "usage"] as const;
  const have = { deployment: { "bank/web": "", "bank/none": "" }, namespace: { bank: "" } };
  const reader = new WatchClient(world, { kinds, within: ["shop"], have }).moveTo(world.node(2));
  await world.run(4_500);
  const text = JSON.stringify(reader.lines);
  expect(text).not.toContain("bank");
  for (const line of [
    '{"node":"n3"',
    '{"namespace":"shop","version"',
    '"namespace":"shop","name":"web","replica":0',
  ])
    expect(text).toContain(line);
  expect(reader.lines.filter((line) => "usage" in line)).toHaveLength(3);

  expect(await callsInAWhile()).not.toEqual(unwatched);
  const abort = new AbortController();
  const open = () => agentOf(world.node(2)).watch.open({ signal: abort.signal });
  for (let count = 1; count < readersMax; count++) expect(open().ok).toBe(true);
  expect(open()).toMatchObject({ error: { code: "too-many-requests" } });
  abort.abort();
  reader.leave();
  await world.run(1_000);
  expect(await callsInAWhile()).toEqual(unwatched);
});

test("the checker accepts equal events from both sides of a partition, and detects a repeated event", async () => {
  await fleet(2);
  const checker = new WatchChecker(world);
  const moveTo = spyOn(WatchClient.prototype, "moveTo");
  checker.act();
  const client = moveTo.mock.contexts.find((one) => one instanceof WatchClient);
  moveTo.mockRestore();
  world.net.cut(world.node(1).id, world.node(2).id);
  await world.run(10_000);
  const spec = { ...web, replicas: 1, template: singleContainer({ image: "web" }) };
  const asked = world.nodes.map((node) => agentOf(node).deployments.declare(spec, options()));
  for (const one of asked) await done(one);
  await world.run(1_000);
  world.net.healAll();
  await world.run(30_000);
  await checker.checkFinal();
  const events = defined(client?.events.get("shop/web"), "the client's events");
  const created = events.filter(({ number }) => number === 1);
  const first = defined(created[0], "a first event");
  expect(created).toEqual([first, first]);
  expect(checker.violations).toEqual([]);

  events.push(first);
  await checker.checkFinal();
  expect(checker.violations).toEqual([expect.stringContaining("W5: delivered 3 times")]);
});
