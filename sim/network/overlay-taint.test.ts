/** The taint `no-overlay` of an outbound-only node. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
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
