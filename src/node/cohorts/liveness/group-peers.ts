/**
 * The other members of one Raft group, and their liveness. A quiescent (idle) group sends no heartbeats, so
 * it detects failures from the peer health that `PeerMonitor` reports.
 */
import type { ConsensusMachine } from "../../../core/consensus/consensus-machine.ts";
import type { ConsensusInput } from "../../../core/consensus/effect.ts";
import type { ConfState } from "../../../core/consensus/entry.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Clock } from "../../../ports/clock.ts";

/**
 * Time without a message after which the leader counts as unresponsive. It spans many heartbeats. Raft's
 * election timeout cannot serve this purpose, because a learner has none.
 */
const leaderTimeoutMs = 5_000;

/** A peer in neither set is suspect or silent, or has just restarted. */
export interface PeerHealth {
  readonly healthy: ReadonlySet<NodeId>;
  readonly dead: ReadonlySet<NodeId>;
}

export interface GroupPeersPorts {
  readonly clock: Clock;
  readonly consensus: Pick<ConsensusMachine, "isQuiesced">;
  readonly lane: () => { feed(input: ConsensusInput): void };
  /** Makes sure that the member on `node` wakes, although the group sends it no more messages. */
  readonly sendWake: (node: NodeId) => void;
}

export class GroupPeers {
  readonly #ports: GroupPeersPorts;
  #ids: readonly NodeId[] = [];
  #health: PeerHealth | undefined;
  #isQuiescent = false;
  /** True once this member has led, so that a quiesced peer may still follow it. */
  #hasLed = false;
  /** Time of the last message from the leader or to it, or of the end of quiescence. */
  #lastLeaderContactAt: number;
  readonly #createdAt: number;

  constructor(ports: GroupPeersPorts) {
    this.#ports = ports;
    this.#lastLeaderContactAt = this.#createdAt = ports.clock.now();
  }

  /** All voters and learners, including this node. */
  get ids(): readonly NodeId[] {
    return this.#ids;
  }

  /** The last time at which the group is known to have had a leader, or the member's creation time. */
  get ledAt(): number {
    return this.#isQuiescent ? this.#ports.clock.now() : this.#lastLeaderContactAt;
  }

  /** True if the group has had a leader since this agent loaded or created the member. */
  get hasHadLeader(): boolean {
    return this.ledAt > this.#createdAt;
  }

  /** True if the leader has sent nothing for `leaderTimeoutMs` although the group is not quiescent. */
  get isLeaderUnresponsive(): boolean {
    return this.#ports.clock.now() - this.ledAt > leaderTimeoutMs;
  }

  changed({ voters, votersOutgoing, learners, learnersNext }: ConfState): void {
    const ids = new Set([...voters, ...votersOutgoing, ...learners, ...learnersNext]);
    this.#wakeAll(this.#ids.filter((id) => !ids.has(id)));
    this.#ids = [...ids];
  }

  /** Called when the local member stops. */
  stopped(): void {
    this.#wakeAll(this.#ids);
  }

  #wakeAll(ids: readonly NodeId[]): void {
    if (this.#hasLed) for (const id of ids) this.#ports.sendWake(id);
  }

  /** Wakes the local member, whose leader has stopped or has removed it. */
  wake(): void {
    this.#ports.lane().feed({ kind: "leader-suspected" });
  }

  /** Called when the local member receives a message as the leader. */
  recordFollowerContact(): void {
    this.#hasLed = true;
    this.recordLeaderContact();
  }

  recordLeaderContact(): void {
    this.#lastLeaderContactAt = this.#ports.clock.now();
  }

  /** Called after each step of the local member. */
  stepped(): void {
    const { isQuiesced: isQuiescent } = this.#ports.consensus;
    if (isQuiescent === this.#isQuiescent) return;
    this.#isQuiescent = isQuiescent;
    this.recordLeaderContact();
  }

  /** Passes the peer health to Raft. A leader may stop sending heartbeats only to healthy or dead peers. */
  watched(health: PeerHealth): void {
    if (health === this.#health) return;
    this.#health = health;
    this.#ports.lane().feed({ kind: "watched", members: health.healthy, dead: health.dead });
  }
}
