/** The shared setup of the tests that run on one fleet each. */
import { expect } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World, type SimulatedNode, type WorldOptions } from "../world/world.ts";

/** The current test's fleet, and its trace. */
export let world: World;
export let log: string[];

export async function bootWorld(
  options: Pick<WorldOptions, "seed" | "nodes"> & Partial<WorldOptions>,
): Promise<void> {
  log = [];
  const trace = (line: string): void => void log.push(line);
  world = new World({ link: lanLink, runtimeFailures: 0, log: logDefaults, trace, ...options });
  await world.boot();
}

/** Stops the fleet, and checks that no agent failed or logged a test's password. */
export async function closeWorld(): Promise<void> {
  await world.close();
  expect(world.failures).toEqual([]);
  expect(log.join()).not.toContain("hunter");
}

export const agentOf = (node: SimulatedNode) => defined(node.agent, "an agent");
export const agent = () => defined(world.live[0]?.agent, "an agent");
export const codeOf = (outcome: Outcome<unknown, Problem>): string =>
  outcome.ok ? "ok" : outcome.error.code;
