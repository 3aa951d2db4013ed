/** A simulated fleet with one deployment that may sleep. Test files pass `closeWorld` to `afterEach`. */
import { expect } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { SleepMode } from "../../src/model/deployment/sleep.ts";
import type { ContainerTemplate, DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { SleepChecker } from "../checkers/sleep.ts";
import { lanLink, World, type WorldOptions } from "../world/world.ts";

export const key = { namespace: "default", name: "web" };
export let world: World;
export let checker: SleepChecker;
let requests = 0;

export async function closeWorld(): Promise<void> {
  await world.close();
  expect([...checker.violations, ...world.failures]).toEqual([]);
}

export const agent = () => defined(world.live[0]?.agent, "an agent");
export const holder = () =>
  defined(
    world.nodes.find(({ network }) => network.attachments.size > 0),
    "the replica's node",
  );
export const connect = () => checker.connect(holder(), [...holder().network.attachments.keys()].join());
export const container = () => defined(holder().machine.all().at(-1), "a container");
export const policyOf = (mode: SleepMode) => ({ mode, idleMs: 2_000, waitMs: 40_000 });
export const server = (more: Partial<ContainerTemplate> = {}) =>
  singleContainer(
    { image: "web", ports: [{ container: 80, protocol: "tcp" }], ...more },
    { stopTimeoutMs: 1_000 },
  );

export async function valueOf<T>(request: Promise<{ ok: true; value: T } | { ok: false }>): Promise<T> {
  const outcome = await world.settle(request, 10_000);
  if (outcome?.ok !== true) throw new Error(JSON.stringify(outcome));
  return outcome.value;
}

export const replica = async () =>
  defined(
    (await valueOf(agent().deployments.inspect(key))).replicas.find(({ phase }) => phase !== "broken"),
    "a replica",
  );
export const declare = (more: Partial<DeploymentSpec>) =>
  valueOf(
    agent().deployments.declare(
      { ...key, replicas: 1, template: server(), ...more },
      { requestId: `${++requests}`, createOnly: false },
    ),
  );

export async function boot(
  options: (checker: SleepChecker) => Partial<WorldOptions> = () => ({}),
): Promise<void> {
  checker = new SleepChecker(1);
  const { doubles } = checker;
  world = new World({
    seed: 1,
    nodes: 3,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    doubles,
    ...options(checker),
  });
  await world.boot();
}

export async function expectAsleep(): Promise<void> {
  await world.run(8_000);
  expect(await replica()).toMatchObject({ sleep: "asleep", phase: "running", ready: true });
  checker.checkIdle(world);
}

export async function bootAsleep(mode: SleepMode, template = server()): Promise<void> {
  await boot();
  await declare({ sleep: policyOf(mode), template });
  await expectAsleep();
}

export async function expectServed(withinMs: number, client = connect()): Promise<void> {
  await world.until(() => client.found !== undefined, withinMs, 5);
  expect(client.found).toBe("listening");
  client.close();
}
