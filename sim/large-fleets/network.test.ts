/** Names, tunnels, ports and routes between nodes that are outside each other's partial view. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { Route } from "../../src/model/watch/route.ts";
import { defaultRange } from "../../src/node/network/blocks/address-blocks.ts";
import { pause } from "../../src/ports/clock.ts";
import { isLong } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { World, type SimulatedNode } from "../world/world.ts";
import {
  agentOf,
  apply,
  bootFleet,
  closeWorld,
  memberOn,
  holdersOf,
  keyOf,
  leaderOf,
  membersOf,
  nextRequest,
  settled,
  specOf,
  strangerOf,
  strangersOf,
  world,
} from "./harness.ts";

/** Nodes whose kernel takes 300 ms for a change of peers. */
const slow = new Set<SimulatedNode>();
let onAttach = (_node: SimulatedNode): void => {};

beforeAll(() =>
  bootFleet({
    nodes: 28,
    doubles: {
      overlay: (overlay, node) => {
        const setPeers = overlay.setPeers.bind(overlay);
        overlay.setPeers = async (...peers) => {
          if (slow.has(node)) await pause(world.clock, 300);
          return setPeers(...peers);
        };
        return overlay;
      },
      fabric: (fabric, node) => {
        const attach = fabric.attach.bind(fabric);
        fabric.attach = (spec) => {
          onAttach(node);
          return attach(spec);
        };
        return fabric;
      },
    },
  }),
);
afterAll(closeWorld);

async function runOn(node: SimulatedNode, name: string, more: Partial<DeploymentSpec> = {}): Promise<void> {
  await apply(node, specOf(name, { place: { on: [`node=${node.name}`] }, ...more }));
  await world.run(200);
}

const resolve = (node: SimulatedNode, name: string) =>
  settled(agentOf(node).network.resolve(name, "default"));
const hasPeer = (node: SimulatedNode, { id }: SimulatedNode) =>
  node.routes.peers.some((one) => one.node === id);
const areConnected = (a: SimulatedNode, b: SimulatedNode) => hasPeer(a, b) && hasPeer(b, a);
const serviceOn = ({ routes }: SimulatedNode, name: string) =>
  routes.services.values().find((service) => service.name === `default/${name}`);
const backendsOn = (node: SimulatedNode, name: string) =>
  serviceOn(node, name)?.replicas.map((one) => one.node);

test("a stranger's first DNS answer waits for both ends of the tunnel, which survives agent restarts", async () => {
  const holder = world.node(5);
  await runOn(holder, "web");
  const client = strangerOf(holder);
  slow.add(holder);
  const answer = agentOf(client).network.resolve("web", "default");
  expect(await settled(answer.then(({ ok }) => ok && areConnected(client, holder)))).toBe(true);
  expect(backendsOn(client, "web")).toEqual([holder.id]);
  slow.clear();
  await world.run(11_000);
  for (const node of [holder, client]) {
    world.killAgent(node);
    await world.startAgent(node);
    expect(await world.until(() => !areConnected(client, holder), 3_000, 5)).toBe(false);
  }
});

test("a private replica is protected before it starts, and only its node opens the published port", async () => {
  const holder = world.node(1);
  const atStart: string[] = [];
  onAttach = ({ routes }) => atStart.push(...routes.privateDeployments);
  const template = templateOf("shop", 0);
  await runOn(holder, "shop", { template, private: true });
  expect(atStart).toEqual(["default/shop"]);
  const client = strangerOf(holder);
  expect((await resolve(client, "shop")).ok).toBe(true);
  await world.until(() => serviceOn(holder, "shop") !== undefined, 1_000);
  const ports = world.live.flatMap((node) => serviceOn(node, "shop")?.ports.map(() => node.name) ?? []);
  expect(ports).toEqual([holder.name]);
  await runOn(holder, "shop", { template });
  expect(holder.routes.privateDeployments).toEqual([]);
});

test("a former holder does not poll the directory for a deleted deployment", async () => {
  const holder = world.node(2);
  await runOn(holder, "brief");
  const { deployments, endpointsDriver } = agentOf(holder);
  const { deployment } = defined(serviceOn(holder, "brief"), "a service");
  await settled(deployments.delete(keyOf("brief"), nextRequest()));
  expect(await world.until(() => endpointsDriver.current(deployment) === undefined, 12_000)).toBe(true);
});

test("a stranger resolves aliases, and follows a new member of an alias map without another query", async () => {
  const mappedTo = (target: number) => ({
    aliasMaps: [{ name: "api", ports: [{ port: 80, target, protocol: "tcp" as const }] }],
  });
  const holder = world.node(2);
  await runOn(holder, "blue", { ...mappedTo(1), aliases: ["old.name"] });
  const client = strangerOf(holder);
  await runOn(client, "client");
  for (const name of ["api", "old.name"])
    expect(await resolve(client, name)).toMatchObject({ value: { name: "blue" } });
  const targets = () =>
    [...client.routes.aliases.values()]
      .flatMap(({ ports }) => ports[0]?.backends.map(({ target }) => target))
      .join();
  await runOn(holder, "green", mappedTo(2));
  expect(await world.until(() => targets() === "1,2", 3_000)).toBe(true);
  await runOn(holder, "blue");
  expect(targets()).toBe("2");
  expect(await resolve(client, "old.name")).toMatchObject({ error: { code: "not-found" } });
});

test.if(isLong)(
  "a stranger resolves a document's alias, and follows its first deployment without another query",
  async () => {
    const holder = world.node(2);
    const client = strangerOf(holder);
    await runOn(client, "early");
    const document = { namespace: "default", name: "later", content: "", alias: "later" };
    await settled(agentOf(holder).documents.put(document, { requestId: "later" }));
    await world.run(2_500);
    expect(await resolve(client, "later")).toMatchObject({
      error: { message: expect.stringContaining("resolves to 10.") },
    });
    await runOn(holder, "late", { aliasMaps: [{ name: "later" }] });
    const alias = () => client.routes.aliases.values().find(({ name }) => name === "default/later");
    expect(await world.until(() => alias()?.replicas.length === 1, 3_000)).toBe(true);
  },
);

test("a program receives a stranger's replica only once the tunnel is open, and loses a removed route", async () => {
  const [proxy, program, ending] = [world.node(3), "muster/proxy", new AbortController()];
  const { watch } = agentOf(proxy);
  const opened = watch.routes({ program, have: {}, signal: ending.signal });
  assert(opened.ok, "a stream");
  let route: Route | undefined;
  const seen = new Set<string>();
  void (async () => {
    for await (const lines of opened.value)
      for (const line of lines.filter((one) => "route" in one)) {
        route = "is" in line ? line.is : undefined;
        for (const node of world.nodes.filter(({ name }) => route?.replicas.some((one) => one.node === name)))
          seen.add(`${node.name} ${areConnected(proxy, node)}`);
        watch.ack(line.n, program);
      }
  })();
  for (let move = 0; move < 2; move++) {
    const holder = strangerOf(proxy);
    slow.add(holder);
    await runOn(holder, "site", { programs: { [program]: {} } });
    expect(await world.until(() => seen.has(`${holder.name} true`), 8_000)).toBe(true);
  }
  expect(seen.size).toBe(2);
  slow.clear();
  await apply(proxy, specOf("site"));
  expect(await world.until(() => route === undefined, 1_000)).toBe(true);
  ending.abort();
});

test("a trace opens the tunnel between two strangers, and the network view lists every node", async () => {
  const from = world.node(4);
  const to = strangerOf(from);
  const { network } = agentOf(strangerOf(to));
  const trace = await settled(network.trace({ from: from.name, to: to.name, namespace: "default" }));
  expect(trace).toMatchObject({ value: { paths: [{ nodeName: to.name, passes: true }] } });
  expect(areConnected(from, to)).toBe(true);
  const { nodes } = await settled(network.view("fleet"));
  expect(new Set(nodes.map(({ block }) => block)).size).toBe(28);
});

test.each(isLong ? ["dies", "restarts"] : ["restarts"])(
  "a stranger drops a replica before it stops, after the leader %s",
  async (name) => {
    // The replica moves away from the voters, so that the client has no tunnel to any of them.
    await runOn(defined(world.live.at(name.length), "a node"), name);
    const holder = strangerOf(leaderOf(name));
    await runOn(holder, name);
    await world.until(() => holdersOf(name).every((node) => node === holder), 8_000);
    const leader = leaderOf(name);
    const clients = strangersOf(leader);
    expect([clients.length > 0, leader === holder]).toEqual([true, false]);
    for (const client of clients) expect((await resolve(client, name)).ok).toBe(true);
    world.killAgent(leader);
    if (name === "restarts") await world.startAgent(leader);
    await world.until(() => membersOf(name).some((node) => memberOn(node, name)?.isLeader), 8_000);
    await settled(agentOf(leaderOf(name)).deployments.declare(specOf(name, { replicas: 0 }), nextRequest()));
    expect(await world.until(() => holdersOf(name).length === 0, 10_000, 5)).toBe(true);
    expect(clients.flatMap((client) => backendsOn(client, name))).toEqual([]);
  },
);

test.if(isLong)("two outbound-only strangers both get a tunnel to the relays of one", async () => {
  await closeWorld();
  await bootFleet({ behindNat: [16, 17, 18, 19, 20, 21, 22, 23] });
  await world.run(10_000);
  const relaysOf = (node: SimulatedNode) =>
    world.nodes.filter(({ id }) => agentOf(node).discovery.known(node.id)?.meta.relays?.includes(id));
  const pairs = world.nodes.flatMap((from) => strangersOf(from).map((to) => ({ from, to })));
  const { from, to } = defined(
    pairs.find(
      (one) => relaysOf(one.from).length > 0 && relaysOf(one.to).some((relay) => !hasPeer(one.from, relay)),
    ),
    "a node that lacks another's relay",
  );
  await settled(agentOf(from).network.trace({ from: from.name, to: to.name, namespace: "default" }));
  expect(relaysOf(to).every((relay) => areConnected(from, relay) && areConnected(to, relay))).toBe(true);
});

test.if(isLong)(
  "20 nodes lease each of 16 blocks once, and the other four report the full range",
  async () => {
    const fleet = new World({ ...world.options, nodes: 20, behindNat: [] });
    for (const node of fleet.nodes) node.replicaRange = { ...defaultRange, size: 1_024 };
    try {
      await fleet.boot();
      await fleet.run(10_000);
      const { nodes } = defined(
        await fleet.settle(agentOf(fleet.node(1)).network.view("fleet"), 5_000),
        "a view",
      );
      const blocks = nodes.flatMap(({ block }) => block ?? []);
      expect([blocks.length, new Set(blocks).size]).toEqual([16, 16]);
      expect(nodes.flatMap(({ problems }) => problems)).toEqual(
        Array(4).fill("the fleet has no free address block left"),
      );
    } finally {
      await fleet.close();
    }
  },
);

test("a node refuses more replicas than its small block can address", async () => {
  await closeWorld();
  await bootFleet({ nodes: 1, capacity: { cpuMillis: 64_000, memoryBytes: 2 ** 34 } });
  await apply(world.node(1), specOf("many", { replicas: 50 }));
  const refusal = await settled(agentOf(world.node(1)).deployments.declare(specOf("more"), nextRequest()));
  expect(JSON.stringify(refusal)).toContain("has reached the limit of 50 replicas");
});
