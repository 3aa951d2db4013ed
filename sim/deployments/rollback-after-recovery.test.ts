/**
 * Rollback after all voters are lost. The directory nodes recover the deployment, and know the version to
 * roll back to for as long as the new version can still fail.
 */
import { expect, test } from "bun:test";
import { versionWorks } from "../../src/client/waiting/working.ts";
import { defined } from "../../src/model/assert.ts";
import type { ReplicaTemplate } from "../../src/model/deployment/spec.ts";
import { exposuresOf } from "../../src/model/network/exposure.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { failingTemplate, templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const options = { runtimeFailures: 0, log: logDefaults, recoverAfterMs: 3_000 };
const deploymentsOf = (world: World) => defined(world.live[0]?.agent, "an agent").deployments;

async function declare(world: World, template: ReplicaTemplate, requestId: string): Promise<void> {
  const asked = deploymentsOf(world).declare(
    { ...key, replicas: 1, template },
    { requestId, createOnly: false },
  );
  expect(await world.settle(asked, 10_000)).toMatchObject({ ok: true });
}

/**
 * Declares a second version, loses all voters `afterMs` later, and returns the deployment a minute after
 * that. A third version is declared at the recovery, before its replica can start.
 */
async function afterTheLoss(
  second: ReplicaTemplate,
  afterMs: number,
  third?: ReplicaTemplate,
  first = templateOf("web", 1),
) {
  const world = new World({ seed: 3, nodes: 5, link: lanLink, ...options });
  try {
    await world.boot();
    await declare(world, first, "first");
    await world.run(15_000);
    await declare(world, second, "second");
    await world.run(afterMs);
    for (const node of world.live) if (node.agent?.cohorts().length !== 0) world.powerOff(node);
    if (third !== undefined) {
      world.runtimeFailures = 1;
      await world.until(
        () => world.live.some(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader)),
        60_000,
      );
      await declare(world, third, "third");
      world.runtimeFailures = 0;
    }
    await world.run(60_000);
    const response = await world.settle(deploymentsOf(world).inspect(key), 10_000);
    const view = defined(response?.ok === true ? response.value : undefined, "a view");
    expect([view.epoch, view.running, world.failures]).toEqual([2, 1, []]);
    return view;
  } finally {
    await world.close();
  }
}

test("a failing version that had not run yet is still rolled back", async () => {
  const { spec, rollout } = await afterTheLoss(failingTemplate(), 500);
  expect(spec.template).toEqual({ ...templateOf("web", 1), reach: [] });
  expect(rollout?.failure?.version).toBe(2);
});

test("a private port that only the restored version has is private again", async () => {
  const web = templateOf("web", 1);
  const ports = [{ container: 80, published: 5_432, protocol: "tcp" }] as const;
  const first = { ...web, containers: web.containers.map((one) => ({ ...one, ports })) };
  const { spec } = await afterTheLoss(failingTemplate(), 500, undefined, first);
  expect(exposuresOf(spec).get("5432/tcp")).toBe("private");
});

test("a version that was already stable is not subject to rollback again", async () => {
  const { spec, rollout } = await afterTheLoss(templateOf("web", 2), 20_000);
  expect(spec.template).toEqual({ ...templateOf("web", 2), reach: [] });
  expect(rollout?.former ?? []).toEqual([]);
});

test("a recovered version that never ran is no target for a rollback", async () => {
  const world = new World({ seed: 3, nodes: 5, link: lanLink, ...options });
  try {
    await world.boot();
    await declare(world, failingTemplate(), "first");
    await world.run(15_000);
    for (const node of world.live) if (node.agent?.cohorts().length !== 0) world.powerOff(node);
    await world.run(60_000);
    await declare(world, { ...failingTemplate(), stopTimeoutMs: 1_234 }, "second");
    await world.run(60_000);
    const response = await world.settle(deploymentsOf(world).inspect(key), 10_000);
    expect(response).toMatchObject({
      value: {
        epoch: 2,
        spec: { template: { stopTimeoutMs: 1_234 } },
        rollout: { former: [{ outcome: "replaced" }] },
      },
    });
  } finally {
    await world.close();
  }
});

test("a failing version is rolled back if it was applied before the recovered version ran again", async () => {
  const { spec } = await afterTheLoss(templateOf("web", 2), 20_000, failingTemplate());
  expect(spec.template).toEqual({ ...templateOf("web", 2), reach: [] });
});

test("a recovered version gets its whole trial", async () => {
  const world = new World({ seed: 3, nodes: 5, link: lanLink, ...options });
  try {
    await world.boot();
    await declare(world, templateOf("web", 1), "first");
    await world.run(15_000);
    for (const node of world.live) if (node.agent?.cohorts().length !== 0) world.powerOff(node);
    const isRunning = (): boolean =>
      world.live.some(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader)) &&
      world.running().length === 1;
    expect(await world.until(isRunning, 60_000)).toBe(true);
    const works = async (): Promise<boolean> => {
      const response = await world.settle(deploymentsOf(world).inspect(key), 10_000);
      return versionWorks(defined(response?.ok === true ? response.value : undefined, "a view"));
    };
    await world.run(3_000);
    expect(await works()).toBe(false);
    await world.run(5_000);
    expect(await works()).toBe(true);
  } finally {
    await world.close();
  }
});
