/** High-latency fleets. Everything must work as on a LAN, only more slowly. */
import { expect, spyOn, test } from "bun:test";
import { defined } from "../../src/model/assert.ts";
import { claimMs } from "../../src/model/cohort/cohort-record.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { pause } from "../../src/ports/clock.ts";
import { templateOf } from "../workloads/profile.ts";
import { farLink, lanLink, World } from "../world/world.ts";

const key = { namespace: "default", name: "web" };

test.each([
  [2, 400, undefined],
  [3, 260, undefined],
  [3, 400, "exclusive"],
  [7, 400, undefined],
] as const)("%d nodes work with an RTT of %d ms and guarantee %p", async (nodes, roundTripMs, guarantee) => {
  const lines: string[] = [];
  const world = new World({
    seed: nodes,
    nodes,
    link: farLink(roundTripMs),
    runtimeFailures: 0,
    log: logDefaults,
    recoverAfterMs: 5_000,
    trace: (line) => lines.push(line),
  });
  const at = (index: number) => defined(world.node(index).agent, "an agent").deployments;
  const runs = async (count: number) =>
    expect(await world.until(() => world.running().length === count, 40_000, 50)).toBe(true);
  try {
    await world.boot();
    await world.run(5_000);
    const spec = { ...key, replicas: 3, template: templateOf("web", 0), ...(guarantee && { guarantee }) };
    const declared = at(1).declare(spec, { requestId: "declare", createOnly: true });
    expect(await world.settle(declared, 20_000)).toMatchObject({ ok: true });
    await runs(3);
    for (let index = 1; index <= nodes; index++) {
      const scaled = at(index).scale(key, 3 + index, { requestId: `scale${index}` });
      expect(await world.settle(scaled, 20_000)).toMatchObject({ ok: true });
      await runs(3 + index);
      expect(await world.settle(at(index).inspect(key), 20_000)).toMatchObject({
        value: { desired: 3 + index, freshness: { source: "steward" } },
      });
    }
    const before = world.running().map(({ promise }) => promise);
    await world.run(60_000);
    expect(world.running().map(({ promise }) => promise)).toEqual(before);
    expect(lines.filter((line) => / (warn|error) /.test(line))).toEqual([]);
    const leader = world.live.find(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader));
    world.powerOff(defined(leader, "a leader"));
    const lostAt = world.clock.now();
    await runs(3 + nodes);
    console.log(
      `${nodes} machines, ${roundTripMs} ms: whole ${Math.round(world.clock.now() - lostAt)} ms after the steward's loss`,
    );
    expect(world.failures).toEqual([]);
  } finally {
    await world.close();
  }
});

test("with partial views, a slow lookup does not count against the lifetime of a claim", async () => {
  const world = new World({
    seed: 1,
    nodes: 5,
    viewSize: 10,
    link: lanLink,
    runtimeFailures: 0,
    log: logDefaults,
  });
  try {
    await world.boot();
    await world.run(13_000);
    for (const { agent } of world.nodes) {
      const { discovery } = defined(agent, "an agent");
      const nearest = discovery.nearest.bind(discovery);
      spyOn(discovery, "nearest").mockImplementation(async (...request) => {
        await pause(world.clock, 0.6 * claimMs);
        return nearest(...request);
      });
    }
    const { deployments } = defined(world.node(1).agent, "an agent");
    const spec = { ...key, replicas: 1, template: templateOf("web", 0) };
    const declared = deployments.declare(spec, { requestId: "declare", createOnly: true });
    expect(await world.settle(declared, 30_000)).toMatchObject({ ok: true });
    expect(await world.until(() => world.running().length === 1, 10_000)).toBe(true);
  } finally {
    await world.close();
  }
});
