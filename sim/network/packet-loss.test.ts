/** A machine that loses packets: its warning, and its share of the services, names and routes. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { decode, encode } from "dns-packet";
import { formatPacketLoss } from "../../src/format/connectivity.ts";
import { assert, defined } from "../../src/model/assert.ts";
import type { Route } from "../../src/model/watch/route.ts";
import type { Agent } from "../../src/node/agent.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const program = "muster/proxy";
let world: World;
let route: Route | undefined;
let following: AbortController;

const agentOf = (number: number): Agent => defined(world.node(number).agent, "an agent");

async function followRoute(number: number, signal: AbortSignal): Promise<void> {
  const { watch } = agentOf(number);
  const opened = watch.routes({ program, have: {}, signal });
  assert(opened.ok, "a stream");
  for await (const lines of opened.value)
    for (const line of lines) {
      if (!("route" in line && "is" in line)) continue;
      route = line.is;
      watch.ack(line.n, program);
    }
}

beforeEach(async () => {
  world = new World({ seed: 7, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  const spec = {
    ...{ namespace: "default", name: "web", replicas: 3, template: templateOf("web", 0) },
    aliasMaps: [{ name: "shop" }, { name: "each", each: true }, { name: "peers", each: true, unready: true }],
    programs: { [program]: {} },
  } as const;
  await world.settle(agentOf(1).deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
  following = new AbortController();
  void followRoute(1, following.signal);
  expect(await world.until(() => backends() === "123 123 123", 10_000)).toBe(true);
});
afterEach(async () => {
  following.abort();
  await world.close();
  expect(world.failures).toEqual([]);
});

function numbersOf(replicas: readonly { readonly node: string }[] = []): string {
  const isUsed = (...names: string[]): boolean => replicas.some(({ node }) => names.includes(node));
  return world.nodes.flatMap(({ id, name }, at) => (isUsed(id, name) ? at + 1 : [])).join("");
}

/** Returns, for each node, the numbers of the nodes that its service balances across. */
function backends(): string {
  return world.nodes.map(({ routes }) => numbersOf([...routes.services.values()][0]?.replicas)).join(" ");
}

function setLoss(numbers: readonly number[], share: number): void {
  for (const number of numbers)
    for (const { id } of world.nodes) world.net.dropShare(world.node(number).id, id, share);
}

async function addressCount(label: string): Promise<number | undefined> {
  const query = encode({
    type: "query",
    id: 1,
    questions: [{ type: "A", name: `${label}.default.svc.cluster.local` }],
  });
  const answer = await world.settle(
    world.node(1).questions.query({ packet: query, from: "10.208.0.9", isStream: false }),
    5_000,
  );
  return decode(Buffer.from(defined(answer, "an answer"))).answers?.length;
}

async function report(): Promise<readonly string[]> {
  return formatPacketLoss((await world.settle(agentOf(1).network.view("fleet"), 10_000))?.nodes ?? []);
}

test("a lossy machine is named, and gets no new connections from others until it recovers", async () => {
  const before = world.running();
  setLoss([3], 0.3);
  await world.run(45_000);
  expect(backends()).toBe("12 12 3");
  expect(numbersOf([...world.node(1).routes.aliases.values()][0]?.replicas)).toBe("12");
  expect([numbersOf(route?.replicas), numbersOf(route?.draining)]).toEqual(["12", "3"]);
  const { replica } = defined(
    before.find(({ node }) => node === world.node(3)),
    "a replica",
  );
  for (const [name, count] of Object.entries({
    "replicas.web": 2,
    each: 2,
    peers: 3,
    [`${replica}.web`]: 1,
    [`web-${replica}.each`]: 1,
  }))
    expect([name, await addressCount(name)]).toEqual([name, count]);
  expect(await report()).toEqual([expect.stringContaining(`packet loss between ${world.node(3).name} and `)]);
  setLoss([3], 0);
  await world.run(45_000);
  expect([backends(), numbersOf(route?.replicas), await report()]).toEqual(["123 123 123", "123", []]);
  expect(world.running().map(({ promise }) => promise)).toEqual(before.map(({ promise }) => promise));
});

test("a route uses a lossy replica while the tunnel to the only other replica is blocked", async () => {
  const key = { namespace: "default", name: "web" };
  await world.settle(agentOf(1).deployments.scale(key, 2, { requestId: "r2" }), 5_000);
  expect(await world.until(() => world.running().length === 2, 10_000)).toBe(true);
  const [lossy = 0, healthy = 0] = world.running().map(({ node }) => world.nodes.indexOf(node) + 1);
  const client = 6 - lossy - healthy;
  following.abort();
  following = new AbortController();
  void followRoute(client, following.signal);
  setLoss([lossy], 0.3);
  await world.run(45_000);
  expect(numbersOf(route?.draining)).toBe(`${lossy}`);

  const { routes } = world.node(client);
  routes.silent.add(world.node(healthy).id);
  routes.pathsChanged();
  await world.run(10);
  expect(numbersOf(route?.replicas)).toContain(`${lossy}`);
  routes.silent.clear();
  routes.pathsChanged();
  await world.run(10);
  expect(numbersOf(route?.replicas)).toBe(`${healthy}`);
});

test("an agent that restarts again and again does not count as lossy", async () => {
  for (let round = 0; round < 15; round++) {
    world.killAgent(world.node(3));
    await world.run(800);
    await world.startAgent(world.node(3));
    await world.run(1_500);
  }
  expect(await report()).toEqual([]);
});

test("equal loss on all machines takes no replica out of a route", async () => {
  setLoss([1, 2, 3], 0.1);
  for (let second = 0; second < 60; second++) {
    await world.run(1_000);
    expect(route?.draining).toEqual([]);
  }
  expect((await report()).join()).toMatch(/^packet loss(?!.*avoid)/);
});
