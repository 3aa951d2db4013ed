import { afterEach, expect, test } from "bun:test";
import { assert, defined } from "../src/model/assert.ts";
import { protocolVersions } from "../src/model/protocol.ts";
import { logDefaults } from "../src/node/log-options.ts";
import { templateOf } from "./workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "./world/world.ts";

const key = { namespace: "default", name: "web" };
const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
/** Needs version 3. */
const ports = [{ container: 80, published: 8_080, protocol: "tcp", direct: true }] as const;
const containers = spec.template.containers.map((container) => ({ ...container, ports }));
const newSpec = { ...key, name: "new", replicas: 1, template: { ...spec.template, containers } };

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

async function fleet(nodes: number, versionOfSecond = protocolVersions[1]): Promise<void> {
  world = new World({ seed: 1, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  world.node(2).protocolVersions = [1, versionOfSecond];
  await world.boot();
}

async function restartAs(node: SimulatedNode, versions: typeof protocolVersions): Promise<void> {
  world.killAgent(node);
  node.protocolVersions = versions;
  await world.startAgent(node);
}

async function inspect() {
  const view = await world.settle(agentOf(world.node(1)).deployments.inspect(key), 5_000);
  assert(view?.ok === true, JSON.stringify(view));
  return view.value;
}

test("a spec with the first release's label of a restart is what its manifest declares", async () => {
  await fleet(3);
  const labels = { ...spec.template.labels, "muster.restarted": "2026-01-31T00:00:00.000Z" };
  await declare({ ...spec, template: { ...spec.template, labels } });
  expect(await declare(spec)).toMatchObject({ value: { changed: false } });
  await world.settle(agentOf(world.node(1)).deployments.restart(key, options()), 5_000);
  expect(await declare(spec)).toMatchObject({ value: { changed: false } });
  expect((await inspect()).spec).toEqual(spec);
});

test("a machine that was upgraded, and stays off after a power cut, holds nothing back", async () => {
  await fleet(3, 2);
  expect(await declare(newSpec)).toMatchObject({ error: { code: "unsupported" } });
  await restartAs(world.node(2), protocolVersions);
  await world.run(3_000);
  for (const node of world.nodes) world.powerOff(node);
  const back = [world.node(1), world.node(3)];
  await Promise.all(back.map(async (node) => world.startAgent(node)));
  await world.run(5_000);
  for (const node of back) expect(await declare(newSpec, node)).toMatchObject({ ok: true });
});

test("an outdated machine counts as dead and holds nothing back, and takes part again once it is upgraded", async () => {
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

  await restartAs(old, [1, 1]);
  await world.run(15_000);
  expect(seen()).toMatchObject({ status: "dead", protocol: 1 });
  expect(await holders()).toHaveLength(4);
  expect(await holders()).not.toContain(old.id);
  expect(await declare(newSpec)).toMatchObject({ ok: true });
  expect(await declare({ ...spec, replicas: 1 }, old)).toMatchObject({ ok: false });

  await restartAs(old, protocolVersions);
  await world.run(5_000);
  expect(seen()).toMatchObject({ status: "alive" });
  expect(await declare({ ...spec, replicas: 8 }, old)).toMatchObject({ ok: true });
  await world.run(5_000);
  expect(await holders()).toContain(old.id);
});
