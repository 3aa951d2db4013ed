/** The other members of one group, and the liveness information that a quiescent group needs about them. */
import type { ConsensusMachine } from "../../core/consensus/consensus-machine.ts";
import type { ConsensusInput } from "../../core/consensus/effect.ts";
import type { ConfState } from "../../core/consensus/entry.ts";
import type { NodeId } from "../../model/ids.ts";
import type { Clock } from "../../ports/clock.ts";

/**
 * Time without a leader message after which the leader counts as unresponsive. This spans many heartbeats,
 * and is needed because a learner has no election timeout.
 */
const silenceMs = 5_000;

export interface GroupPeersPorts {
  readonly clock: Clock;
  readonly consensus: Pick<ConsensusMachine, "isResting">;
  readonly lane: () => { feed(input: ConsensusInput): void };
}

export class GroupPeers {
  readonly #ports: GroupPeersPorts;
  #ids: readonly NodeId[] = [];
  #well: ReadonlySet<NodeId> | undefined;
  #isResting = false;
  /** Time of the last leader message, or of the end of quiescence. */
  #heardAt: number;

  constructor(ports: GroupPeersPorts) {
    this.#ports = ports;
    this.#heardAt = ports.clock.now();
  }

  /** All voters and learners, including this node. */
  get ids(): readonly NodeId[] {
    return this.#ids;
  }

  /** True if the leader has sent nothing for `silenceMs` although the group is not quiescent. */
  get isLeaderSilent(): boolean {
    return !this.#isResting && this.#ports.clock.now() - this.#heardAt > silenceMs;
  }

  changed({ voters, votersOutgoing, learners, learnersNext }: ConfState): void {
    this.#ids = [...new Set([...voters, ...votersOutgoing, ...learners, ...learnersNext])];
  }

  leaderSpoke(): void {
    this.#heardAt = this.#ports.clock.now();
  }

  /** Called after each step of the local member. */
  stepped(): void {
    const { isResting } = this.#ports.consensus;
    if (isResting === this.#isResting) return;
    this.#isResting = isResting;
    this.leaderSpoke();
  }

  /** Passes Raft the peers that `Watch` considers healthy. The group may quiesce among these peers. */
  watched(well: ReadonlySet<NodeId>): void {
    if (well === this.#well) return;
    this.#well = well;
    this.#ports.lane().feed({ kind: "watched", members: well });
  }
}
