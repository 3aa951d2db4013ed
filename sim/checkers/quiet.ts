/**
 * Checks that each node of an idle fleet stays within its message budget (invariant Q1). The budget is explained in
 * docs/internals/idle-traffic.md, whose table has the rows of `budget`.
 */
import { scanIntervalMs } from "../../src/core/bootstrap/recovery/leftover-scanner.ts";
import { defaultCohortOptions } from "../../src/core/cohort/options.ts";
import { defaultConsensusOptions } from "../../src/core/consensus/consensus-machine.ts";
import { directoryDefaults } from "../../src/core/directory/protocol.ts";
import { endpointsDefaults } from "../../src/core/endpoints/options.ts";
import { membershipDefaults } from "../../src/core/membership/options.ts";
import { RENEWAL_PERIODS } from "../../src/core/membership/subscriptions.ts";
import { supervisorDefaults } from "../../src/core/supervisor/options.ts";
import { nearestOnRing } from "../../src/model/fleet/ring.ts";
import type { DeploymentId, NodeId } from "../../src/model/ids.ts";
import type { CohortMember } from "../../src/node/cohorts/cohort-member.ts";
import { keepaliveIntervalMs, peerRefreshMs } from "../../src/node/cohorts/liveness/peer-monitor.ts";
import { pollIntervalMs as recordPollMs } from "../../src/node/fleet/directory/fleet-record.ts";
import { refusedPauseMsMax } from "../../src/node/fleet/membership/newcomer.ts";
import { heartbeatMs as relayHeartbeatMs } from "../../src/node/peers/heartbeats.ts";
import type { SimulatedNode, World } from "../world/world.ts";
import { pingIntervalMs as routingPingMs } from "../../src/core/routing/machine.ts";

const kinds = ["datagrams", "posts", "calls"] as const;
type Counts = Readonly<Record<(typeof kinds)[number], number>>;

/** The messages that one protocol may send in each of its periods. */
type Row = Partial<Counts> & { readonly periodMs: number };

const { probeIntervalMs, reconnectIntervalMs } = membershipDefaults;
const { directoryNodes, compareIntervalMs } = directoryDefaults;
const raftHeartbeatMs = defaultConsensusOptions.heartbeatTicks * defaultConsensusOptions.tickMs;
/** Access grants, quotas, namespaces and loaded images. */
const fleetRecords = 4;

function budget(world: World, node: SimulatedNode): Readonly<Record<string, Row>> {
  const { agent, id } = node;
  const members = agent?.cohorts().filter(({ state }) => state !== undefined) ?? [];
  const led = members.filter(mayLead);
  const partners = members.flatMap((member) => heartbeatPartners(member, id));
  const otherPeers = new Set(members.flatMap((member) => peersIn(member, id))).difference(new Set(partners));
  const exclusive = members.filter(({ state }) => state?.spec.guarantee === "exclusive");
  const leased = world.running().filter((one) => one.node === node && one.token !== undefined);
  const viewSize = agent?.discovery.sample().length ?? 0;
  const isPartial = agent?.discovery.isPartial === true;
  const isNew = agent?.discovery.known(id)?.meta.isNew === true;
  const ownReads = recordsReadBy(node).length;
  const reads = ownReads + readsServedBy(world, id);
  return {
    probes: { periodMs: probeIntervalMs, datagrams: 3 },
    reconnects: { periodMs: reconnectIntervalMs, datagrams: 1 },
    subscriptions: { periodMs: RENEWAL_PERIODS * probeIntervalMs, datagrams: isPartial ? viewSize : 0 },
    routingPings: { periodMs: routingPingMs, datagrams: isPartial ? 3 : 0 },
    relayHeartbeats: { periodMs: relayHeartbeatMs, posts: agent?.fleet.status().relays?.length ?? 0 },
    fleetRecords: { periodMs: recordPollMs, calls: fleetRecords },
    directoryRepair: { periodMs: compareIntervalMs, posts: 2 * directoryNodes },
    raftHeartbeats: { periodMs: raftHeartbeatMs, posts: partners.length },
    keepalives: { periodMs: keepaliveIntervalMs, posts: otherPeers.size },
    endpointHeartbeats: {
      periodMs: endpointsDefaults.checkMs,
      posts: led.length > 0 ? world.live.length : 0,
    },
    offers: { periodMs: defaultCohortOptions.backoffMaxMs, calls: led.length * viewSize },
    reports: { periodMs: scanIntervalMs, calls: 1 + sum(led, promiseCount) },
    recordReads: {
      periodMs: scanIntervalMs,
      posts: reads * directoryNodes,
      ...(isPartial && { datagrams: reads, calls: ownReads }),
    },
    leases: {
      periodMs: supervisorDefaults.leaseRenewMs,
      calls: new Set(leased.map(({ promise }) => promise)).size,
      posts: sum(exclusive, (member) => promiseCount(member) * heartbeatPartners(member, id).length),
    },
    witnessSurveys: { periodMs: refusedPauseMsMax, calls: isNew ? 2 * viewSize : 0 },
    reserve: { periodMs: 1_000, datagrams: isPartial ? 1 : 0, posts: 1, calls: 1 },
  };
}

export class QuietChecker {
  readonly #world: World;
  readonly #before: ReadonlyMap<
    SimulatedNode,
    { readonly at: number; readonly sent: Counts; readonly rows: Readonly<Record<string, Row>> }
  >;

  /** Starts the measurement. */
  constructor(world: World) {
    this.#world = world;
    this.#before = new Map(
      world.live.map((node) => [
        node,
        { at: node.clock.now(), sent: { ...node.traffic }, rows: budget(world, node) },
      ]),
    );
  }

  /** Returns a violation for each kind of message of which a node has sent too many since the start. */
  violations(): readonly string[] {
    return [...this.#before].flatMap(([node, before]) => {
      const elapsedMs = Math.round(node.clock.now() - before.at);
      const rows = Object.entries(budget(this.#world, node));
      return kinds.flatMap((kind) => {
        // A deleted cohort may end during the measurement, so each row counts with the larger of its two values.
        const limit = sum(
          rows,
          ([name, row]) =>
            Math.max(row[kind] ?? 0, before.rows[name]?.[kind] ?? 0) * Math.ceil(elapsedMs / row.periodMs),
        );
        const sent = node.traffic[kind] - before.sent[kind];
        return sent > limit
          ? `Q1: ${node.name} sent ${sent} ${kind} in ${elapsedMs} ms while idle; its budget is ${limit}`
          : [];
      });
    });
  }
}

export function memberCount({ live }: World): number {
  return sum(live, ({ agent }) => agent?.cohorts().length ?? 0);
}

/** Waits for the keepalives of the members that have ended since `memberCount` returned `count`. */
export async function outlastKeepalives(world: World, count: number): Promise<void> {
  const remaining = memberCount(world);
  if (remaining >= count) return;
  await world.run(peerRefreshMs + keepaliveIntervalMs);
  await outlastKeepalives(world, remaining);
}

/** The members of a deleted cohort drop it one by one, so each of them may become its leader. */
function mayLead({ isLeader, state }: CohortMember): boolean {
  return isLeader || state?.status !== "active";
}

function peersIn(member: CohortMember, self: NodeId): readonly NodeId[] {
  const { voters, learners } = member.status();
  return [...voters, ...learners].filter((id) => id !== self);
}

function heartbeatPartners(member: CohortMember, self: NodeId): readonly NodeId[] {
  const { leader } = member.status();
  return mayLead(member) || leader === undefined ? peersIn(member, self) : [leader];
}

function promiseCount({ state }: CohortMember): number {
  return state?.promises.size ?? 0;
}

/** A leader reads its cohort record in each scan, and so does a holder outside the cohort. */
function recordsReadBy({ agent }: SimulatedNode): readonly DeploymentId[] {
  const members = agent?.cohorts() ?? [];
  const held = new Set(agent?.promiseTableSummary().lines.map(({ deployment }) => deployment));
  for (const { record } of members) held.delete(record.deployment);
  return [...held, ...members.filter(mayLead).map(({ record }) => record.deployment)];
}

function readsServedBy({ live }: World, id: NodeId): number {
  const ring = live.map((node) => node.id).toSorted();
  return live.flatMap(recordsReadBy).filter((key) => nearestOnRing(key, ring, directoryNodes).includes(id))
    .length;
}

function sum<T>(items: readonly T[], countOf: (item: T) => number): number {
  return items.reduce((total, item) => total + countOf(item), 0);
}
