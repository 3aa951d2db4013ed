/** The readiness timeout of an update, for an image whose own health check has a start period. */
import { afterEach, expect, test } from "bun:test";
import { waitingProgram } from "../../src/adapters/runtimes/memory-machine.ts";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World } from "../world/world.ts";

let world: World;
/** The result of the health check. */
let exitCode = 1;
afterEach(() => world.close());

const key = { namespace: "default", name: "web" };
const deployments = () => defined(world.node(1).agent, "an agent").deployments;

async function view(): Promise<DeploymentView> {
  const found = await world.settle(deployments().inspect(key), 10_000);
  if (found?.ok !== true) throw new Error(JSON.stringify(found));
  return found.value;
}

const failure = async () => (await view()).rollout?.failure?.cause;

/** Starts an update whose health check fails. */
async function update(startPeriodMs: number): Promise<void> {
  exitCode = 1;
  world = new World({
    ...{ seed: 1, nodes: 1, link: lanLink, runtimeFailures: 0, log: logDefaults },
    programOf: ([name]) =>
      name === "check" ? { ...waitingProgram, endsAfterMs: 0, exitCode } : waitingProgram,
  });
  world.registry.healthChecks.set("web", { command: ["check"], startPeriodMs });
  await world.boot();
  for (const user of ["1", "2"]) {
    const probes = user === "1" ? {} : ({ asksImage: true } as const);
    const spec = { ...key, replicas: 1, template: singleContainer({ image: "web", user, probes }) };
    await world.settle(deployments().declare(spec, { requestId: user, createOnly: false }), 10_000);
    await world.run(20_000);
  }
}

test.each([
  [30_000, 300_000],
  [600_000, 690_000],
])("with a start period of %d ms, a version fails after %d ms", async (startPeriodMs, timeoutMs) => {
  await update(startPeriodMs);
  await world.run(timeoutMs - 40_000);
  expect(await failure()).toBeUndefined();
  await world.run(40_000);
  expect(await failure()).toContain("readiness probe failed");
});

test("a version that becomes healthy late in its start period succeeds", async () => {
  await update(600_000);
  await world.run(500_000);
  exitCode = 0;
  await world.run(300_000);
  const { running, spec, rollout } = await view();
  expect([running, spec.template.containers[0]?.user, rollout?.failure]).toEqual([1, "2", undefined]);
});
