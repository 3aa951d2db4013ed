/**
 * Simulator checker that records whether a new cohort could have known that its deployment already had
 * another cohort. `writes.ts` uses this to tell an unavoidable duplicate cohort from a bug.
 */
import type { GroupId, NodeId } from "../../src/model/ids.ts";
import type { CohortRecord } from "../../src/model/cohort/cohort-record.ts";
import type { NodeView } from "../../src/model/views.ts";
import type { Clock } from "../../src/ports/clock.ts";
import { missingMember } from "./views.ts";

/**
 * How long the fleet must have been free of faults before a cohort's creation. A newly observed leader may
 * have queried the directory nodes this long ago: the leader first reserves the deployment's name and then
 * publishes the cohort record, and each of the two requests waits for unresponsive nodes.
 */
const faultFreeMs = 1_000;
/**
 * One cohort may replace another between two observations, so a cohort counts as led for this long after it
 * was last seen with a leader.
 */
const observationGapMs = 500;
/** The check for faults compares all pairs of nodes, which is too slow to repeat after every event. */
const faultCheckMs = 100;

interface Member {
  readonly record: CohortRecord;
  readonly isCurrentLeader: boolean;
}

/** The parts of the simulated fleet that this checker reads. */
export interface WatchedFleet {
  readonly clock: Pick<Clock, "now">;
  readonly options?: { readonly viewSize?: number | undefined };
  readonly live: readonly {
    readonly id: NodeId;
    readonly life: { readonly isStopped: boolean };
    readonly disk: { readonly isFull: boolean };
    readonly agent:
      | {
          cohorts(): readonly Member[];
          readonly fleet: { nodes(): readonly Pick<NodeView, "id" | "status">[] };
        }
      | undefined;
  }[];
  readonly net: {
    readonly link: { readonly loss: number };
    isConnected(a: NodeId, b: NodeId): boolean;
  };
}

interface LeaderRecord {
  readonly deployment: string;
  /** When the cohort was last seen with a leader. */
  readonly at: number;
}

export class CohortCreations {
  readonly #fleet: WatchedFleet;
  readonly #leaders = new Map<GroupId, LeaderRecord>();
  readonly #knownAtCreation = new Map<GroupId, readonly GroupId[]>();
  #calmSince = 0;
  #checkedAt = -Infinity;
  /** IDs of the nodes that were up at the last observation. */
  #up = "";

  constructor(fleet: WatchedFleet) {
    this.#fleet = fleet;
  }

  observe(): void {
    const now = this.#fleet.clock.now();
    for (const { record, isCurrentLeader } of this.#fleet.live.flatMap(({ agent }) => agent?.cohorts() ?? []))
      if (isCurrentLeader) this.#leaders.set(record.group, { deployment: record.deployment, at: now });
    const hasNewCohort = this.#leaders.size > this.#knownAtCreation.size;
    if (!hasNewCohort && now < this.#checkedAt + faultCheckMs) return;
    this.#checkedAt = now;
    if (!this.#isCalm()) this.#calmSince = now;
    for (const [group, { deployment }] of this.#leaders) {
      if (this.#knownAtCreation.has(group)) continue;
      const others = [...this.#leaders].filter(
        ([id, other]) =>
          id !== group && other.deployment === deployment && now - other.at <= observationGapMs,
      );
      this.#knownAtCreation.set(group, now - this.#calmSince < faultFreeMs ? [] : others.map(([id]) => id));
    }
  }

  /**
   * Returns whether `other` had a leader when `group` was created, and all live nodes had been connected and
   * had seen each other as alive for `faultFreeMs`.
   */
  couldHaveKnown(group: GroupId, other: GroupId): boolean {
    return this.#knownAtCreation.get(group)?.includes(other) ?? false;
  }

  #isCalm(): boolean {
    const { live, net } = this.#fleet;
    const up = live.map(({ id }) => id).join();
    const isSame = up === this.#up;
    this.#up = up;
    // Packet loss counts as a fault because a directory node's response may be lost. A full disk counts
    // because such a node does not respond at all.
    if (!isSame || net.link.loss > 0 || live.some(({ life, disk }) => life.isStopped || disk.isFull))
      return false;
    return (
      live.every((a) => live.every((b) => a === b || net.isConnected(a.id, b.id))) && this.#haveMet(live)
    );
  }

  /**
   * Returns whether live nodes see their neighbours as alive or suspect. After a partition heals this takes
   * seconds, during which neither side queries the directory nodes on the other side.
   */
  #haveMet(live: WatchedFleet["live"]): boolean {
    const views = live.map(({ id, agent }) => ({ id, view: agent?.fleet.nodes() ?? [] }));
    return missingMember(views, this.#fleet.options?.viewSize) === undefined;
  }
}
