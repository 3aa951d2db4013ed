/**
 * `after`: a deployment starts once its dependencies reach their conditions, and is independent of them from
 * then on.
 */
import { expect, test } from "bun:test";
import { assert, defined } from "../../src/model/assert.ts";
import type { Dependencies } from "../../src/model/deployment/start-order.ts";
import type { DeploymentView } from "../../src/model/views.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { storm } from "../workloads/storm.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type SimulatedNode } from "../world/world.ts";

const keyOf = (name: string) => ({ namespace: "default", name });

async function fleetOf(seed: number) {
  const world = new World({ seed, nodes: 5, link: lanLink, runtimeFailures: 0, log: logDefaults });
  await world.boot();
  let requests = 0;
  const ask = async <T>(
    request: (agent: NonNullable<SimulatedNode["agent"]>) => Promise<{ ok: true; value: T } | { ok: false }>,
  ): Promise<T> => {
    for (let attempt = 0; attempt < 40; attempt += 1) {
      const response = await world.settle(request(defined(world.live[0]?.agent, "an agent")), 5_000);
      if (response?.ok === true) return response.value;
      await world.run(250);
    }
    throw new Error("no node responds");
  };
  const declare = async (name: string, { after, version = 0 }: { after?: Dependencies; version?: number }) =>
    ask((agent) =>
      agent.deployments.declare(
        {
          ...keyOf(name),
          replicas: 1,
          template: templateOf(name, version),
          ...(after === undefined ? {} : { after }),
        },
        { requestId: `r${++requests}`, createOnly: false },
      ),
    );
  const view = async (name: string): Promise<DeploymentView> =>
    ask((agent) => agent.deployments.inspect(keyOf(name)));
  const remove = async (name: string) =>
    ask((agent) => agent.deployments.delete(keyOf(name), { requestId: `r${++requests}` }));
  const runs = (name: string) => (): boolean =>
    world.running().some(({ deployment }) => deployment === `default/${name}`);
  return { world, declare, view, remove, runs };
}

test.each(seeds(1, 3))(
  "seed %d: reached conditions survive leader failures and a fleet-wide power loss",
  async (seed) => {
    const { world, declare, view, remove, runs } = await fleetOf(seed);
    try {
      await declare("web", { after: { "default/db": "ready", "default/job": "ended" } });
      const loseLeader = async (): Promise<SimulatedNode> => {
        const { steward: leader } = await view("web");
        const node = defined(
          world.nodes.find(({ id }) => id === leader),
          "the leader's node",
        );
        world.powerOff(node);
        await world.run(5_000);
        return node;
      };
      const first = await loseLeader();
      await declare("db", {});
      expect(await world.until(runs("db"), 10_000)).toBe(true);
      await world.run(2_000);
      expect((await view("web")).awaits).toEqual({ "default/job": "ended" });
      await world.startAgent(first);
      await remove("db");
      const second = await loseLeader();
      expect((await view("web")).unplaced).toEqual([
        "waits for default/job to end well: there is no such deployment yet",
      ]);
      await world.startAgent(second);
      expect(runs("web")()).toBe(false);
      await declare("job", {});
      expect(await world.until(runs("web"), 15_000)).toBe(true);
      await remove("job");
      await world.run(2_000);
      for (const node of world.nodes) world.powerOff(node);
      for (const node of world.nodes) await world.startAgent(node);
      expect(await world.until(runs("web"), 10_000)).toBe(true);
      world.destroy(defined(world.running()[0], "the replica").node);
      expect(runs("web")()).toBe(false);
      expect(await world.until(runs("web"), 10_000)).toBe(true);
      expect(world.failures).toEqual([]);
    } finally {
      await world.close();
    }
  },
);

test.each(seeds(1, 5))(
  "seed %d: after a storm, no deployment waits for a condition that has been reached",
  async (seed) => {
    const after = {
      web: { "default/many": "running" },
      shop: { "default/web": "ready" },
      big: { "default/job": "ended" },
    } as const;
    const { problems } = await storm({
      seed,
      profile: { deployments: ["web", "shop", "job", "big", "many"], after },
    });
    expect(problems).toEqual([]);
  },
);

test("a dependency may be created later, and its failure is reported", async () => {
  const { world, declare, view, runs } = await fleetOf(4);
  try {
    await declare("web", { after: { "default/job": "ended" } });
    const says = async (text: string): Promise<void> => {
      for (let polls = 0; !(await view("web")).unplaced.join().endsWith(text); polls += 1) {
        assert(polls < 100, `it says: ${text}`);
        await world.run(100);
      }
    };
    await says("there is no such deployment yet");
    // Version 1 fails and is not restarted.
    await declare("job", { version: 1 });
    await says("it has failed, and is not started again");
    expect(runs("web")()).toBe(false);
    await declare("job", { version: 2 });
    expect(await world.until(runs("web"), 15_000)).toBe(true);
    expect((await view("web")).awaits).toBeUndefined();
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});
