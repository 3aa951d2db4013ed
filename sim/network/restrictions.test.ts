/** A declaration that adds a restriction to a host succeeds only after every ingress has confirmed it. */
import { afterEach, describe, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { ingressKey, ingressName } from "../../src/model/ingress/status.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World, type SimulatedNode, type WorldOptions } from "../world/world.ts";
import { SimulatedProxy } from "./simulated-proxy.ts";

const key = { namespace: "shop", name: "web" };
const template = singleContainer({ image: "web" });
const open = [{ host: "shop.test", port: 80 }];
const restricted = [{ host: "shop.test", port: 80, addresses: ["192.0.2.0/24"] }];

let world: World;
let proxies: Map<SimulatedNode, SimulatedProxy>;
let requests = 0;
afterEach(async () => {
  await world.close();
  expect(world.failures).toEqual([]);
});

const agent = (node = world.node(1)) => defined(node.agent, "an agent");
const proxyOf = (node: SimulatedNode) => defined(proxies.get(node), "a proxy");
const hostsOn = (node: SimulatedNode) => proxyOf(node).hosts.get("shop/web");

async function write(spec: DeploymentSpec, via = world.node(1)) {
  const beganMs = world.clock.now();
  const options = { requestId: `r${++requests}`, createOnly: false };
  const pending = agent(via).deployments.declare(spec, options);
  const timed = pending.then((outcome) => ({ ...outcome, ms: world.clock.now() - beganMs }));
  return defined(await world.settle(timed, 60_000), "a response");
}

const declare = (hosts: typeof open, via?: SimulatedNode) =>
  write({ ...key, replicas: 1, template, programs: { [ingressName]: hosts } }, via);

async function inspect() {
  const view = await world.settle(agent().deployments.inspect(key), 10_000);
  return defined(view?.ok ? view.value : undefined, "a view");
}

/** Boots a fleet that serves an open host. `on` limits the ingress to some machines. */
async function fleet(shape: Partial<WorldOptions> = {}, on: readonly string[] | "nowhere" = []) {
  world = new World({ seed: 1, nodes: 5, link: lanLink, runtimeFailures: 0, log: logDefaults, ...shape });
  await world.boot();
  await world.run(shape.viewSize ? 20_000 : 5_000);
  if (on !== "nowhere") {
    const place = { everywhere: true, ...(on.length > 0 && { on }) } as const;
    expect(await write({ ...ingressKey, replicas: 1, template, place })).toMatchObject({ ok: true });
  }
  const serving = on === "nowhere" ? [] : world.nodes.filter(({ name }) => !on.includes(`node!=${name}`));
  proxies = new Map(serving.map((node) => [node, new SimulatedProxy(world, node)]));
  expect(await declare(open)).toMatchObject({ ok: true });
  await world.run(15_000);
  for (const node of serving) expect(hostsOn(node)).toEqual(open);
  return world.node(5);
}

async function expectSilent(name: string, via?: SimulatedNode): Promise<void> {
  expect(await declare(restricted, via)).toMatchObject({
    error: {
      code: "unreachable",
      message: expect.stringContaining(`the ingress on ${name} has`),
      stored: {},
    },
  });
  expect(await inspect()).toMatchObject({
    isUnconfirmed: true,
    spec: { programs: { [ingressName]: restricted } },
  });
}

async function expectQuickSuccess(hosts: typeof open = restricted): Promise<void> {
  const written = await declare(hosts);
  expect(written).toMatchObject({ ok: true });
  expect(written.ms).toBeLessThan(1_000);
  expect(written).not.toHaveProperty("value.isUnconfirmed");
  expect(await inspect()).not.toHaveProperty("isUnconfirmed");
}

function cutOff(node: SimulatedNode): void {
  for (const other of world.nodes) if (other !== node) world.net.cut(node.id, other.id);
}

describe.each([
  ["full views", {}],
  ["partial views", { nodes: 8, viewSize: 4 }],
])("with %s", (_views, shape) => {
  test("a restriction is on every proxy when its declaration succeeds", async () => {
    await fleet(shape);
    await expectQuickSuccess();
    for (const node of world.nodes) expect(hostsOn(node)).toEqual(restricted);
  });

  test("a machine that is cut off fails each repeat, also as a dead one, until it has confirmed", async () => {
    const lost = await fleet(shape);
    cutOff(lost);
    await expectSilent("n5");
    await world.run(40_000);
    await expectSilent("n5", world.node(2));
    expect([hostsOn(world.node(1)), hostsOn(lost)]).toEqual([restricted, open]);
    world.net.healAll();
    await world.run(40_000);
    await expectQuickSuccess();
    expect(hostsOn(lost)).toEqual(restricted);
  });

  test("a host that returns with a restriction waits for a proxy that missed its removal", async () => {
    const node = await fleet(shape);
    proxyOf(node).disconnect();
    expect(await write({ ...key, replicas: 1, template })).toMatchObject({ ok: true });
    await world.run(15_000);
    await expectSilent("n5");
    proxyOf(node).connect();
    expect(await declare(restricted)).toMatchObject({ ok: true });
  });

  test("a first host is confirmed by proxies that did not follow its deployment", async () => {
    await fleet(shape);
    const plain = { ...key, name: "plain", replicas: 1, template };
    expect(await write(plain)).toMatchObject({ ok: true });
    expect(await write({ ...plain, programs: { [ingressName]: restricted } })).toMatchObject({ ok: true });
    for (const proxy of proxies.values()) expect(proxy.hosts.get("shop/plain")).toEqual(restricted);
  });

  test("a machine that is confirmed as off is not awaited, and boots with the restriction", async () => {
    const lost = await fleet(shape);
    world.powerOff(lost);
    await world.run(30_000);
    await expectSilent("n5");
    expect(await world.settle(agent().fleet.confirmOff({}), 30_000)).toMatchObject({ ok: true });
    await expectQuickSuccess();
    await world.startAgent(lost);
    proxies.set(lost, new SimulatedProxy(world, lost));
    expect(await world.until(() => hostsOn(lost) !== undefined, 30_000)).toBe(true);
    expect(hostsOn(lost)).toEqual(restricted);
  });
});

test("a machine stays silent after the member list has dropped it, until it is forgotten", async () => {
  const lost = await fleet();
  world.powerOff(lost);
  await world.run(30_000);
  world.skip(2 * 3_600_000);
  await world.run(30_000);
  expect(JSON.stringify(agent().fleet.nodes())).not.toContain('"n5"');
  await expectSilent("n5");
  const forgotten = agent().fleet.forget("n5", { requestId: "forget", force: false });
  expect(await world.settle(forgotten, 30_000)).toMatchObject({ ok: true });
  await expectQuickSuccess();
});

test("a machine whose controller or agent is down is silent", async () => {
  const node = await fleet();
  proxyOf(node).disconnect();
  await expectSilent("n5");
  world.killAgent(node);
  await expectSilent("n5");
});

test("a route that a resumed stream has received, but never applied, is no confirmation", async () => {
  const node = await fleet();
  proxyOf(node).isStuck = true;
  await expectSilent("n5");
  proxyOf(node).connect();
  await expectSilent("n5");
  proxyOf(node).isStuck = false;
  await expectQuickSuccess();
  expect(hostsOn(node)).toEqual(restricted);
});

test("the leader confirms by itself, so a later apply ignores another lost machine", async () => {
  const node = await fleet();
  proxyOf(node).disconnect();
  await expectSilent("n5");
  proxyOf(node).connect();
  await world.run(90_000);
  world.powerOff(world.node(4));
  await world.run(30_000);
  await expectQuickSuccess();
});

test("the need for a confirmation outlives the cohort's quorum", async () => {
  await fleet({ nodes: 7, recoverAfterMs: 3_000 });
  const { voters = [] } = await inspect();
  const lost = world.nodes.filter((node) => voters.includes(node.id) && node !== world.node(1)).slice(0, 2);
  const stuck = proxyOf(world.node(1));
  stuck.isStuck = true;
  await expectSilent("n1");
  for (const node of lost) world.powerOff(node);
  await world.run(60_000);
  await world.settle(agent().fleet.confirmOff({}), 30_000);
  expect((await inspect()).epoch).toBeGreaterThan(1);
  await expectSilent("n1");
  stuck.isStuck = false;
  await world.run(120_000);
  expect(await inspect()).not.toHaveProperty("isUnconfirmed");
});

test.each([
  ["unconfirmed", true],
  ["confirmed", false],
])("a recovery from the directory record leaves a restriction %s", async (_state, isStuck) => {
  await fleet({ nodes: 9, recoverAfterMs: 3_000 });
  const { voters = [] } = await inspect();
  const via = defined(
    world.nodes.find(({ id }) => !voters.includes(id)),
    "a node that is no voter",
  );
  proxyOf(via).isStuck = isStuck;
  expect(await declare(restricted, via)).toMatchObject({ ok: !isStuck });
  await world.run(2_000);
  for (const node of world.nodes) if (voters.includes(node.id)) world.powerOff(node);
  await world.run(60_000);
  expect(await declare(restricted, via)).toMatchObject(
    isStuck ? { error: { stored: {} } } : { value: { epoch: 2 } },
  );
});

test("a deployment that is created again with a restriction waits for a proxy that has its earlier route", async () => {
  const node = await fleet();
  proxyOf(node).disconnect();
  expect(await world.settle(agent().deployments.delete(key, { requestId: "delete" }), 30_000)).toMatchObject({
    ok: true,
  });
  await world.run(30_000);
  await expectSilent("n5");
  await expectSilent("n5");
  proxyOf(node).connect();
  await expectQuickSuccess();
});

test("removing an unconfirmed restriction does not wait", async () => {
  proxyOf(await fleet()).disconnect();
  await expectSilent("n5");
  await expectQuickSuccess(open);
});

test.each([
  ["a lost machine that the ingress excludes", ["node!=n5"]],
  ["a fleet without an ingress", "nowhere"],
] as const)("%s is not awaited", async (_case, on) => {
  const lost = await fleet({}, on);
  world.powerOff(lost);
  await world.run(30_000);
  await expectQuickSuccess();
});

async function downgrade(node: SimulatedNode): Promise<void> {
  world.killAgent(node);
  node.protocolVersions = [6, 6];
  await world.startAgent(node);
  await world.run(10_000);
}

test("while a machine has protocol 6, a new restriction is refused, and an unchanged one is accepted", async () => {
  const node = await fleet();
  await expectQuickSuccess();
  await downgrade(node);
  await expectQuickSuccess();
  await expectQuickSuccess(open);
  expect(await declare(restricted)).toMatchObject({
    error: { code: "unsupported", message: expect.stringContaining("on n5") },
  });
  expect((await inspect()).spec.programs).toEqual({ [ingressName]: open });
});

test("a fleet without an ingress accepts a new restriction while a machine has protocol 6", async () => {
  await downgrade(await fleet({}, "nowhere"));
  await expectQuickSuccess();
});
