/** Actions and observations for tests of reboots. */
import { assert, defined } from "../../src/model/assert.ts";
import type { SimulatedNode, World } from "../world/world.ts";

/** Shuts the machines down together, and returns how long that took. */
export async function timeShutdown(world: World, ...nodes: readonly SimulatedNode[]): Promise<number> {
  const since = world.clock.now();
  const done = await world.settle(Promise.all(nodes.map((node) => world.shutDown(node))), 200_000);
  assert(done !== undefined, "the shutdown ends");
  return world.clock.now() - since;
}

interface RouteWatch {
  except: SimulatedNode | undefined;
  readonly failures: Set<string>;
}

/** Records each node that has no route to the fleet's only deployment, or routes to a stopped replica. */
export function watchRoutes(world: World): RouteWatch {
  const [member] = world.live.flatMap(({ agent }) => agent?.cohorts() ?? []);
  const { deployment } = defined(member, "a cohort").record;
  const watch: RouteWatch = { except: undefined, failures: new Set() };
  world.afterEvent = () => {
    const running = world.running();
    for (const { agent, name } of world.live.filter((node) => node !== watch.except)) {
      const routes = agent?.endpointsDriver.current(deployment)?.endpoints?.replicas ?? [];
      if (routes.length === 0) watch.failures.add(`${name} has no route`);
      for (const { node, replica } of routes)
        if (!running.some((one) => one.node.id === node && one.replica === replica))
          watch.failures.add(`${name} routes to the stopped replica ${replica}`);
    }
  };
  return watch;
}
