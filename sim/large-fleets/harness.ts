/** The shared setup of the tests that run whole agents with partial views. */
import { expect } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { agentOf, bootWorld, world } from "../storage/harness.ts";
import { templateOf } from "../workloads/profile.ts";
import type { SimulatedNode, WorldOptions } from "../world/world.ts";

export { agentOf, closeWorld, codeOf, log, world } from "../storage/harness.ts";

let requests = 0;

/** Boots `world`, by default with 24 nodes and a view size of 10. `closeWorld` stops it. */
export async function bootFleet(options: Partial<WorldOptions> = {}): Promise<void> {
  requests = 0;
  await bootWorld({ seed: 1, nodes: 24, viewSize: 10, ...options });
}

/** Returns the options of a write, with a new request ID. */
export const nextRequest = () => ({ requestId: `request-${++requests}`, createOnly: false });

export const keyOf = (name: string) => ({ namespace: "default", name });

/** Advances time until the promise settles. Throws its error, or an error on timeout. */
export async function settled<T>(promise: Promise<T>, limitMs = 10_000): Promise<T> {
  defined(await world.settle(Promise.allSettled([promise]), limitMs), "a response in time");
  return promise;
}

export const knows = (node: SimulatedNode, other: SimulatedNode): boolean =>
  node.agent?.discovery.sample().some(({ id }) => id === other.id) === true;

/** Returns whether two nodes are too far apart on the ring of live nodes to be in each other's leaf set. */
export function areFarApart(a: SimulatedNode, b: SimulatedNode): boolean {
  const ring = [...new Set([...world.live, a, b].map(({ id }) => id))].toSorted();
  const steps = Math.abs(ring.indexOf(a.id) - ring.indexOf(b.id));
  return Math.min(steps, ring.length - steps) > Math.ceil(((world.options.viewSize ?? Infinity) * 7) / 12);
}

/** Returns the live nodes that share neither a leaf set nor a subscription with any of `nodes`. */
export function strangersOf(...nodes: readonly SimulatedNode[]): readonly SimulatedNode[] {
  return world.live.filter((other) =>
    nodes.every((node) => areFarApart(node, other) && !knows(node, other) && !knows(other, node)),
  );
}

export const strangerOf = (...nodes: readonly SimulatedNode[]): SimulatedNode =>
  defined(strangersOf(...nodes)[0], "a node outside the views");

export function specOf(name: string, more: Partial<DeploymentSpec> = {}): DeploymentSpec {
  return { ...keyOf(name), replicas: 1, template: templateOf("web", 0), ...more };
}

/** Returns the node of each running replica. */
export function holdersOf(name: string, namespace = "default"): readonly SimulatedNode[] {
  const running = world.running().filter(({ deployment }) => deployment === `${namespace}/${name}`);
  return [...new Map(running.map(({ promise, node }) => [promise, node])).values()];
}

export const memberOn = (node: SimulatedNode, name: string, namespace = "default") =>
  node.agent?.cohorts().find(({ record }) => record.namespace === namespace && record.name === name);

export const membersOf = (name: string, namespace = "default"): readonly SimulatedNode[] =>
  world.live.filter((node) => memberOn(node, name, namespace) !== undefined);

export const leaderOf = (name: string, namespace = "default"): SimulatedNode =>
  defined(
    world.live.find((node) => memberOn(node, name, namespace)?.isLeader),
    "a leader",
  );

/** Declares a deployment through a node, and waits until it has a leader and `count` replicas run. */
export async function apply(via: SimulatedNode, spec: DeploymentSpec, count = spec.replicas): Promise<void> {
  const outcome = await settled(agentOf(via).deployments.declare(spec, nextRequest()));
  expect(outcome.ok ? undefined : outcome.error).toBeUndefined();
  const hasLeader = () => world.live.some((node) => memberOn(node, spec.name, spec.namespace)?.isLeader);
  await world.until(() => hasLeader() && holdersOf(spec.name, spec.namespace).length === count, 15_000);
  expect(holdersOf(spec.name, spec.namespace).length).toBe(count);
}

/** Waits until the deployment's replicas run on exactly these nodes. */
export async function runsOn(name: string, nodes: readonly SimulatedNode[], limitMs = 15_000): Promise<void> {
  const names = (all: readonly SimulatedNode[]): string =>
    all
      .map((node) => node.name)
      .toSorted()
      .join();
  await world.until(() => names(holdersOf(name)) === names(nodes), limitMs);
  expect(names(holdersOf(name))).toBe(names(nodes));
}

export async function label(nodes: readonly SimulatedNode[], name: string): Promise<void> {
  const change = { labels: { [name]: "yes" }, taints: {} };
  for (const node of nodes)
    expect((await settled(agentOf(node).fleet.labelsAndTaints.change(node.id, change))).ok).toBe(true);
  await world.run(500);
}

export async function inspect(via: SimulatedNode, name: string) {
  const view = await settled(agentOf(via).deployments.inspect(keyOf(name)));
  assert(view.ok, JSON.stringify(view));
  return view.value;
}
