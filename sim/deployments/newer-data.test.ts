/** Neither a failover nor a fleet with an older release starts the old image on data that a new one has opened. */
import { afterEach, expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { DeploymentSpec, Mount } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { oldestProtocol, protocolVersions } from "../../src/model/fleet/protocol.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { keyOf, resultOf } from "../scheduling/harness.ts";
import { agent, bootWorld, closeWorld, world } from "../storage/harness.ts";

afterEach(closeWorld);

const key = keyOf("db");
const own: Mount = { kind: "volume", volume: "data", target: "/data", readOnly: false, perReplica: true };
const options = () => ({ requestId: `at ${world.clock.now()}`, createOnly: false });
const inspect = (): Promise<DeploymentView> => resultOf(agent().deployments.inspect(key));

/** The image `job` crashes. */
async function declare(
  image: "web" | "job",
  mount: Mount,
  fields: Partial<DeploymentSpec> = {},
): Promise<void> {
  const template = singleContainer({ image, command: ["3"], mounts: [mount] }, { stopTimeoutMs: 1_000 });
  await resultOf(agent().deployments.declare({ ...key, replicas: 1, template, ...fields }, options()));
}

async function restartAs(index: number, versions: typeof protocolVersions): Promise<void> {
  const node = world.node(index);
  world.killAgent(node);
  node.protocolVersions = versions;
  await world.startAgent(node);
  await world.run(5_000);
}

test("a failure on data is logged only once all nodes know its flag, and is never rolled back", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  await restartAs(3, [oldestProtocol, oldestProtocol]);
  await declare("web", own);
  await world.run(15_000);
  await declare("job", own);
  await world.run(60_000);
  const mixed = await inspect();
  expect([mixed.rollout?.version, mixed.rollout?.failure]).toEqual([2, undefined]);
  await restartAs(3, protocolVersions);
  await world.run(60_000);
  expect((await inspect()).rollout).toMatchObject({ version: 2, failure: { version: 2 } });
});

test("during a pause, only a slot whose data the new image has opened restarts with that image", async () => {
  await bootWorld({ seed: 1, nodes: 3 });
  const fields = { replicas: 2, update: { onFailure: "pause" } } as const;
  await declare("web", own, fields);
  await world.run(15_000);
  await declare("job", own, fields);
  await world.run(60_000);
  const before = await inspect();
  expect(before.rollout?.status).toBe("paused");
  for (const { promise } of before.replicas) {
    await resultOf(agent().deployments.steer(key, { kind: "replace-replica", promise }, options()));
    await world.run(10_000);
  }
  const { replicas } = await inspect();
  expect(replicas.map(({ templateHash }) => templateHash === before.templateHash)).toEqual([false, true]);
  expect(replicas.filter(({ promise }) => before.replicas.some((one) => one.promise === promise))).toEqual(
    [],
  );
});

test("a failover beside a canary on common data starts the new image", async () => {
  await bootWorld({ seed: 1, nodes: 4 });
  const common: Mount = { kind: "bind", source: "/mnt/files", target: "/data", readOnly: false };
  const fields = { replicas: 3, update: { order: "start-first", watchMs: 600_000 } } as const;
  await declare("web", common, { replicas: 3, update: { order: "start-first" } });
  await world.run(15_000);
  await declare("job", common, fields);
  await world.run(1_000);
  const before = await inspect();
  const old = before.replicas.filter(({ templateHash }) => templateHash !== before.templateHash);
  const canary = before.replicas.find((one) => !old.includes(one));
  assert(canary !== undefined && before.rollout?.failure === undefined, "the canary is on trial");
  const { nodeName } = defined(
    old.find(({ replica, node }) => replica < 2 && node !== canary.node),
    "an old replica",
  );
  world.powerOff(
    defined(
      world.nodes.find(({ name }) => name === nodeName),
      "its node",
    ),
  );
  await world.run(20_000);
  const added = (await inspect()).replicas.filter(({ promise }) =>
    before.replicas.every((one) => one.promise !== promise),
  );
  expect(new Set(added.map(({ templateHash }) => templateHash))).toEqual(new Set([before.templateHash]));
});
