/** The leader's verdict on a new version, across changes of the leader. */
import { afterEach, expect, test } from "bun:test";
import { runsCurrentVersion, versionWorks } from "../../src/client/waiting/working.ts";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { trialMsDefault } from "../../src/model/deployment/trial.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";

afterEach(closeWorld);

const key = keyOf("web");
const inspect = (): Promise<DeploymentView> => resultOf(agent().deployments.inspect(key));

/** The image `job` crashes after 2 s. */
async function start(image: "web" | "job"): Promise<void> {
  await bootWorld({ seed: 1, nodes: 4 });
  const template = singleContainer({ image, command: ["3"] }, { stopTimeoutMs: 1_000 });
  await resultOf(
    agent().deployments.declare({ ...key, replicas: 3, template }, { requestId: "1", createOnly: false }),
  );
  expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
}

async function update(image: "web" | "job", replicas = 3): Promise<void> {
  const requestId = `at ${world.clock.now()}`;
  const template = singleContainer({ image, command: ["3", requestId] }, { stopTimeoutMs: 1_000 });
  const spec = { ...key, replicas, template, update: { strategy: "recreate" } } as const;
  await resultOf(agent().deployments.declare(spec, { requestId, createOnly: false }));
}

async function powerOffLeader(): Promise<void> {
  const { steward } = await inspect();
  world.powerOff(
    defined(
      world.nodes.find(({ id }) => id === steward),
      "the leader",
    ),
  );
  await world.run(3_000);
}

/** Returns the time until the version works, or Infinity if it does not within a minute. */
async function timeUntilWorking(): Promise<number> {
  const beganAt = world.clock.now();
  while (!versionWorks(await inspect())) {
    if (world.clock.now() - beganAt > 60_000) return Infinity;
    await world.run(100);
  }
  return world.clock.now() - beganAt;
}

test("a first version works once it has run for the trial", async () => {
  await start("web");
  expect(Math.abs((await timeUntilWorking()) - trialMsDefault)).toBeLessThan(500);
  expect((await inspect()).rollout?.status).toBe("done");
});

test("a new leader repeats an unfinished trial", async () => {
  await start("web");
  await world.run(1_000);
  await powerOffLeader();
  expect((await inspect()).rollout?.status).toBe("under-way");
  expect(await timeUntilWorking()).toBeLessThan(trialMsDefault);
});

test("a crashing version never works, with either leader", async () => {
  await start("job");
  expect(await timeUntilWorking()).toBe(Infinity);
  await powerOffLeader();
  expect(await timeUntilWorking()).toBe(Infinity);
});

test("a version that was applied without replicas gets its trial when it first runs", async () => {
  await start("web");
  await world.run(15_000);
  await update("web", 0);
  await world.run(15_000);
  const { spec, rollout } = await inspect();
  expect(rollout?.status).toBe("done");
  await resultOf(
    agent().deployments.declare({ ...spec, replicas: 3 }, { requestId: "2", createOnly: false }),
  );
  expect(await timeUntilWorking()).toBeWithin(trialMsDefault, 2 * trialMsDefault);
});

test("a version that is replaced during its trial is no target for a rollback", async () => {
  await start("web");
  await world.run(15_000);
  const { templateHash } = await inspect();
  await update("job");
  while (!runsCurrentVersion(await inspect())) await world.run(100);
  await update("job");
  await world.run(60_000);
  const view = await inspect();
  expect(view.templateHash).toBe(templateHash);
  expect(view.rollout?.former.map(({ outcome }) => outcome)).toEqual(["replaced", "failed"]);
});

test("a failover starts no trial of a version that works", async () => {
  await start("web");
  await world.run(15_000);
  await powerOffLeader();
  expect(await timeUntilWorking()).toBeLessThan(500);
});

const outcomes = async () => (await inspect()).rollout?.former.map(({ outcome }) => outcome);

test("a first version that is replaced during a faultless trial stays the fallback", async () => {
  await start("web");
  while (!runsCurrentVersion(await inspect())) await world.run(100);
  await update("web");
  expect(await outcomes()).toEqual(["ran"]);
});

test("a crashing first or second version is no target for a rollback, even if it is up when it is replaced", async () => {
  await start("job");
  for (const image of ["job", "web"] as const) {
    await world.run(4_000);
    while (!runsCurrentVersion(await inspect())) await world.run(100);
    await update(image);
  }
  expect(await outcomes()).toEqual(["replaced", "replaced"]);
});

test("a version that a held update replaces during its trial is no target for a rollback", async () => {
  await start("web");
  const { spec } = await inspect();
  const { deployments } = agent();
  const db = { ...spec, ...keyOf("db") };
  const { templateHash, epoch, index } = await resultOf(
    deployments.declare(db, { requestId: "db", createOnly: false }),
  );
  await world.run(15_000);
  await update("job");
  while (!runsCurrentVersion(await inspect())) await world.run(100);
  const name = `${db.namespace}/db` as const;
  const held = {
    ...spec,
    template: { ...spec.template, stopTimeoutMs: 2_000 },
    after: { [name]: "ready" },
  } as const;
  const afterVersions = { [name]: { templateHash, epoch, index } };
  await resultOf(deployments.declare(held, { requestId: "held", createOnly: false, afterVersions }));
  await world.run(15_000);
  expect(await outcomes()).toEqual(["ran", "replaced"]);
});
