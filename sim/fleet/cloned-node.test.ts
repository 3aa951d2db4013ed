/** A machine that was cloned with its agent's data, so that two machines have the same node identity. */
import { expect, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { rounds } from "../../test/rounds.ts";
import { SafetyChecker } from "../checkers/safety.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

test.each([
  { seed: 1, isMoved: false },
  { seed: 2, isMoved: false },
  { seed: 3, isMoved: false },
  { seed: 4, isMoved: true },
  { seed: 5, isMoved: true },
])("seed $seed: the clone stops and the original keeps running", async ({ seed, isMoved }) => {
  const output: string[] = [];
  const world = new World({
    seed,
    nodes: 3,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
    trace: (line) => output.push(line),
  });
  try {
    await world.boot();
    const founder = defined(world.node(1).agent, "the bootstrap node's agent");
    const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
    const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
    expect((await world.settle(founding, 5_000))?.ok).toBe(true);
    expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
    await world.run(3_000);
    const original = world.node(1 + (seed % 3));
    if (isMoved) world.powerOff(original);
    const copy = world.addCloneOf(original);
    await world.startAgent(copy);
    await world.run(10_000);
    if (isMoved) {
      // The original is off, so this is the same machine with a new address and not a clone.
      expect(copy.originalAt).toBeUndefined();
      expect(world.running().filter(({ node }) => node === copy)).toHaveLength(1);
    } else {
      expect(copy.originalAt).toBe(original.address);
      expect(original.originalAt).toBeUndefined();
      expect(world.running().filter(({ node }) => node === copy)).toEqual([]);
      expect(output.some((line) => line.includes("runs with the same node identity"))).toBe(true);
    }
    const here = isMoved ? copy : original;
    for (const node of world.live.filter((one) => one !== copy || isMoved)) {
      const seen = node.agent?.fleet.nodes().find(({ id }) => id === original.id);
      expect(seen).toMatchObject({ status: "alive", addresses: [here.address] });
    }
    const witness = defined(world.node(1 + ((seed + 1) % 3)).agent, "another agent");
    const scaled = await world.settle(witness.deployments.scale(key, 4, { requestId: "r2" }), 10_000);
    expect(scaled).toMatchObject({ ok: true });
    expect(await world.until(() => world.running().length === 4, 15_000)).toBe(true);
    const safety = new SafetyChecker(world);
    safety.check();
    expect(safety.violations).toEqual([]);
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("a clone never starts an exclusive replica", async () => {
  for (let seed = 1; seed <= rounds(7, 14); seed++) {
    const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
    let most = 0;
    world.afterEvent = () => (most = Math.max(most, world.running().length));
    try {
      await world.boot();
      const founder = defined(world.node(1).agent, "the bootstrap node's agent");
      const spec = { ...key, replicas: 1, template: templateOf("web", 0), guarantee: "exclusive" } as const;
      const founding = founder.deployments.declare(spec, { requestId: "r1", createOnly: true });
      expect((await world.settle(founding, 5_000))?.ok).toBe(true);
      expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
      await world.run((seed % 7) * 1_300);
      const original = defined(world.running()[0], "a replica").node;
      const copy = world.addCloneOf(original);
      await world.startAgent(copy);
      await world.run(20_000);
      expect(copy.originalAt).toBe(original.address);
      expect({ seed, most }).toEqual({ seed, most: 1 });
      expect(world.running().map(({ node }) => node)).toEqual([original]);
    } finally {
      await world.close();
    }
  }
});
