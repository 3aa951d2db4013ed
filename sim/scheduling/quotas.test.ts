/**
 * Namespace quotas, with requests to many nodes, while directory records are in flight and nodes are down or
 * lagging.
 */
import { expect, test } from "bun:test";
import * as v from "valibot";
import { defined } from "../../src/model/assert.ts";
import type { Outcome } from "../../src/model/outcome.ts";
import type { Problem } from "../../src/model/problems/problem.ts";
import type { Quota } from "../../src/model/quota/quota.ts";
import type { DeploymentSpec } from "../../src/model/deployment/spec.ts";
import { directoryChannel } from "../../src/node/fleet/directory/directory.ts";
import { caughtUpWithinMs } from "../../src/node/fleet/directory/fleet-record.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pause } from "../../src/ports/clock.ts";
import { methods } from "../../src/wire/rpc/methods.ts";
import { decodeAs } from "../../src/wire/encoding/codec.ts";
import { seeds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type Doubles } from "../world/world.ts";

const namespace = "shop";
const kindSchema = v.object({ kind: v.string() });

class Fleet {
  readonly world: World;
  #requests = 0;

  /**
   * Delays records to the directory nodes, and bootstrap messages to the third node, by 100 ms, so that
   * responses overtake both. The list of namespaces takes longer still.
   */
  constructor(nodes: number, seed = 1) {
    const transport: Doubles["transport"] = (real) => ({
      ...real,
      call: async (to, method, ...rest) => {
        if (method === methods.found.name && to.id === this.world.node(3).id)
          await pause(this.world.clock, 100);
        return real.call(to, method, ...rest);
      },
      post: (to, channel, payload) => {
        const isRecord = channel === directoryChannel && decodeAs(kindSchema, payload).kind === "store";
        if (!isRecord) return real.post(to, channel, payload);
        const delayMs = Buffer.from(payload).includes("namespaces") ? 400 : 100;
        this.world.clock.at(this.world.clock.now() + delayMs, () => real.post(to, channel, payload));
      },
    });
    const doubles = { transport };
    this.world = new World({ seed, nodes, link: lanLink, runtimeFailures: 0, log: logDefaults, doubles });
  }

  at(node: number) {
    return defined(this.world.node(node).agent, "an agent");
  }

  async ask<T>(request: Promise<T>): Promise<T> {
    return defined(await this.world.settle(request, 30_000), "an answer");
  }

  set(node: number, quota: Quota) {
    return this.ask(this.at(node).quotas.set(namespace, quota));
  }

  declare(node: number, name: string, replicas: number, more: Partial<DeploymentSpec> = {}): Promise<string> {
    const spec = { namespace, name, replicas, template: templateOf("web", 0), ...more };
    const options = { requestId: `r${this.#requests++}`, createOnly: false };
    return this.at(node).deployments.declare(spec, options).then(codeOf);
  }

  scale(node: number, name: string, replicas: number): Promise<string> {
    const options = { requestId: `r${this.#requests++}` };
    return this.at(node).deployments.scale({ namespace, name }, replicas, options).then(codeOf);
  }

  async use(node: number) {
    return (await this.ask(this.at(node).quotas.namespaces()))[0]?.use;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.world.close();
    expect(this.world.failures).toEqual([]);
  }
}

function codeOf(outcome: Outcome<unknown, Problem>): string {
  return outcome.ok ? "ok" : outcome.error.code;
}

// With 3 nodes, all are voters of each cohort. With 6, there are more nodes than directory nodes.
const sizes = seeds(1, 15).flatMap((seed) => [3, 6].map((count) => [count, seed] as const));

test.each(sizes)(
  "the quota check includes the previous request, on any of %d nodes (seed %d)",
  async (count, seed) => {
    const nodes = Array.from({ length: count }, (_, at) => at + 1);
    await using fleet = new Fleet(nodes.length, seed);
    await fleet.world.boot();
    expect(await fleet.set(1, { replicas: 1 })).toMatchObject({ ok: true, value: { unreachable: [] } });
    /** No virtual time passes between the response and the next requests. */
    const thenAll = async (first: Promise<string>): Promise<readonly string[]> => [
      await first,
      ...new Set(await Promise.all(nodes.map((node) => fleet.declare(node, `late${node}`, 1)))),
    ];
    for (const node of nodes.slice(0, 3)) {
      const name = `web${node}`;
      for (const grow of [() => fleet.declare(node, name, 1), () => fleet.scale(node, name, 1)]) {
        expect(await fleet.ask(thenAll(grow()))).toEqual(["ok", "over-quota"]);
        expect(await fleet.ask(fleet.scale(node, name, 0))).toBe("ok");
      }
    }
  },
);

test.each(sizes)(
  "the quota of a pattern includes a namespace that was just created, on any of %d nodes (seed %d)",
  async (count, seed) => {
    const nodes = Array.from({ length: count }, (_, at) => at + 1);
    await using fleet = new Fleet(count, seed);
    await fleet.world.boot();
    await fleet.ask(fleet.at(1).quotas.set("pr-*", { replicas: 1 }));
    const declare = (node: number, name: string) => fleet.declare(node, "web", 1, { namespace: name });
    const inTurn = async (first: number): Promise<readonly string[]> => [
      await declare(first, `pr-${first}`),
      ...new Set(await Promise.all(nodes.map((node) => declare(node, `pr-late${node}`)))),
    ];
    for (const node of nodes) {
      expect(await fleet.ask(inTurn(node))).toEqual(["ok", "over-quota"]);
      const key = { namespace: `pr-${node}`, name: "web" };
      await fleet.ask(fleet.at(node).deployments.delete(key, { requestId: `delete${node}` }));
    }
    await fleet.ask(fleet.at(1).quotas.set("pr-*", { replicas: 2 }));
    const codes = await fleet.ask(Promise.all(["a", "b", "c", "d"].map((one) => declare(2, `pr-${one}`))));
    expect(codes.filter((code) => code === "ok")).toHaveLength(2);
  },
);

test("one node serializes concurrent requests, and two nodes exceed the quota by at most one request", async () => {
  await using fleet = new Fleet(3);
  await fleet.world.boot();
  await fleet.set(1, { replicas: 2 });
  const names = ["a", "b", "c", "d", "e", "f"];
  const codes = await fleet.ask(Promise.all(names.map((name) => fleet.declare(2, name, 1))));
  expect(codes.filter((code) => code === "ok")).toHaveLength(2);
  await fleet.set(1, { replicas: 3 });
  await fleet.ask(Promise.all(names.map((name, at) => fleet.declare(1 + (at % 2), `${name}2`, 1))));
  expect([3, 4]).toContain(defined(await fleet.use(3), "a use").replicas);
});

test("an everywhere deployment counts one replica per node, also when it is scaled up from 0", async () => {
  await using fleet = new Fleet(3);
  await fleet.world.boot();
  await fleet.world.run(2_000);
  await fleet.set(1, { replicas: 3 });
  expect(await fleet.ask(fleet.declare(2, "agent", 1, { place: { everywhere: true } }))).toBe("ok");
  expect(await fleet.use(3)).toMatchObject({ replicas: 3, cpuMillis: 300 });
  await fleet.set(1, { replicas: 2 });
  expect(await fleet.ask(fleet.scale(2, "agent", 0))).toBe("ok");
  expect(await fleet.ask(fleet.scale(2, "agent", 1))).toBe("over-quota");
});

test("a cohort without a leader is counted from its cohort record, and usage cannot grow without most directory nodes", async () => {
  await using fleet = new Fleet(5);
  const { world } = fleet;
  await world.boot();
  await fleet.set(1, { replicas: 3 });
  expect(await fleet.ask(fleet.declare(1, "db", 2, { guarantee: "exclusive" }))).toBe("ok");
  const { voters } = defined(world.live.flatMap(({ agent }) => agent?.cohorts() ?? [])[0], "a cohort").record;
  const indexes = [1, 2, 3, 4, 5];
  const [a = 0, b = 0, c = 0] = indexes.filter((index) => voters.includes(world.node(index).id));
  const asked = defined(
    indexes.find((index) => !voters.includes(world.node(index).id)),
    "no voter",
  );
  for (const index of [a, b]) world.powerOff(world.node(index));
  await world.run(15_000);
  expect(await fleet.ask(fleet.declare(asked, "web", 2))).toBe("over-quota");
  expect(await fleet.ask(fleet.declare(asked, "web", 1))).toBe("ok");

  world.powerOff(world.node(c));
  await world.run(15_000);
  const down = [a, b, c].map((index) => world.node(index).name);
  expect(await fleet.set(asked, { replicas: 9 })).toMatchObject({
    value: { unreachable: down, use: { unreachable: down } },
  });
  expect(await fleet.ask(fleet.scale(asked, "web", 2))).toBe("no-quorum");
  expect(await fleet.ask(fleet.declare(asked, "web", 1, { template: templateOf("web", 1) }))).toBe("ok");

  await world.startAgent(world.node(a));
  await world.run(caughtUpWithinMs);
  expect(await fleet.ask(fleet.scale(a, "web", 8))).toBe("over-quota");
  expect(await fleet.ask(fleet.scale(a, "web", 7))).toBe("ok");
});
