/** Requests and queries for tests of placement, on the fleet of `storage/harness.ts`. */
import { expect } from "bun:test";
import { checked } from "../../src/cli/deployments/run/flags-to-spec.ts";
import type { WrittenFields } from "../../src/manifest/tables/field.ts";
import { defined } from "../../src/model/assert.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import { agent, world } from "../storage/harness.ts";

export const keyOf = (name: string) => ({ namespace: "default", name });

/** Resolves with the request's result, or rejects with its problem. */
export async function resultOf<T>(request: Promise<Outcome<T, Problem>>): Promise<T> {
  const outcome = defined(await world.settle(request, 20_000), "a response");
  if (!outcome.ok) throw new Error(outcome.error.message);
  return outcome.value;
}

/** Returns the name of the node of each running replica whose deployment's name starts with `prefix`. */
export function nodesOf(prefix: string): string[] {
  return world
    .running()
    .flatMap(({ deployment, node }) => (deployment.startsWith(`default/${prefix}`) ? node.name : []))
    .toSorted();
}

/** Declares a deployment, and waits until `running` of its replicas run. */
export async function deploy(
  name: string,
  replicas: number,
  fields: WrittenFields = {},
  running = replicas,
): Promise<void> {
  const spec = checked({ name, image: "web", replicas: `${replicas}`, ...fields }, "default");
  await resultOf(
    agent().deployments.declare(spec, { requestId: `at ${world.clock.now()}`, createOnly: false }),
  );
  expect(await world.until(() => nodesOf(name).length === running, 20_000)).toBe(true);
}
