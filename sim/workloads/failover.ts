/**
 * Measures, in virtual time, how long a healthy three-node fleet takes to run all replicas again after one
 * node loses power.
 */
import { createRng } from "../../src/core/rng.ts";
import { logDefaults } from "../../src/node/log-options.ts";
import { lanLink, World } from "../world/world.ts";
import { templateOf } from "./profile.ts";

export interface Failover {
  readonly seed: number;
  /** Undefined if not all replicas ran, either before the failure or within the time limit after it. */
  readonly recoveredAfterMs: number | undefined;
}

const replicas = 3;
const limitMs = 30_000;

/** Runs one failover. Powers off the leader's node or a random one. */
export async function failover(seed: number, victim: "any" | "steward"): Promise<Failover> {
  const rng = createRng(seed);
  const world = new World({ seed, nodes: 3, link: lanLink, runtimeFailures: 0, log: logDefaults });
  try {
    await world.boot();
    const spec = { namespace: "default", name: "web", replicas, template: templateOf("web", 0) };
    const declared = world
      .node(1 + rng.int(3))
      .agent?.deployments.declare(spec, { requestId: "r1", createOnly: true });
    if (declared === undefined || (await world.settle(declared, 5_000))?.ok !== true)
      return { seed, recoveredAfterMs: undefined };
    if (!(await world.until(() => running(world) === replicas, limitMs, 5)))
      return { seed, recoveredAfterMs: undefined };
    // Wait a random time, so that the node fails at a random phase of the probe and heartbeat periods.
    await world.run(2_000 + rng.int(1_000));
    const leader = world.live.find(({ agent }) => agent?.cohorts().some(({ isLeader }) => isLeader));
    const node = victim === "steward" ? leader : world.live[rng.int(3)];
    if (node === undefined) return { seed, recoveredAfterMs: undefined };
    world.powerOff(node);
    const from = world.clock.now();
    const isRecovered = await world.until(() => running(world) === replicas, limitMs, 5);
    return { seed, recoveredAfterMs: isRecovered ? world.clock.now() - from : undefined };
  } finally {
    await world.close();
  }
}

function running(world: World): number {
  return new Set(world.running().map(({ replica }) => replica)).size;
}

/** Returns the median and worst failover times. A run that never recovered counts as Infinity. */
export function failoverStats(rounds: readonly Failover[]): {
  readonly medianMs: number;
  readonly worstMs: number;
} {
  const times = rounds.map(({ recoveredAfterMs }) => recoveredAfterMs ?? Infinity).sort((a, b) => a - b);
  return { medianMs: times[Math.floor(times.length / 2)] ?? Infinity, worstMs: times.at(-1) ?? Infinity };
}
