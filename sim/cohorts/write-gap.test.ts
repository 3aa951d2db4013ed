import { expect, test } from "bun:test";
import { createRng } from "../../src/core/rng.ts";
import { defined } from "../../src/model/assert.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { rounds } from "../../test/rounds.ts";
import { templateOf } from "../workloads/profile.ts";
import { lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };
const seeds = rounds(2, 10);

/**
 * Returns the longest time without a response while a surviving node writes continuously and the leader's
 * node loses power.
 */
async function longestGapMs(seed: number): Promise<number> {
  const rng = createRng(seed);
  const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const spec = { ...key, replicas: 3, template: templateOf("web", 0) };
    const bootstrapNode = defined(world.node(1 + rng.int(3)).agent, "an agent");
    await world.settle(bootstrapNode.deployments.declare(spec, { requestId: "r0", createOnly: true }), 5_000);
    expect(await world.until(() => world.running().length === 3, 10_000)).toBe(true);
    const isLeader = (node: World["nodes"][number]): boolean =>
      node.agent?.cohorts().some((member) => member.isLeader) ?? false;
    const leader = defined(world.live.find(isLeader), "a leader");
    const witness = defined(
      world.live.find((node) => node !== leader),
      "a witness",
    );
    const { clock } = world;
    clock.at(clock.now() + 500 + rng.int(500), () => world.powerOff(leader));
    const end = clock.now() + 4_000;
    let lastAt = clock.now();
    let longestMs = 0;
    for (let i = 1; clock.now() < end; i++) {
      const asked = defined(witness.agent, "its agent").deployments.scale(key, 3 + (i % 2), {
        requestId: `r${i}`,
      });
      if ((await world.settle(asked, 5_000))?.ok === true) {
        longestMs = Math.max(longestMs, clock.now() - lastAt);
        lastAt = clock.now();
      }
      await world.run(50);
    }
    return Math.max(longestMs, end - lastAt);
  } finally {
    await world.close();
  }
}

test(`writes resume within 2 s after the leader's node dies, in ${seeds} runs`, async () => {
  const gaps: number[] = [];
  for (let seed = 1; seed <= seeds; seed++) gaps.push(await longestGapMs(seed));
  gaps.sort((a, b) => a - b);
  console.log(
    `longest gap: ${Math.round(gaps[seeds / 2] ?? 0)} ms at the median, ${Math.round(gaps.at(-1) ?? 0)} ms at worst`,
  );
  expect(gaps.at(-1)).toBeLessThan(2_000);
});
