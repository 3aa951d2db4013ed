/** Alias maps and subdomains in a fleet: backends, agent restarts and replica numbers. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { decode, encode } from "dns-packet";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import type { Reach } from "../../src/model/network/reach.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

let world: World;
beforeEach(async () => {
  world = new World({ seed: 45, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
});
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

async function declare(name: string, replicas: number, more: Partial<DeploymentSpec> = {}): Promise<void> {
  const { deployments } = defined(world.live[0]?.agent, "an agent");
  const spec = { namespace: "default", name, replicas, template: templateOf(name, 0), ...more };
  const options = { requestId: `${name} ${world.clock.now()}`, createOnly: false };
  const response = await world.settle(deployments.declare(spec, options), 10_000);
  assert(response?.ok === true, JSON.stringify(response));
}

function mappedTo(target: number): Reach {
  return { aliasMaps: [{ name: "web", ports: [{ port: 80, target, protocol: "tcp" }] }] };
}

function targetsAt({ routes }: SimulatedNode): string {
  return [...routes.aliases.values()]
    .flatMap(({ ports }) => ports.flatMap(({ backends }) => backends.map(({ target }) => target)))
    .join();
}

async function untilTargets(targets: string): Promise<void> {
  await world.until(() => world.live.every((node) => targetsAt(node) === targets), 20_000);
  expect(new Set(world.live.map(targetsAt))).toEqual(new Set([targets]));
}

const promises = (): readonly string[] => world.running().map(({ promise }) => promise);

test("every node follows changes of an alias map, which replace no replica", async () => {
  await declare("web", 2, mappedTo(1));
  await declare("canary", 1, mappedTo(2));
  await untilTargets("2,1,1");
  const before = promises();
  await declare("web", 2, mappedTo(3));
  await untilTargets("2,3,3");
  await declare("canary", 1);
  await untilTargets("3,3");
  await declare("web", 2, { aliasMaps: [{ name: "web", each: true }] });
  await untilTargets("");
  expect(promises()).toEqual(before);
});

test("a restarted agent keeps an alias's backends while only a stopped member is known", async () => {
  await declare("canary", 0, mappedTo(2));
  await declare("web", 4, mappedTo(1));
  await untilTargets("1,1,1,1");
  await world.run(2_000);
  const seen = new Set<string>();
  world.afterEvent = () => world.nodes.forEach((node) => seen.add(targetsAt(node)));
  for (const node of world.nodes) {
    world.killAgent(node);
    await world.startAgent(node);
    await world.run(5_000);
  }
  await untilTargets("1,1,1,1");
  expect(seen).not.toContain("");
});

test("replicas with a subdomain keep their numbers in an update, a drain and a scale-down", async () => {
  const version = (number: number) => ({ template: { ...templateOf("web", number), subdomain: "peers" } });
  const numbers = (): readonly number[] =>
    world
      .running()
      .map(({ replica }) => replica)
      .toSorted();
  const untilReplaced = async (old: readonly string[]): Promise<void> => {
    const isDone = () => promises().length === 3 && !promises().some((one) => old.includes(one));
    expect(await world.until(isDone, 120_000)).toBe(true);
    await world.run(1_000);
    expect(numbers()).toEqual([0, 1, 2]);
  };
  const drainFirst = async (): Promise<string> => {
    const { node, promise } = defined(
      world.running().find(({ replica }) => replica === 0),
      "replica 0",
    );
    await world.settle(
      defined(node.agent, "an agent").fleet.availabilities.set(node.name, "draining"),
      5_000,
    );
    return promise;
  };
  await declare("db", 3, version(0));
  await untilReplaced([]);
  const old = promises();
  await declare("db", 3, version(1));
  await untilReplaced(old);
  await untilReplaced([await drainFirst()]);
  // Without a subdomain, a scale-down would drop the number that is not running.
  await drainFirst();
  expect(await world.until(() => !numbers().includes(0), 20_000, 1)).toBe(true);
  await declare("db", 2, version(1));
  await world.run(15_000);
  expect(numbers()).toEqual([0, 1]);
});

async function putAlias(alias: string): Promise<void> {
  const { documents } = defined(world.live[0]?.agent, "an agent");
  const spec = { namespace: "default", name: alias.replace(/=.*/, ""), content: "", alias };
  expect(await world.settle(documents.put(spec, { requestId: alias }), 10_000)).toMatchObject({ ok: true });
  await world.run(1_000);
}

/** Returns each live node's answer. */
async function answers(name: string): Promise<readonly string[]> {
  const packet = encode({ questions: [{ name: `${name}.default.svc.cluster.local`, type: "A" }] });
  const queries = world.live.map(({ questions }) =>
    questions.query({ packet, from: "10.208.0.9", isStream: false }),
  );
  return defined(await world.settle(Promise.all(queries), 10_000), "the responses").map((response) => {
    const { flags = 0, answers: records = [] } = decode(Buffer.from(response ?? []));
    return (flags & 15) === 0
      ? records.map((one) => "data" in one && one.data).join()
      : `error ${flags & 15}`;
  });
}

test("a document's alias keeps its address while deployments come and go, and agents restart", async () => {
  await putAlias("web");
  const addresses = await answers("web");
  expect(addresses).toEqual(Array(4).fill(expect.stringMatching(/^10\.223\./)));
  await declare("blue", 1, mappedTo(1));
  await untilTargets("1");
  expect(await answers("web")).toEqual(addresses);
  await declare("blue", 1);
  await untilTargets("");
  for (const node of world.nodes) {
    world.killAgent(node);
    await world.startAgent(node);
    await world.run(5_000);
    expect(await answers("web")).toEqual(addresses);
  }
  const { documents } = defined(world.live[0]?.agent, "an agent");
  await world.settle(
    documents.delete({ namespace: "default", name: "web" }, { requestId: "delete" }),
    10_000,
  );
  await world.run(2_000);
  expect(await answers("web")).toEqual(Array(4).fill("error 3"));
});

test("a document's CNAME record is followed, and a loop ends in SERVFAIL", async () => {
  await putAlias("db=old.default.svc.cluster.local");
  await putAlias("old=192.0.2.7");
  expect(await answers("db")).toContain("old.default.svc.cluster.local,192.0.2.7");
  expect(await answers("other.db")).toContain("error 3");
  await putAlias("old=db.default.svc.cluster.local");
  expect(await answers("db")).toContain("error 2");
});

test("the deployments of an alias share its published port, which no other deployment gets", async () => {
  const publishing = (name: string): Reach => ({
    aliasMaps: [{ name, ports: [{ port: 80, target: 1, protocol: "tcp", published: [30_080] }] }],
  });
  await declare("web", 1, publishing("web"));
  await untilTargets("1");
  await declare("canary", 1, publishing("web"));
  await untilTargets("1,1");
  for (const { routes } of world.live)
    expect([...routes.services.values()].flatMap(({ ports }) => ports)).toMatchObject([
      { alias: { port: 80 } },
    ]);
  await expect(declare("other", 1, publishing("other"))).rejects.toThrow("cannot publish");
  await expect(declare("web", 1, { ...publishing("web"), namespace: "test" })).rejects.toThrow(
    "cannot publish",
  );
});

test("a local alias has only the replicas on the client's node", async () => {
  await declare("web", 1, { aliasMaps: [{ name: "web", ...mappedTo(1).aliasMaps?.[0], local: true }] });
  await world.run(10_000);
  expect(world.live.filter((node) => targetsAt(node) === "1").map(({ name }) => name)).toEqual([
    world.running()[0]?.node.name ?? "",
  ]);
});
