import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

test.each(seeds(1, 2))(
  "seed %d: a newly elected leader serves no read that is older than an acknowledged write",
  async (seed) => {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 1, template: singleContainer({ image: "web" }) };
      const created = world.node(1).agent?.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(created ?? Promise.reject(new Error("no agent")), 5_000))?.ok).toBe(true);
      const scaled = world.node(2).agent?.deployments.scale(key, 3, { requestId: "r2" });
      expect((await world.settle(scaled ?? Promise.reject(new Error("no agent")), 5_000))?.ok).toBe(true);
      for (const node of world.nodes) world.killAgent(node);
      for (const node of world.nodes) await world.startAgent(node);
      const desired: number[] = [];
      const giveUpAt = world.clock.now() + 5_000;
      while (desired.length < 100 && world.clock.now() < giveUpAt) {
        for (const { agent } of world.live)
          void agent?.deployments.inspect(key).then((view) => {
            if (view.ok && view.value.freshness.source === "steward") desired.push(view.value.desired);
          });
        await world.run(5);
      }
      expect(desired.length).toBeGreaterThan(0);
      expect(new Set(desired)).toEqual(new Set([3]));
    } finally {
      await world.close();
    }
  },
);

test.each(seeds(1, 3))(
  "seed %d: after a power loss, the first leader reports no replica as ready that ran only before it",
  async (seed) => {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    try {
      await world.boot();
      const spec = { ...key, replicas: 3, template: singleContainer({ image: "web" }) };
      const { deployments } = defined(world.node(1).agent, "an agent");
      const created = deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(created, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
      await world.run(1_000);
      for (const node of world.nodes) world.powerOff(node);
      for (const node of world.nodes) await world.startAgent(node);
      const restarts: number[] = [];
      for (const endMs = world.clock.now() + 5_000; restarts.length < 100 && world.clock.now() < endMs;) {
        for (const { agent } of world.live)
          void agent?.deployments.inspect(key).then((view) => {
            if (!view.ok || view.value.freshness.source !== "steward") return;
            restarts.push(...view.value.replicas.filter(({ ready }) => ready).map((one) => one.restarts));
          });
        await world.run(5);
      }
      expect(new Set(restarts)).toEqual(new Set([1]));
    } finally {
      await world.close();
    }
  },
);

test.each([
  { nodes: 1, seed: 1 },
  { nodes: 3, seed: 2 },
])(
  "seed $seed: all $nodes nodes immediately find a deployment that was deleted and created again",
  async (fleet) => {
    const world = new World({
      ...fleet,
      timersLateMs: 1,
      link: lanLink,
      runtimeFailures: 0,
      log: logDefaults,
    });
    try {
      await world.boot();
      const agents = world.live.map(({ agent }) => defined(agent, "an agent"));
      const first = defined(agents[0], "an agent");
      for (let round = 0; round < 5; round++) {
        const spec = { ...key, replicas: 1, template: singleContainer({ image: "web" }) };
        const founding = first.deployments.declare(spec, { requestId: `run-${round}`, createOnly: true });
        expect((await world.settle(founding, 5_000))?.ok).toBe(true);
        for (const agent of agents) {
          const view = await world.settle(agent.deployments.inspect(key), 5_000);
          expect(view).toMatchObject({ ok: true, value: { desired: 1, epoch: round + 1 } });
        }
        const deletion = first.deployments.delete(key, { requestId: `delete-${round}` });
        expect((await world.settle(deletion, 5_000))?.ok).toBe(true);
        expect(await world.until(() => world.running().length === 0, 10_000)).toBe(true);
      }
    } finally {
      await world.close();
    }
  },
);
