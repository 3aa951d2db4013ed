/**
 * Checks that an idle fleet sends few messages (invariant Q1 in `sim/README.md`). The expected traffic is:
 * - Each node sends and receives one membership ping per 300 ms.
 * - If a Raft group cannot quiesce, for example because of a dead voter, its leader sends each other member a
 *   heartbeat every 200 ms and gets a response.
 * - Nodes that share a Raft group but exchange no heartbeats send each other a keepalive ("greeting") every
 *   500 ms.
 * - An outbound-only node sends each of its relays a heartbeat every 400 ms.
 * - With partial views, a node renews each subscription every 3 s. Any member in its view may be one.
 * - Every 10 s, each holder reports to its leader and reads the directory record. Only large fleets have
 *   enough holders to need an allowance for that.
 * - A holder renews the lease of each exclusive replica every 2.5 s. A holder outside the Raft group does not
 *   remember the leader, so a voter may first redirect the request.
 *
 * All other traffic is rare.
 */
import { scanIntervalMs } from "../../src/core/bootstrap/recovery/leftover-scanner.ts";
import { directoryDefaults } from "../../src/core/directory/protocol.ts";
import { supervisorDefaults } from "../../src/core/supervisor/options.ts";
import { nearestOnRing } from "../../src/model/fleet/ring.ts";
import type { SimulatedNode, World } from "../world/world.ts";

interface Reading {
  readonly datagrams: number;
  readonly posts: number;
  readonly calls: number;
}

const datagramsPerSecondMax = 11;
const heartbeatsPerSecond = 5;
const relayHeartbeatsPerSecond = 2.5;
const greetingsPerSecond = 2;
const renewalsPerSecond = 1 / 3;
const otherPostsPerSecondMax = 4;
const callsPerSecondMax = 2;

export class QuietChecker {
  readonly #world: World;
  readonly #from: number;
  readonly #before: ReadonlyMap<SimulatedNode, Reading & { readonly due: number }>;

  /** Starts the measurement. */
  constructor(world: World) {
    this.#world = world;
    this.#from = world.clock.now();
    this.#before = new Map(
      world.live.map((node) => [node, { ...node.traffic, due: expectedPostRateOf(node) }]),
    );
  }

  /** Returns a violation for each rate limit that a node has exceeded since the start. */
  violations(): readonly string[] {
    const seconds = (this.#world.clock.now() - this.#from) / 1_000;
    const scansPerSecond = Math.ceil((seconds * 1_000) / scanIntervalMs) / seconds;
    const found: string[] = [];
    for (const [node, before] of this.#before) {
      const subscriptions =
        node.agent?.discovery.isPartial === true ? node.agent.discovery.sample().length : 0;
      const limits: Reading = {
        datagrams: datagramsPerSecondMax + subscriptions * renewalsPerSecond,
        posts: Math.max(before.due, expectedPostRateOf(node)) + otherPostsPerSecondMax,
        calls: callsPerSecondMax + leaseCallRateOf(this.#world, node),
      };
      const perScan = holderTrafficOf(this.#world, node);
      for (const kind of ["datagrams", "posts", "calls"] as const) {
        const rate = (node.traffic[kind] - before[kind]) / seconds;
        const limit = limits[kind] + perScan[kind] * scansPerSecond;
        if (rate > limit)
          found.push(
            `Q1: ${node.name} sends ${rate.toFixed(1)} ${kind}/s while idle; the limit is ${Number(limit.toFixed(1))}`,
          );
      }
    }
    return found;
  }
}

function leaseCallRateOf(world: World, holder: SimulatedNode): number {
  const leased = world.running().filter(({ node, token }) => node === holder && token !== undefined);
  return (2 * new Set(leased.map(({ promise }) => promise)).size * 1_000) / supervisorDefaults.leaseRenewMs;
}

/** Returns the messages that a leader or a directory node of a large fleet sends for one scan of all holders. */
function holderTrafficOf({ live, options }: World, { id, agent }: SimulatedNode): Reading {
  const traffic = { datagrams: 0, posts: 0, calls: 0 };
  if (options.viewSize === undefined) return traffic;
  const ring = live.map((node) => node.id).toSorted();
  for (const holder of live)
    for (const held of new Set(holder.agent?.promiseTableSummary().lines.map((line) => line.deployment))) {
      if (agent?.cohorts().some(({ record, isLeader }) => isLeader && record.deployment === held)) {
        traffic.calls += 1;
        traffic.posts += 1;
      }
      // The nearest node responds to the lookup, and reads the record from the others.
      const [nearest, ...others] = nearestOnRing(held, ring, directoryDefaults.directoryNodes);
      traffic.datagrams += Number(id === nearest);
      traffic.posts += id === nearest ? others.length : Number(others.includes(id));
    }
  return traffic;
}

/**
 * Returns the Raft heartbeats and keepalives per second that a node sends if none of its groups is quiesced.
 * In a deleted cohort every member is counted as a possible leader: members drop the cohort one by one, and
 * if the leader drops it first, another member takes over.
 */
function expectedPostRateOf(node: SimulatedNode): number {
  let heartbeats = (node.agent?.fleet.status().relays?.length ?? 0) * relayHeartbeatsPerSecond;
  const partners = new Set<string>();
  const peers = new Set<string>();
  for (const cohortMember of node.agent?.cohorts() ?? []) {
    if (cohortMember.state === undefined) continue;
    const { voters, learners, leader } = cohortMember.status();
    const others = [...voters, ...learners].filter((member) => member !== node.id);
    const mayLead = cohortMember.isLeader || cohortMember.state.status !== "active";
    heartbeats += (mayLead ? others.length : 1) * heartbeatsPerSecond;
    for (const member of others) (mayLead || member === leader ? partners : peers).add(member);
  }
  return heartbeats + peers.difference(partners).size * greetingsPerSecond;
}
