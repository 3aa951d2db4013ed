/** Alias maps and subdomains in a fleet: backends, agent restarts and replica numbers. */
import { afterEach, beforeEach, expect, test } from "bun:test";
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
