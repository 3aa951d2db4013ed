/**
 * `bun bench/aliases.ts [NODES] [DEPLOYMENTS]` counts the messages between simulated agents, for deployments of
 * two replicas with and without an alias map. Every node follows every deployment that has an alias.
 */
import { templateOf } from "../sim/workloads/profile.ts";
import { lanLink, World } from "../sim/world/world.ts";
import { assert, defined } from "../src/model/assert.ts";
import { logDefaults } from "../src/node/log-options.ts";

const [nodes = 50, deployments = 100] = process.argv.slice(2).map(Number);
const windowMs = 30_000;

for (const hasAlias of [false, true]) {
  const world = new World({ seed: 1, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  const sent = (): number =>
    world.nodes.reduce((sum, { traffic }) => sum + traffic.posts + traffic.calls + traffic.datagrams, 0);
  const declare = async (index: number, version: number): Promise<void> => {
    const name = `app${index}`;
    const aliases = hasAlias ? { aliasMaps: [{ name }] } : {};
    const spec = {
      namespace: "default",
      name,
      replicas: 2,
      template: templateOf("web", version),
      ...aliases,
    };
    const agent = defined(world.node(1 + (index % nodes)).agent, "an agent");
    const request = agent.deployments.declare(spec, { requestId: `${name} ${version}`, createOnly: false });
    assert((await world.settle(request, 10_000))?.ok === true, `${name} is declared`);
  };
  const countWindow = async (updates: number): Promise<number> => {
    const before = sent();
    const end = world.clock.now() + windowMs;
    for (let index = 0; index < updates; index += 1) await declare(index, 1);
    await world.run(end - world.clock.now());
    return sent() - before;
  };
  for (let index = 0; index < deployments; index += 1) await declare(index, 0);
  await world.run(windowMs);
  const idle = await countWindow(0);
  const updated = Math.min(20, deployments);
  const old = new Set(world.running().map(({ promise }) => promise));
  const busy = await countWindow(updated);
  const replaced = world.running().filter(({ promise }) => !old.has(promise)).length;
  console.log({
    hasAlias,
    followedPerNode: world.node(1).agent?.endpointsDriver.all().length,
    idlePerNodeAndSecond: (idle / nodes / (windowMs / 1_000)).toFixed(1),
    replaced,
    perReplacedReplica: Math.round((busy - idle) / replaced),
  });
  await world.close();
}
