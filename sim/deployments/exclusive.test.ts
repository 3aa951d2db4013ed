/**
 * `guarantee: exclusive`: at most one instance of a replica runs under any fault, provided that clock rates
 * are off by at most 10%.
 */
import { describe, expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { leaseMs, leaseWaitMs } from "../../src/model/cohort/lease.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { seeds } from "../../test/rounds.ts";
import { ExclusiveChecker } from "../checkers/exclusive.ts";
import { isolate, exclusiveStorm } from "../workloads/exclusive.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World, type Running, type SimulatedNode } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

/** Runs `play` on three nodes with one exclusive replica. `holder` is the replica's node. */
async function withReplica(
  clockRates: readonly number[],
  play: (world: World, holder: SimulatedNode) => Promise<void>,
): Promise<readonly string[]> {
  const world = new World({
    ...{ seed: 11, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults },
    clockRates,
  });
  const checker = new ExclusiveChecker(world);
  try {
    await world.boot();
    const agent = defined(world.node(1).agent, "an agent");
    const spec = { ...key, replicas: 1, template: templateOf("web", 0), guarantee: "exclusive" } as const;
    const declared = await world.settle(
      agent.deployments.declare(spec, { requestId: "r1", createOnly: true }),
      5_000,
    );
    expect(declared?.ok).toBe(true);
    expect(await world.until(() => world.running().length === 1, 3_000)).toBe(true);
    await world.run(20_000);
    await play(world, one(world).node);
    return [...checker.violations];
  } finally {
    await world.close();
  }
}

function one(world: World): Running {
  return defined(world.running()[0], "a replica that runs");
}

const right = [1, 1, 1];

describe("an exclusive replica", () => {
  test("is not shown as ready on a node whose database is full, and moves away", async () => {
    const violations = await withReplica(right, async (world, holder) => {
      const witness = defined(world.live.find((node) => node !== holder)?.agent, "another agent");
      holder.disk.isFull = true;
      const value = { key: "k", bytes: Buffer.from("v"), secret: false };
      await world.settle(witness.stores.put(key, value, {}, { requestId: "r2" }), 5_000);
      await world.run(leaseMs);
      expect(await world.settle(witness.deployments.inspect(key), 5_000)).toMatchObject({
        value: { running: 0, replicas: [{ message: expect.stringContaining("cannot write to its disk") }] },
      });
      expect(await world.until(() => world.running().some(({ node }) => node !== holder), 30_000)).toBe(true);
    });
    expect(violations).toEqual([]);
  });

  test("moves away from a node that cannot record its lease", async () => {
    const violations = await withReplica(right, async (world, holder) => {
      spyOn(holder.guard, "hold").mockRejectedValue(new Error("ENOSPC"));
      expect(await world.until(() => world.running().some(({ node }) => node !== holder), 15_000)).toBe(true);
    });
    expect(violations).toEqual([]);
  });

  test("starts on another node once the failed node's lease has expired", async () => {
    const violations = await withReplica(right, async (world, holder) => {
      const from = world.clock.now();
      world.powerOff(holder);
      expect(await world.until(() => world.running().length > 0, 30_000)).toBe(true);
      const afterMs = world.clock.now() - from;
      expect(afterMs).toBeGreaterThan(leaseWaitMs - leaseMs / 2);
      expect(afterMs).toBeLessThan(leaseWaitMs + 5_000);
    });
    expect(violations).toEqual([]);
  });

  test("stops on a partitioned node before it starts on another", async () => {
    const violations = await withReplica(right, async (world, holder) => {
      isolate(world, holder);
      expect(await world.until(() => world.running().length === 0, leaseMs)).toBe(true);
      expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
      expect(one(world).node).not.toBe(holder);
      world.net.healAll();
      await world.run(20_000);
      expect(world.running().length).toBe(1);
    });
    expect(violations).toEqual([]);
  });

  test.each([
    ["killed", (world: World, holder: SimulatedNode) => world.killAgent(holder)],
    ["stopped", (world: World, holder: SimulatedNode) => world.stopAgent(holder, 25_000)],
  ])("stops even if its node's agent is %s", async (_how, hurt) => {
    const violations = await withReplica(right, async (world, holder) => {
      isolate(world, holder);
      hurt(world, holder);
      expect(await world.until(() => world.running().length === 0, leaseMs + 100)).toBe(true);
      expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
      await world.run(20_000);
    });
    expect(violations).toEqual([]);
  });

  test("keeps running while its agent restarts", async () => {
    await withReplica(right, async (world, holder) => {
      const { promise } = one(world);
      world.killAgent(holder);
      await world.run(500);
      await world.startAgent(holder);
      await world.run(30_000);
      expect(one(world).promise).toBe(promise);
    });
  });

  test("runs again within 3 s of each of several quorum losses", async () => {
    const violations = await withReplica(right, async (world, holder) => {
      const others = world.nodes.filter((node) => node !== holder);
      for (let loss = 1; loss <= 8; loss++) {
        for (const node of others) world.powerOff(node);
        expect(await world.until(() => world.running().length === 0, leaseMs)).toBe(true);
        for (const node of others) await world.startAgent(node);
        const runs = await world.until(() => world.running().length === 1, 3_000);
        expect({ loss, runs }).toEqual({ loss, runs: true });
        await world.run(10_000);
      }
    });
    expect(violations).toEqual([]);
  });

  test("does not start without a quorum, and starts when the quorum returns", async () => {
    await withReplica(right, async (world) => {
      for (const node of world.nodes) world.powerOff(node);
      await world.startAgent(world.node(2));
      await world.run(60_000);
      expect(world.running()).toEqual([]);
      await world.startAgent(world.node(1));
      // The third node has not been seen since the restart, and it takes a while until it counts as lost.
      expect(await world.until(() => world.running().length === 1, 60_000)).toBe(true);
    });
  });
});

test("after quorum loss, an exclusive replica starts only when a user accepts that it may run twice", async () => {
  const violations = await withReplica(right, async (world) => {
    const last = world.node(3);
    for (const node of world.nodes) if (node !== last) world.powerOff(node);
    await world.run(30_000);
    expect(world.running()).toEqual([]);
    const recover = async (mayRunTwice: boolean) =>
      world.settle(defined(last.agent, "an agent").deployments.recover(key, mayRunTwice), 5_000);
    expect(await recover(false)).toMatchObject({
      ok: false,
      error: {
        code: "conflict",
        next: expect.stringContaining("muster recover --lost-are-off"),
      },
    });
    expect(await recover(true)).toMatchObject({ ok: true });
    expect(await world.until(() => world.running().length === 1, 30_000)).toBe(true);
    expect(await recover(true)).toMatchObject({ ok: false, error: { code: "conflict" } });
  });
  expect(violations).toEqual([]);
});

test("recovery fails cleanly when several nodes do not respond to its query", async () => {
  const unheard: unknown[] = [];
  const hear = (reason: unknown): void => void unheard.push(reason);
  process.on("unhandledRejection", hear);
  try {
    await withReplica(right, async (world) => {
      const last = world.node(3);
      isolate(world, last);
      const agent = defined(last.agent, "an agent");
      const response = await world.settle(agent.deployments.recover(key, true), 5_000);
      expect(response).toMatchObject({ ok: false, error: { code: "unreachable" } });
      await world.run(2_000);
    });
  } finally {
    process.off("unhandledRejection", hear);
  }
  expect(unheard).toEqual([]);
});

test("W9 detects two instances when the lease guard is killed with its agent", async () => {
  const violations = await withReplica(right, async (world, holder) => {
    isolate(world, holder);
    world.killAgent(holder);
    for (const { spec } of holder.machine.all()) holder.guard.release(spec.id.replace(/-0-0$/, ""));
    expect(await world.until(() => world.running().length === 2, 20_000)).toBe(true);
  });
  expect(violations).toEqual([expect.stringMatching(/^W9: default\/web\/0 runs with tokens/)]);
});

test("no slot has two instances under any fault, and all replicas run in the end", async () => {
  for (const seed of seeds(2, 20))
    expect({ seed, problems: (await exclusiveStorm(seed)).problems }).toEqual({ seed, problems: [] });
});

test("if the fleet's first node leaves early, the remaining nodes act as witnesses for each other", async () => {
  const world = new World({ seed: 3, nodes: 4, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    world.leave(world.node(1));
    expect(await world.until(() => world.node(1).isGone, 10_000)).toBe(true);
    await world.run(12_000);
    const declare = async (name: string) => {
      const { deployments } = defined(world.node(2).agent, "an agent");
      const template = templateOf(name, 0);
      const spec = {
        ...{ namespace: "default", name, replicas: 1, template },
        guarantee: "exclusive",
      } as const;
      return world.settle(deployments.declare(spec, { requestId: name, createOnly: true }), 10_000);
    };
    world.powerOff(world.node(4));
    await world.run(5_000);
    expect(await declare("web")).toMatchObject({ ok: true });
    world.powerOff(world.node(3));
    await world.run(5_000);
    expect(await declare("shop")).toMatchObject({ ok: false, error: { code: "no-quorum" } });
  } finally {
    await world.close();
  }
});

describe("machines that join during a partition do not create an exclusive deployment again", () => {
  /** Returns the error code of the creation, or "created". */
  async function create(world: World, { agent }: SimulatedNode, name: string): Promise<string | undefined> {
    const spec = {
      ...key,
      name,
      replicas: 1,
      template: templateOf(name, 0),
      guarantee: "exclusive",
    } as const;
    const options = { requestId: `r${world.events}`, createOnly: true };
    const result = await world.settle(defined(agent, "an agent").deployments.declare(spec, options), 20_000);
    return result?.ok === true ? "created" : result?.error.code;
  }

  async function joinWithout(world: World, unreachable: readonly SimulatedNode[]): Promise<SimulatedNode> {
    const node = world.addNode();
    for (const { id } of unreachable) world.net.cut(node.id, id);
    await world.startAgent(node);
    return node;
  }

  test("if they have reached only each other", async () => {
    const violations = await withReplica(right, async (world) => {
      const older = world.live;
      const first = await joinWithout(world, older);
      const second = await joinWithout(world, older);
      expect(await create(world, second, "web")).toBe("unreachable");
      world.killAgent(first);
      await world.startAgent(first);
      await world.run(15_000);
      expect(await create(world, first, "web")).toBe("unreachable");
      world.net.healAll();
      await world.run(15_000);
      expect(await create(world, first, "shop")).toBe("created");
    });
    expect(violations).toEqual([]);
  });

  test("if they have reached only a machine that restarted during the partition", async () => {
    const violations = await withReplica(right, async (world) => {
      const restarted = world.node(3);
      isolate(world, restarted);
      world.powerOff(restarted);
      await world.run(5_000);
      expect(await create(world, world.node(1), "shop")).toBe("created");
      await world.startAgent(restarted);
      const majority = [world.node(1), world.node(2)];
      const joined = await joinWithout(world, majority);
      const other = await joinWithout(world, majority);
      expect(await create(world, joined, "shop")).toBe("no-quorum");
      await world.run(15_000);
      for (const node of [joined, restarted]) expect(await create(world, node, "shop")).toBe("no-quorum");
      for (const node of [restarted, joined, other]) world.killAgent(node);
      for (const node of [restarted, joined, other]) await world.startAgent(node);
      await world.run(15_000);
      expect(await create(world, joined, "shop")).toBe("no-quorum");
    });
    expect(violations).toEqual([]);
  });

  test("a restarted node still waits for its cached members after a join", async () => {
    await withReplica(right, async (world) => {
      for (const node of world.live) world.powerOff(node);
      await world.startAgent(world.node(1));
      await joinWithout(world, []);
      await world.run(6_000);
      const members = defined(world.node(1).agent, "an agent").discovery.sample();
      expect(members.filter(({ status }) => status === "dead")).toEqual([]);
    });
  });

  test("if they have reached no older member for an hour", async () => {
    await withReplica(right, async (world) => {
      const older = world.live;
      const joined = await joinWithout(world, older);
      await joinWithout(world, older);
      for (const node of older) world.powerOff(node);
      world.skip(3_700_000);
      await world.run(15_000);
      expect(await create(world, joined, "shop")).toBe("unreachable");
    });
  });
});
