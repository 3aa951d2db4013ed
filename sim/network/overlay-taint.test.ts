/** The taint `no-overlay` of an outbound-only node. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { formatSchedulingReasons } from "../../src/format/event-cause.ts";
import { defined } from "../../src/model/assert.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { outageMs } from "../../src/node/network/nat/overlay-taint.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

let world: World;
beforeEach(() => {
  world = new World({
    seed: 3,
    nodes: 3,
    behindNat: [3],
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    // An isolated node then takes longer than `outageMs` to declare its relays dead.
    failureTimeoutFactor: 4,
  });
});
afterEach(() => world.close());

const agent = (index: number) => defined(world.node(index).agent, "an agent");
const home = () =>
  agent(1)
    .fleet.nodes()
    .find(({ id }) => id === world.node(3).id);
const isTainted = (): boolean => home()?.taints?.includes("no-overlay") === true;

function blockUdp(isBlocked: boolean): void {
  const { routes } = world.node(3);
  routes.silent.clear();
  if (isBlocked) for (const index of [1, 2]) routes.silent.add(world.node(index).id);
  routes.pathsChanged();
}

test("a node without UDP takes no replica until a reachable node replies", async () => {
  blockUdp(true);
  await world.boot();
  const spec = { namespace: "default", name: "shop", replicas: 6, template: templateOf("shop", 0) };
  await world.settle(agent(1).deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
  const holders = () =>
    [...world.node(1).routes.services.values()].flatMap(({ replicas }) => replicas.map(({ node }) => node));
  expect(await world.until(() => holders().length === 6, 10_000)).toBe(true);
  expect(holders()).not.toContain(world.node(3).id);
  const removal = agent(1).fleet.labelsAndTaints.change(world.node(3).name, {
    labels: {},
    taints: { "no-overlay": false },
  });
  expect(await world.settle(removal, 5_000)).toMatchObject({ ok: false });
  expect(isTainted()).toBe(true);
  blockUdp(false);
  expect(await world.until(() => !isTainted(), 2_000)).toBe(true);
});

test("only a long outage brings the taint back, and an agent restart does not change it", async () => {
  await world.boot();
  await world.run(5_000);
  const restart = (): void => {
    world.killAgent(world.node(3));
    void world.startAgent(world.node(3));
  };
  blockUdp(true);
  restart();
  expect(await world.until(isTainted, outageMs - 1_000)).toBe(false);
  blockUdp(false);
  expect(await world.until(isTainted, 5_000)).toBe(false);
  blockUdp(true);
  expect(await world.until(isTainted, outageMs + 2_000)).toBe(true);
  restart();
  expect(await world.until(() => !isTainted(), 10_000)).toBe(false);
});

const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false }] as const;
const atHome = () => [`node=${world.node(3).name}`];
const runningAtHome = (): readonly string[] =>
  world
    .running()
    .filter(({ node }) => node === world.node(3))
    .map(({ deployment, promise }) => `${deployment} ${promise}`)
    .toSorted();

let requests = 0;

function declare(name: string, more: Partial<DeploymentSpec>) {
  const spec = {
    namespace: "default",
    name,
    replicas: 1,
    template: singleContainer({ image: "web" }),
    ...more,
  };
  return world.settle(
    agent(1).deployments.declare(spec, { requestId: `r${(requests += 1)}`, createOnly: false }),
    5_000,
  );
}

async function inspect(name: string): Promise<DeploymentView> {
  const found = await world.settle(agent(1).deployments.inspect({ namespace: "default", name }), 5_000);
  return defined(found?.ok === true ? found.value : undefined, name);
}

/** Starts replicas at home that cannot move, and returns them. */
async function startUnmovable(): Promise<readonly string[]> {
  await world.boot();
  await world.run(5_000);
  await declare("pinned", { place: { on: atHome() }, guarantee: "exclusive" });
  await declare("db", { place: { prefer: atHome() }, template: singleContainer({ image: "web", mounts }) });
  await declare("collector", { place: { everywhere: true } });
  await world.run(5_000);
  expect(runningAtHome()).toHaveLength(3);
  return runningAtHome();
}

test("a minute without any relay stops no replica at home", async () => {
  const before = await startUnmovable();
  for (const index of [1, 2]) world.powerOff(world.node(index));
  blockUdp(true);
  await world.run(60_000);
  expect(
    agent(3)
      .fleet.nodes()
      .flatMap(({ taints = [] }) => taints),
  ).toEqual([]);
  for (const index of [1, 2]) void world.startAgent(world.node(index));
  await world.run(10_000);
  expect(isTainted()).toBe(false);
  blockUdp(false);
  await world.run(20_000);
  expect(runningAtHome()).toEqual(before);
});

test("the taint moves the replicas that can move, and stops no other", async () => {
  const before = await startUnmovable();
  await declare("mobile", { place: { prefer: atHome() } });
  expect(await world.until(() => runningAtHome().length === 4, 10_000)).toBe(true);
  blockUdp(true);
  await world.run(outageMs + 20_000);
  expect(isTainted()).toBe(true);
  expect(runningAtHome()).toEqual(before);
});

test("the taint does not block the update of a deployment that runs everywhere", async () => {
  await startUnmovable();
  blockUdp(true);
  await world.run(outageMs + 5_000);
  const collectors = () => world.running().filter(({ deployment }) => deployment === "default/collector");
  const old = collectors().map(({ promise }) => promise);
  const updated = () => collectors().filter(({ promise }) => !old.includes(promise)).length;
  await declare("collector", {
    place: { everywhere: true },
    template: singleContainer({ image: "web", env: { A: "1" } }),
  });
  expect(await world.until(() => updated() === 2, 120_000)).toBe(true);
  blockUdp(false);
  expect(await world.until(() => updated() === 3, 120_000)).toBe(true);
});

test("a short taint does not discard the second copy of a volume", async () => {
  await world.boot();
  await world.run(5_000);
  await declare("db", {
    place: { prefer: ["node=n1", ...atHome()] },
    template: singleContainer({ image: "web", mounts }, { copies: 2 }),
    storageBytes: 64 * 1024 * 1024,
  });
  await world.run(10_000);
  const copies = async () => JSON.stringify((await inspect("db")).copies);
  expect(await copies()).toContain('"n3"');
  blockUdp(true);
  await world.run(outageMs + 30_000);
  expect(await copies()).toContain('"n3"');
  expect(await copies()).not.toContain('"n2"');
});

test("a deployment for a node that has just joined waits until the taint is gone", async () => {
  blockUdp(true);
  await world.boot();
  await world.run(2_000);
  const declared = await declare("pinned", { place: { on: atHome() } });
  expect(declared).toMatchObject({ ok: true });
  expect(await declare("nowhere", { place: { on: ["disk=ssd"] } })).toMatchObject({ ok: false });
  await world.run(2_000);
  const { obstacles, unplaced } = await inspect("pinned");
  expect(obstacles).toMatchObject([{ isLasting: false }]);
  expect(formatSchedulingReasons(unplaced)).toContain("muster net");
  blockUdp(false);
  expect(await world.until(() => runningAtHome().length === 1, 5_000)).toBe(true);
});
