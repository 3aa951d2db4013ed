/**
 * Rollback after all voters are lost. The directory nodes recover the deployment, and know the version to
 * roll back to for as long as the new version can still fail.
 */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { ReplicaTemplate } from "../../src/model/deployment/spec.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { failingTemplate, templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

/**
 * Declares a second version, loses all voters `afterMs` later, and returns the deployment a minute after
 * that.
 */
async function afterTheLoss(second: ReplicaTemplate, afterMs: number) {
  const options = { runtimeFailures: 0, log: logDefaults, recoverAfterMs: 3_000 };
  const world = new World({ seed: 3, nodes: 5, link: lanLink, ...options });
  const deployments = () => defined(world.live[0]?.agent, "an agent").deployments;
  const declare = async (template: ReplicaTemplate, requestId: string) => {
    const asked = deployments().declare({ ...key, replicas: 1, template }, { requestId, createOnly: false });
    expect(await world.settle(asked, 10_000)).toMatchObject({ ok: true });
  };
  try {
    await world.boot();
    await declare(templateOf("web", 1), "first");
    await world.run(15_000);
    await declare(second, "second");
    await world.run(afterMs);
    for (const node of world.live) if (node.agent?.cohorts().length !== 0) world.powerOff(node);
    await world.run(60_000);
    const response = await world.settle(deployments().inspect(key), 10_000);
    const view = defined(response?.ok === true ? response.value : undefined, "a view");
    expect([view.epoch, view.running, world.failures]).toEqual([2, 1, []]);
    return view;
  } finally {
    await world.close();
  }
}

test("a failing version that had not run yet is still rolled back", async () => {
  const { spec, rollout } = await afterTheLoss(failingTemplate(), 500);
  expect(spec.template).toEqual(templateOf("web", 1));
  expect(rollout?.failure?.version).toBe(2);
});

test("a version that was already stable is not subject to rollback again", async () => {
  const { spec, rollout } = await afterTheLoss(templateOf("web", 2), 20_000);
  expect(spec.template).toEqual(templateOf("web", 2));
  expect(rollout?.former ?? []).toEqual([]);
});
