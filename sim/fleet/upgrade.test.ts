import { afterEach, expect, test } from "bun:test";
import {
  nextVersions,
  simulateAddition,
  simulateNewHostnameField,
} from "../../src/core/cohort/testing/next-version.ts";
import { assert, defined } from "../../src/model/assert.ts";
import { oldestProtocol, protocolVersions } from "../../src/model/fleet/protocol.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
/** Needs the next version while `simulateNewHostnameField` is in effect. */
const newSpec = { ...spec, template: { ...spec.template, hostname: "web" } };

let world: World;
let requests = 0;
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

const agentOf = ({ agent }: SimulatedNode) => defined(agent, "an agent");
const options = () => ({ requestId: `r${++requests}`, createOnly: false });
const declare = (declared: typeof spec, node = world.node(1)) =>
  world.settle(agentOf(node).deployments.declare(declared, options()), 10_000);

/** Boots a fleet in which only the second machine lacks the next version, if `hasOld` is set. */
async function fleet(nodes: number, { hasOld = false } = {}): Promise<void> {
  const options = { link: lanLink, runtimeFailures: 0, log: logDefaults, recoverAfterMs: 3_000 };
  world = new World({ seed: 1, nodes, ...options });
  for (const node of world.nodes) node.protocolVersions = nextVersions;
  if (hasOld) world.node(2).protocolVersions = protocolVersions;
  await world.boot();
}

async function restartAs(node: SimulatedNode, versions: typeof protocolVersions): Promise<void> {
  if (node.agent !== undefined) world.killAgent(node);
  node.protocolVersions = versions;
  await world.startAgent(node);
}

async function inspect() {
  const view = await world.settle(
    agentOf(defined(world.live[0], "a live node")).deployments.inspect(key),
    5_000,
  );
  assert(view?.ok === true, JSON.stringify(view));
  return view.value;
}

async function voters(): Promise<readonly string[]> {
  const response = await world.settle(
    agentOf(defined(world.live[0], "a live node")).deployments.cohort(key),
    5_000,
  );
  assert(response?.ok === true, JSON.stringify(response));
  return response.value.members
    .filter(({ roles }) => roles.includes("voter") || roles.includes("steward"))
    .map(({ name }) => name);
}

test("a new field is refused while any node lacks its protocol version, even a dead node", async () => {
  using _field = simulateNewHostnameField();
  await fleet(3, { hasOld: true });
  const message = "n2 runs an earlier release that does not support this";
  expect(await declare(newSpec)).toMatchObject({ error: { code: "unsupported", message } });
  expect(await declare(spec)).toMatchObject({ ok: true });
  world.powerOff(world.node(2));
  await world.run(15_000);
  expect(await declare(newSpec)).toMatchObject({ error: { code: "unsupported", message } });
  await restartAs(world.node(2), nextVersions);
  await world.run(3_000);
  expect(await declare(newSpec)).toMatchObject({ ok: true });
});

test("a node that joins late without the version gets no replica and no vote, also after quorum loss", async () => {
  using _field = simulateNewHostnameField();
  await fleet(4);
  await declare({ ...newSpec, replicas: 4 });
  await world.run(10_000);
  const late = world.addNode();
  await world.startAgent(late);
  await world.run(5_000);
  const lost = (await voters()).slice(-2);
  for (const node of world.nodes) if (lost.includes(node.name)) world.powerOff(node);
  await world.run(30_000);
  const view = await inspect();
  expect(view).toMatchObject({ epoch: 2, running: 4 });
  expect(view.replicas.map(({ node }) => node)).not.toContain(late.id);
  expect(await voters()).not.toContain(late.name);
});

test("an upgraded node that stays off after a power loss does not block new features", async () => {
  using _field = simulateNewHostnameField();
  await fleet(3, { hasOld: true });
  expect(await declare(newSpec)).toMatchObject({ error: { code: "unsupported" } });
  await restartAs(world.node(2), nextVersions);
  await world.run(3_000);
  for (const node of world.nodes) world.powerOff(node);
  const back = [world.node(1), world.node(3)];
  await Promise.all(back.map(async (node) => world.startAgent(node)));
  await world.run(5_000);
  for (const node of back) expect(await declare(newSpec, node)).toMatchObject({ ok: true });
});

test("an outdated node counts as dead and blocks no features, and rejoins once it is upgraded", async () => {
  using _field = simulateNewHostnameField();
  await fleet(4);
  const old = world.node(2);
  await declare({ ...spec, replicas: 4 });
  await world.run(3_000);
  const holders = async () => (await inspect()).replicas.filter((one) => one.ready).map((one) => one.node);
  const seen = () =>
    agentOf(world.node(1))
      .fleet.nodes()
      .find(({ id }) => id === old.id);
  expect(await holders()).toContain(old.id);

  await restartAs(old, [oldestProtocol - 2, oldestProtocol - 1]);
  await world.run(15_000);
  expect(seen()).toMatchObject({ status: "dead", protocol: oldestProtocol - 1 });
  expect(await holders()).toHaveLength(4);
  expect(await holders()).not.toContain(old.id);
  expect(await declare({ ...newSpec, name: "new" })).toMatchObject({ ok: true });
  expect(await declare({ ...spec, replicas: 1 }, old)).toMatchObject({ ok: false });

  await restartAs(old, nextVersions);
  await world.run(5_000);
  expect(seen()).toMatchObject({ status: "alive" });
  expect(await declare({ ...spec, replicas: 8 }, old)).toMatchObject({ ok: true });
  await world.run(5_000);
  expect(await holders()).toContain(old.id);
});

test("the leader refuses a new kind of change until every node supports it", async () => {
  using _entry = simulateAddition({ change: ({ kind }) => kind === "pause" });
  await fleet(3, { hasOld: true });
  const pause = () =>
    world.settle(agentOf(world.node(1)).deployments.change(key, options(), { kind: "pause" }), 10_000);
  expect(await declare(spec)).toMatchObject({ ok: true });
  const message = "n2 runs an earlier release that does not support this";
  expect(await pause()).toMatchObject({ error: { code: "unsupported", message } });

  await restartAs(world.node(2), nextVersions);
  await world.run(5_000);
  expect(await pause()).toMatchObject({ ok: true });
});

test("a node that joins late gets no vote while a former version needs a newer protocol", async () => {
  using _field = simulateNewHostnameField();
  await fleet(2);
  for (const version of [newSpec, spec]) {
    await declare(version);
    await world.run(15_000);
  }
  const late = world.addNode();
  await restartAs(late, protocolVersions);
  await world.run(30_000);
  expect(agentOf(late).cohorts()).toHaveLength(0);
});
