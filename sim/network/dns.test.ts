/** DNS resolution for replicas, on nodes that are not otherwise involved in the deployment. */
import { expect, test } from "bun:test";
import { decode, encode } from "dns-packet";
import { assert, defined } from "../../src/model/assert.ts";
import type { Reach } from "../../src/model/network/reach.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

async function declare(world: World, name: string, replicas: number, reach: Reach = {}): Promise<void> {
  const { deployments } = defined(world.live[0]?.agent, "an agent");
  const spec = { namespace: "default", name, replicas, template: templateOf(name, 0), ...reach };
  const response = await world.settle(
    deployments.declare(spec, { requestId: `${name} ${world.clock.now()}`, createOnly: false }),
    10_000,
  );
  assert(response?.ok === true, JSON.stringify(response));
}

async function resolve(world: World, node: SimulatedNode, name: string) {
  return world.settle(defined(node.agent, "an agent").network.resolve(name, "default"), 5_000);
}

const followed = (node: SimulatedNode): number => node.agent?.endpointsDriver.all().length ?? 0;

test("a node that resolves a deployment subscribes to it for as long as it runs replicas, also across restarts", async () => {
  const world = new World({ seed: 5, nodes: 6, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await declare(world, "web", 1);
    const asker = defined(
      world.nodes.find(({ agent }) => agent?.cohorts().length === 0),
      "a node outside the cohort",
    );
    const found = await resolve(world, asker, "web");
    expect(found).toMatchObject({ ok: true, value: { namespace: "default", name: "web", isFresh: true } });
    expect(await resolve(world, asker, "nobody")).toMatchObject({ ok: false, error: { code: "not-found" } });
    expect(await resolve(world, asker, "example.com")).toMatchObject({ ok: false });
    expect(followed(asker)).toBe(2);
    // The node has no replicas that could query again, so the subscription expires.
    await world.run(50_000);
    expect(followed(asker)).toBe(0);

    await declare(world, "many", 6);
    expect(await world.until(() => world.running().length === 7, 10_000)).toBe(true);
    const address = JSON.stringify(found?.ok === true && found.value.records);
    const again = await resolve(world, asker, "web");
    expect(JSON.stringify(again?.ok === true && again.value.records)).toBe(address);
    await world.run(60_000);
    expect(followed(asker)).toBe(1);
    world.killAgent(asker);
    await world.startAgent(asker);
    await world.run(1_000);
    expect(followed(asker)).toBe(1);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a replica's DNS query is answered, by the next agent if none is running", async () => {
  const world = new World({ seed: 6, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await declare(world, "web", 1);
    await declare(world, "db", 1);
    expect(await world.until(() => world.running().length === 2, 10_000)).toBe(true);
    await world.run(1_000);
    const web = defined(
      world.running().find(({ node }) => node.network.attachments.size > 0),
      "a replica",
    );
    const [endpoint] = [...web.node.network.attachments.values()].map((one) => one.endpoint);
    const ask = (name: string) => {
      const packet = encode({ type: "query", id: 7, questions: [{ name, type: "A" }] });
      return web.node.questions.query({ packet, from: defined(endpoint, "its link").ipv6, isStream: false });
    };
    const reported = async (name: string) =>
      decode(Buffer.from((await world.settle(ask(name), 5_000)) ?? [])).answers?.map(
        (one) => "data" in one && one.data,
      );
    const service = await reported("db");
    expect(service).toEqual([expect.stringMatching(/^10\.223\./)]);
    world.killAgent(web.node);
    const asked = ask("db.default.muster.internal");
    await world.startAgent(web.node);
    const response = decode(Buffer.from((await world.settle(asked, 5_000)) ?? []));
    expect(response.answers).toMatchObject([{ data: service?.[0] }]);
  } finally {
    await world.close();
  }
});

test("a name resolves to the address families that its replicas listen on, even if they start listening late", async () => {
  const world = new World({ seed: 7, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await declare(world, "web", 2);
    expect(await world.until(() => world.running().length === 2, 10_000)).toBe(true);
    const asker = world.node(1);
    const types = async (): Promise<string> => {
      const found = await resolve(world, asker, "web");
      return found?.ok === true ? found.value.records.map(({ type }) => type).join(" ") : "none";
    };
    const listen = (...families: readonly ("ipv4" | "ipv6")[]): void => {
      for (const { network } of world.nodes)
        for (const id of network.attachments.keys())
          network.listeners.set(id, [{ port: 80, protocol: "tcp", families }]);
    };
    await world.run(5_000);
    expect(await types()).toBe("A AAAA");
    listen("ipv4");
    await world.run(10_000);
    expect(await types()).toBe("A");
    // The restarted agent scans the listeners again, and has no change to report to the cohort.
    const indexes = () =>
      world.live.map(({ agent }) => agent?.endpointsDriver.all().map((one) => one.endpoints?.index));
    const before = indexes();
    const [holder] = world.running();
    world.killAgent(defined(holder, "a replica").node);
    await world.startAgent(defined(holder, "a replica").node);
    await world.run(40_000);
    expect(await types()).toBe("A");
    expect(indexes()[0]).toEqual(before[0]);
    listen("ipv4", "ipv6");
    await world.run(40_000);
    expect(await types()).toBe("A AAAA");
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a replica can resolve names in its own namespace from the start, whatever its node resolved before", async () => {
  const world = new World({ seed: 7, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await declare(world, "web", 3);
    expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
    const [first, ...others] = world.live;
    const { deployments } = defined(first?.agent, "an agent");
    for (const node of others) await resolve(world, node, "example.com");
    const spec = { namespace: "shop", name: "db", replicas: 3, template: templateOf("db", 0) };
    void deployments.declare(spec, { requestId: "db", createOnly: true });
    expect(await world.until(() => world.running().length === 6, 1_500)).toBe(true);
    for (const { agent } of others) {
      const found = defined(agent, "an agent").network.resolve("db", "shop");
      expect(await world.settle(found, 5_000)).toMatchObject({ ok: true, value: { name: "db" } });
    }
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("an alias resolves on all nodes, also right after an agent restart, until it is removed", async () => {
  const world = new World({ seed: 8, nodes: 6, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    await declare(world, "db", 1, { aliases: ["database", "my_db"] });
    await declare(world, "web", 1);
    expect(await world.until(() => world.running().length === 2, 10_000)).toBe(true);
    const before = world.running().map(({ promise }) => promise);
    const owners = (alias: string) =>
      Promise.all(
        world.live.map(async (node) => {
          const found = await resolve(world, node, alias);
          return found?.ok === true ? found.value.name : found?.error.code;
        }),
      );
    await world.run(1_000);
    for (const alias of ["database", "my_db"]) expect(await owners(alias)).toEqual(Array(6).fill("db"));
    const asker = defined(
      world.nodes.find(({ agent }) => agent?.cohorts().length === 0),
      "a node outside the cohort",
    );
    world.killAgent(asker);
    await world.startAgent(asker);
    expect(await resolve(world, asker, "my_db")).toMatchObject({ ok: true, value: { name: "db" } });
    // Remove the alias while an agent that knows it is down.
    world.killAgent(asker);
    await declare(world, "db", 1, { aliases: ["data"] });
    await declare(world, "database", 1);
    await world.startAgent(asker);
    await world.run(5_000);
    expect(await owners("my_db")).toEqual(Array(6).fill("not-found"));
    expect(await owners("database")).toEqual(Array(6).fill("database"));
    expect(world.running().map(({ promise }) => promise)).toEqual(expect.arrayContaining(before));
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
