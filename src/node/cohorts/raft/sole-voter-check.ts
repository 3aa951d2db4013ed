/**
 * A member that restarts as the only voter elects itself, so no election reveals that its disk was rolled back.
 * If the group has gained voters since that disk state, the member would overwrite their committed entries.
 * It therefore compares logs with each node before it exchanges Raft messages with that node (invariant C15 in
 * docs/internals/protocols/consensus.md).
 */
import type { CohortState } from "../../../core/cohort/state.ts";
import { deploymentOf, type GroupId, type NodeId } from "../../../model/ids.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";
import { stateIn } from "./log-encoding.ts";

/** The timeout grows with each attempt, because a store's state can take long to arrive on a slow link. */
const timeoutStepMs = 1_500;
const timeoutMsMax = 30_000;
const retryMs = 250;

export interface SoleVoterCheckPorts {
  readonly clock: Clock;
  readonly peers: Pick<Peers, "call">;
  /** An election shows that the log has been replayed. Until then, the voters are those of an old snapshot. */
  readonly isElected: () => boolean;
  /** The state after the last entry of the local log. */
  readonly newestState: () => CohortState | undefined;
  /** Called if other voters have committed entries that the local disk lacks. */
  readonly outdated: (commitIndex: number) => void;
}

interface RestartedMember {
  readonly self: NodeId;
  readonly group: GroupId;
  /** The end of the log on disk when the agent started. */
  readonly lastIndex: number;
}

export class SoleVoterCheck {
  readonly #ports: SoleVoterCheckPorts;
  readonly #member: RestartedMember;
  readonly #passed = new Set<NodeId>();
  readonly #pending = new Set<NodeId>();
  #attempts = 0;

  constructor(ports: SoleVoterCheckPorts, member: RestartedMember) {
    this.#ports = ports;
    this.#member = member;
  }

  /** Returns whether messages may pass to and from the node. If not, starts the check; Raft sends them again. */
  allows(node: NodeId): boolean {
    if (this.#passed.has(node)) return true;
    if (!this.#pending.has(node) && this.#ports.isElected()) void this.#check(node);
    return false;
  }

  async #check(node: NodeId): Promise<void> {
    const { clock, peers, outdated } = this.#ports;
    const { group } = this.#member;
    const timeoutMs = Math.min(++this.#attempts * timeoutStepMs, timeoutMsMax);
    this.#pending.add(node);
    try {
      const { newest } = await peers.call(
        node,
        methods.remains,
        { deployment: deploymentOf(group) },
        timeoutMs,
      );
      const commitIndex = newest?.decided ?? 0;
      if (newest?.group === group && this.#isOutdatedBy(stateIn(newest.state), commitIndex))
        outdated(commitIndex);
      else this.#passed.add(node);
    } catch {
      await pause(clock, retryMs);
    }
    this.#pending.delete(node);
  }

  #isOutdatedBy(theirs: CohortState, commitIndex: number): boolean {
    const { self, lastIndex } = this.#member;
    if (theirs.voters.every((voter) => voter === self)) return false;
    if (commitIndex > lastIndex) return true;
    // The local log may have grown since the rollback, in an earlier agent run that reached no other node.
    const own = this.#ports.newestState();
    return own !== undefined && lacksAddedVoter(own, theirs, commitIndex);
  }
}

/** Returns whether `theirs` has the committed addition of a voter where `own` has another event, or none yet. */
function lacksAddedVoter(own: CohortState, theirs: CohortState, commitIndex: number): boolean {
  const offset = theirs.historyCount - theirs.history.length - (own.historyCount - own.history.length);
  return theirs.history.some(
    ({ kind, index }, at) =>
      kind === "voter-added" &&
      index <= commitIndex &&
      at + offset >= 0 &&
      own.history[at + offset]?.kind !== kind,
  );
}
