import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import { singleContainer } from "../../src/model/deployment/template.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const labelOf = ({ index, kind, replica, cause }: HistoryEvent): string =>
  `${index} ${kind} ${replica ?? ""} ${cause}`;

test.each(seeds(1, 3))(
  "seed %d: a client that follows events from outside the cohort gets each once, whichever voter dies",
  async (seed) => {
    const world = new World({ seed, nodes: 6, link: lanLink, runtimeFailures: 0, log: logDefaults });
    const abort = new AbortController();
    try {
      await world.boot();
      const first = defined(world.node(1).agent, "an agent");
      const spec = { ...key, replicas: 2, template: singleContainer({ image: "web" }) };
      await world.settle(first.deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
      expect(await world.until(() => world.running().length === 2, 10_000)).toBe(true);
      const cohort = await world.settle(first.deployments.cohort(key), 5_000);
      const members = cohort?.ok === true ? cohort.value.members.map(({ node }) => node) : [];
      const outsider = defined(
        world.nodes.find(({ id }) => !members.includes(id)),
        "a node outside the cohort",
      );
      const agent = defined(outsider.agent, "its agent");
      const opened = await world.settle(
        agent.deployments.events(key, { follow: true, sinceIndex: 0, signal: abort.signal }),
        5_000,
      );
      const seen: string[] = [];
      const reading = (async () => {
        if (opened?.ok === true) for await (const event of opened.value) seen.push(labelOf(event));
      })();
      for (const [round, member] of members.slice(0, 3).entries()) {
        const victim = defined(
          world.nodes.find(({ id }) => id === member),
          "a member's node",
        );
        world.powerOff(victim);
        await world.run(12_000);
        const replicas = 3 + round;
        const scaled = agent.deployments.scale(key, replicas, { requestId: `r${replicas}` });
        expect((await world.settle(scaled, 10_000))?.ok).toBe(true);
        await world.startAgent(victim);
        expect(await world.until(() => world.running().length === replicas, 20_000)).toBe(true);
        await world.run(3_000);
      }
      const all = await world.settle(
        agent.deployments.events(key, { follow: false, sinceIndex: 0, signal: abort.signal }),
        5_000,
      );
      const kept: string[] = [];
      if (all?.ok === true)
        await world.settle(
          (async () => {
            for await (const event of all.value) kept.push(labelOf(event));
          })(),
          5_000,
        );
      expect(kept.filter((line) => / scaled /.test(line))).toHaveLength(3);
      expect(seen).toEqual(kept);
      await world.settle(agent.deployments.delete(key, { requestId: "end" }), 5_000);
      // A deployment that is created again with the same name has its own history.
      const again = agent.deployments.declare(
        { ...spec, replicas: 1 },
        { requestId: "again", createOnly: true },
      );
      expect((await world.settle(again, 20_000))?.ok).toBe(true);
      // The deleted cohort's members linger for a minute, to inform nodes that were offline.
      expect(
        await world.settle(
          reading.then(() => true),
          90_000,
        ),
      ).toBe(true);
      expect(seen.some((line) => / deleted /.test(line))).toBe(true);
      expect(seen.filter((line) => / declared /.test(line))).toHaveLength(1);
    } finally {
      abort.abort();
      await world.close();
    }
  },
);

test("events report when a dead node was last seen, scheduling failures are structured, and tail returns the last events", async () => {
  const world = new World({ seed: 4, nodes: 5, link: lanLink, runtimeFailures: 0, log: logDefaults });
  const abort = new AbortController();
  try {
    await world.boot();
    const { deployments } = defined(world.node(1).agent, "an agent");
    const spec = { ...key, replicas: 1, template: singleContainer({ image: "web" }) };
    await world.settle(deployments.declare(spec, { requestId: "r1", createOnly: true }), 5_000);
    expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
    const before = await world.settle(deployments.inspect(key), 5_000);
    const { replicas = [], voters = [] } = before?.ok === true ? before.value : {};
    const holder = defined(
      world.nodes.find(({ id }) => id === replicas[0]?.node),
      "the replica's node",
    );
    const outsider = world.nodes.find(({ id }) => id !== holder.id && !voters.includes(id));
    const agent = defined(outsider?.agent, "an agent outside the cohort");
    const history = async (query: { readonly tail?: number }): Promise<readonly HistoryEvent[]> => {
      const opened = await agent.deployments.events(key, {
        follow: false,
        sinceIndex: 0,
        ...query,
        signal: abort.signal,
      });
      return opened.ok ? Array.fromAsync(opened.value) : [];
    };
    await world.run(5_000);
    const past = (await world.settle(history({}), 5_000)) ?? [];
    expect(await world.settle(history({ tail: 2 }), 5_000)).toEqual(past.slice(-2));
    const coming: HistoryEvent[] = [];
    void (async () => {
      const opened = await agent.deployments.events(key, {
        follow: true,
        sinceIndex: 0,
        tail: 0,
        signal: abort.signal,
      });
      if (opened.ok) for await (const event of opened.value) coming.push(event);
    })();
    await world.run(1_000);

    world.powerOff(holder);
    await world.run(15_000);
    expect(coming).toEqual((await world.settle(history({}), 5_000))?.slice(past.length) ?? []);
    const { atMs, heardMs = 0 } = defined(
      coming.find(({ kind }) => kind === "broken"),
      "a broken promise",
    );
    expect(atMs - heardMs).toBeWithin(300, 5_000);
    const dead = agent.fleet.nodes().filter((node) => node.heardMs !== undefined);
    expect(dead.map(({ id, status }) => [id, status])).toEqual([[holder.id, "dead"]]);

    await world.startAgent(holder);
    await world.run(5_000);
    const back = agent.fleet.nodes().find(({ id }) => id === holder.id);
    expect([back?.status, back?.heardMs]).toEqual(["alive", undefined]);
    expect(back?.returnedMs).toBeGreaterThan(atMs);
    expect(back?.life).not.toBe(dead[0]?.life);

    const resources = { cpuMillis: 0, memoryBytes: 2 ** 42, pids: 1, ephemeralBytes: 1 };
    const big = { ...key, name: "big", replicas: 0, template: singleContainer({ image: "web", resources }) };
    await world.settle(agent.deployments.declare(big, { requestId: "r2", createOnly: true }), 10_000);
    await world.settle(agent.deployments.scale(big, 2, { requestId: "r3" }), 10_000);
    await world.run(5_000);
    const view = await world.settle(agent.deployments.inspect(big), 5_000);
    const nodes = agent.fleet.nodes().flatMap(({ name, status }) => (status === "alive" ? name : []));
    expect(view?.ok === true && view.value.why).toMatchObject([
      { replicas: 2, reason: "memory", nodes, needs: 2 ** 42, most: expect.any(Number) },
    ]);
  } finally {
    abort.abort();
    await world.close();
  }
});
