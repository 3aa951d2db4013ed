/**
 * A member that restarts as the only voter elects itself, so no election reveals that its disk was rolled back.
 * The member would then overwrite the committed entries of its learner, or of voters that were added later.
 * It therefore compares logs with each node before it exchanges Raft messages with that node, and with the live
 * nodes before it accepts changes (invariant C15 in docs/internals/protocols/consensus.md).
 */
import { changesIn, countMissing, lacksAny } from "../../../core/cohort/lineages/discarded-changes.ts";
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
const pollMs = 5;
/** A group has a sole voter in a larger fleet only until the leader has added more. */
const awaitedMax = 4;

export interface SoleVoterCheckPorts {
  readonly clock: Clock;
  readonly peers: Pick<Peers, "call">;
  /** An election shows that the log has been replayed. Until then, the voters are those of an old snapshot. */
  readonly isElected: () => boolean;
  /** The state after the last entry of the local log. */
  readonly newestState: () => CohortState | undefined;
  /** Called if another member has committed entries that the local disk lacks. */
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

  /** Resolves once the other live nodes have responded, or after about one timeout. Never rejects. */
  async compareWith(alive: readonly NodeId[]): Promise<void> {
    const { clock, isElected } = this.#ports;
    const others = alive.filter((node) => node !== this.#member.self).slice(0, awaitedMax);
    const end = clock.now() + timeoutStepMs;
    while (others.filter((node) => !this.allows(node)).length > 0 && isElected() && clock.now() < end)
      await pause(clock, pollMs);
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
    const own = this.#ports.newestState();
    const isLonger = commitIndex > lastIndex;
    if (own === undefined) return isLonger;
    // The local log may have grown since the rollback, in an earlier agent run that reached no other node.
    if (theirs.voters.some((voter) => voter !== self))
      return isLonger || lacksAddedVoter(own, theirs, commitIndex);
    const committed = changesIn(theirs, commitIndex);
    if (!isLonger && !lacksAny(committed, own)) return false;
    // The local log stays if it is the only one with changes that users have made since the fork.
    return countMissing(committed, own) > 0 || countMissing(changesIn(own), theirs) === 0;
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
