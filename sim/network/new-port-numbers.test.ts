/** Routes during an update that changes an alias's target port, and that stops halfway. */
import { afterEach, expect, test } from "bun:test";
import { endpointsOf } from "../../src/core/cohort/endpoints.ts";
import { defined } from "../../src/model/assert.ts";
import type { UpdatePolicy } from "../../src/model/deployment/update-policy.ts";
import { networkDifference } from "../checkers/network.ts";
import { WriteLedger } from "../checkers/writes.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, agentOf, bootWorld, closeWorld, world } from "../storage/harness.ts";
import { pushBuild } from "../workloads/moving-tags.ts";
import { templateOf } from "../workloads/profile.ts";

const key = keyOf("web");
afterEach(closeWorld);

async function release(version: number, target: number, update: UpdatePolicy): Promise<void> {
  const aliasMaps = [{ name: "all", ports: [{ port: 80, target, protocol: "tcp" } as const] }];
  const spec = { ...key, replicas: 4, template: templateOf("web", version), aliasMaps, update };
  const requestId = `at ${world.clock.now()}`;
  await resultOf(agent().deployments.declare(spec, { requestId, createOnly: false }));
  await world.run(40_000);
}

/** Checks that the alias leads to this port of these replicas, and that N2 accepts the routes. */
function expectRoutes(target: number, slots: readonly number[]): void {
  const ledger = new WriteLedger(world);
  const { deployment, aliasMaps } = endpointsOf(defined(ledger.activeCohort("web"), "the cohort"));
  expect(aliasMaps?.[0]?.ports).toMatchObject([{ target }]);
  for (const { routes } of world.live)
    expect(routes.services.get(deployment)?.replicas.map(({ replica }) => replica)).toEqual([...slots]);
  expect(networkDifference(world, ledger, ["web"])).toBeUndefined();
}

async function updateHalfway(): Promise<void> {
  await release(1, 9090, { partition: 3 });
  expectRoutes(8080, [0, 1, 2]);
  await release(1, 9090, { partition: 2 });
  // A replacement starts in a free slot, before its original stops.
  expectRoutes(9090, [3, 4]);
  expect(world.running()).toHaveLength(4);
}

test("an alias leads to the old replicas until as many new ones are ready", async () => {
  await bootWorld({ seed: 1, nodes: 4 });
  await release(0, 8080, {});
  await updateHalfway();
});

test("a replica with another image digest has the ports of its version", async () => {
  await bootWorld({ seed: 1, nodes: 4 });
  for (const [index, node] of world.live.entries()) {
    pushBuild(world, "web", index + 1);
    await world.settle(Array.fromAsync(agentOf(node).images.pull("web", { pull: "always" })), 1_000);
  }
  await release(0, 8080, { strategy: "manual" });
  const { replicas, templateHash } = await resultOf(agent().deployments.inspect(key));
  expect(replicas.filter((one) => one.templateHash !== templateHash)).toHaveLength(3);
  await updateHalfway();
});
