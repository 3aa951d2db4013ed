import { assert, defined } from "../../model/assert.ts";
import type { Rng } from "../rng.ts";
import { restoreMembership } from "./confchange/restore.ts";
import { applyChange } from "./confchange/changer.ts";
import { EntryLog, type StoredState } from "./entry-log.ts";
import {
  type Entry,
  type HardState,
  type MemberId,
  payloadBytes,
  type Proposal,
  type Snapshot,
} from "./entry.ts";
import type { ConsensusEvent, Role, SoftState } from "./event.ts";
import type { CampaignReason, Message, VoteResponse } from "./message.ts";
import { ReadQueue, type ReadyRead } from "./read-queue.ts";
import { Progress } from "./tracker/progress.ts";
import { Tracker } from "./tracker/tracker.ts";

/** Options of a Raft member. Times are in ticks, sizes in bytes. */
export interface RaftOptions {
  readonly id: MemberId;
  /**
   * A follower campaigns after a random time between `electionTicks` and twice as many ticks without a
   * message from the leader.
   */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** Soft size limit of an append message. A single larger entry is still sent. */
  readonly appendBytesMax: number;
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  /** Limit on a leader's uncommitted payload. Proposals that exceed the limit are dropped. */
  readonly uncommittedBytesMax: number;
  /** True if the agent has restarted with existing stored state (see `voteDelayTicks`). */
  readonly isResumed: boolean;
  /**
   * True if new members always catch up as learners before they become voters. Under that rule, a voter with
   * an empty log must have lost its state, and has to become a learner again.
   */
  readonly votersLearnFirst: boolean;
  readonly preVote: boolean;
  /**
   * A leader steps down if it has not heard from a quorum for an election timeout. A voter grants no votes if
   * it has heard from a leader within that time (the leader lease).
   */
  readonly checkQuorum: boolean;
  /** A leader that is removed or demoted steps down, instead of leading until it is replaced. */
  readonly stepDownOnRemoval: boolean;
  /**
   * Enables the tie-break between simultaneous pre-candidates for ordinary election timeouts too, not only
   * when the leader is reported dead.
   */
  readonly yieldsToBetter: boolean;
  readonly rng: Rng;
  /**
   * Draws the step by which a candidate raises its term (invariant C16 in
   * docs/internals/protocols/consensus.md). Its seed must not come from the disk. Without it, the step is 1.
   */
  readonly termRng?: Rng;
  /** After an outage, a pre-candidate with a majority waits this long for the other voters (invariant C17). */
  readonly lateVoteTicks?: number;
}

/** Terms stay below 2^53 for at least 2^33 elections. */
const termStepMax = 2 ** 20;

/**
 * The state of one Raft member and its role transitions. The message handlers for each role (follower.ts,
 * election.ts, leader.ts) share this object.
 *
 * Invariants:
 * - R1: `term` never decreases.
 * - R2: `vote` is set at most once per term.
 * - R3: messages in `afterPersist` depend on state that is not durable yet; messages in `outbox` do not.
 */
export class RaftState {
  readonly options: RaftOptions;
  readonly log: EntryLog;
  readonly tracker: Tracker;
  readonly reads = new ReadQueue();

  role: Role = "follower";
  term: number;
  vote: MemberId | undefined;
  leader: MemberId | undefined;

  electionElapsed = 0;
  heartbeatElapsed = 0;
  electionTimeout: number;

  /**
   * The SWIM failure detector reported the last leader's node as dead, and no leader has been heard from
   * since.
   */
  isLeaderSuspected = false;
  /** The number of this member's votes that have timed out since it began to suspect the leader. */
  timedOutVotes = 0;
  /**
   * True if this member's disk lacks entries that the member has acknowledged. Such a member neither votes
   * nor campaigns (invariant C10 in docs/internals/protocols/consensus.md).
   */
  hasForgotten = false;
  /**
   * Remaining ticks after a restart during which this member withholds its vote. The member's disk may have
   * been rolled back, and a leader needs time to detect a rollback (invariant C11 in
   * docs/internals/protocols/consensus.md).
   */
  voteDelayTicks: number;
  /** The member is quiesced: its clock is stopped until an input wakes it (see `canQuiesce`). */
  isQuiesced = false;
  /** Members whose nodes the driver monitors. The driver reports when one of them becomes suspect. */
  watched: ReadonlySet<MemberId> = new Set();
  /** Members whose nodes the driver considers dead. The driver reports when one of them returns. */
  dead: ReadonlySet<MemberId> = new Set();
  /** The reason for the current campaign. */
  campaignReason: CampaignReason = "timeout";
  /** True if `lateVoteTicks` applies to the current campaign. */
  awaitsAllVoters = false;
  transferTarget: MemberId | undefined;
  /** Index of the last configuration change in the log that may still be unapplied. */
  pendingConfIndex = 0;
  /** Index of the leader's last entry whose commit the followers must learn without delay. */
  commitBroadcastIndex = 0;
  uncommittedBytes = 0;

  outbox: Message[] = [];
  afterPersist: Message[] = [];
  readyReads: ReadyRead[] = [];
  droppedReads: string[] = [];
  events: ConsensusEvent[] = [];
  /** Followers that need a newer snapshot than the latest one stored. */
  readonly snapshotWanted = new Set<MemberId>();

  constructor(options: RaftOptions, stored: StoredState) {
    this.options = options;
    this.log = new EntryLog(stored);
    this.tracker = new Tracker(options);
    this.term = stored.hardState.term;
    this.vote = stored.hardState.vote;
    this.voteDelayTicks = options.isResumed ? options.electionTicks : 0;
    this.electionTimeout = this.#drawElectionTimeout();
    this.#restoreConfig(this.log.snapshot);
    this.#replayConfChanges(this.log.snapshot.index + 1, this.log.applied);
  }

  get id(): MemberId {
    return this.options.id;
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed };
  }

  get softState(): SoftState {
    return { role: this.role, leader: this.leader };
  }

  /**
   * Whether this member may campaign: it is a voter, has no snapshot waiting to be installed, and has lost no
   * entries.
   */
  get isPromotable(): boolean {
    const own = this.tracker.progress.get(this.id);
    return own !== undefined && !own.isLearner && !this.log.hasReceivedSnapshot && !this.hasForgotten;
  }

  /**
   * Whether the leader lease holds, so that this member must not vote to replace the leader. True if the
   * leader was heard from recently, or if this member has only just restarted.
   */
  get isLeaseHeld(): boolean {
    const hasLeader = this.leader !== undefined && this.electionElapsed < this.options.electionTicks;
    return this.options.checkQuorum && (hasLeader || this.voteDelayTicks > 0);
  }

  send(message: Message): void {
    this.outbox.push(message);
  }

  sendAfterPersist(message: Message): void {
    this.afterPersist.push(message);
  }

  respondToAppend(to: MemberId, index: number): void {
    this.sendAfterPersist({
      kind: "append-response",
      from: this.id,
      to,
      term: this.term,
      index,
      rejected: false,
      hintIndex: 0,
      hintTerm: 0,
    });
  }

  /** Responds to a candidate. A rejection carries this member's own term and commit index. */
  respondToVote(kind: VoteResponse["kind"], to: MemberId, grantedTerm: number | undefined): void {
    const rejected = grantedTerm === undefined;
    const term = grantedTerm ?? this.term;
    const commit = rejected ? this.log.committed : 0;
    const commitTerm = rejected ? defined(this.log.term(commit), "a term for the commit index") : 0;
    this.sendAfterPersist({ kind, from: this.id, to, term, rejected, commit, commitTerm });
  }

  becomeFollower(term: number, leader: MemberId | undefined): void {
    this.#reset(term);
    this.role = "follower";
    this.leader = leader;
  }

  /** Changes neither the term nor the vote, because a pre-vote is not an election. */
  becomePreCandidate(): void {
    assert(this.role !== "leader", "a leader does not campaign");
    this.role = "pre-candidate";
    this.leader = undefined;
    this.tracker.resetVotes();
  }

  becomeCandidate(): void {
    assert(this.role !== "leader", "a leader does not campaign");
    this.#reset(this.term + 1 + (this.options.termRng?.int(termStepMax) ?? 0));
    this.role = "candidate";
    this.vote = this.id;
  }

  becomeLeader(): void {
    assert(this.role === "candidate", "only a candidate is elected");
    this.#reset(this.term);
    this.role = "leader";
    this.leader = this.id;
    const own = defined(this.tracker.progress.get(this.id), "a leader's own progress");
    own.becomeReplicate();
    own.isRecentlyActive = true;
    this.isLeaderSuspected = false;
    // Any unapplied entry might be a configuration change, so accept no new change until the whole log is
    // applied.
    this.pendingConfIndex = this.log.lastIndex;
  }

  /** Appends to the leader's own log. Returns false if the uncommitted size limit would be exceeded. */
  appendProposals(proposals: readonly Proposal[], skipsCommitBroadcast = false): boolean {
    const bytes = proposals.reduce((sum, proposal) => sum + payloadBytes(proposal), 0);
    const isOverLimit = this.uncommittedBytes + bytes > this.options.uncommittedBytesMax;
    if (this.uncommittedBytes > 0 && bytes > 0 && isOverLimit) return false;
    this.uncommittedBytes += bytes;
    const first = this.log.lastIndex + 1;
    this.log.append(
      proposals.map((proposal, i): Entry => ({ ...proposal, term: this.term, index: first + i })),
    );
    if (!skipsCommitBroadcast) this.commitBroadcastIndex = this.log.lastIndex;
    this.respondToAppend(this.id, this.log.lastIndex);
    return true;
  }

  /** Replaces the log and the membership with a snapshot from the leader. */
  restoreFrom(snapshot: Snapshot): void {
    this.log.restore(snapshot);
    this.#restoreConfig(snapshot);
  }

  /** Picks a new random election timeout, which is shorter while the leader is reported dead. */
  resetElectionTimeout(): void {
    this.electionTimeout = this.#drawElectionTimeout();
  }

  #drawElectionTimeout(): number {
    const ticks = this.options.electionTicks;
    // On slow links or disks, a vote takes longer than the short timeout.
    if (this.isLeaderSuspected && this.timedOutVotes < 2)
      return Math.ceil(ticks / 5) + this.options.rng.int(Math.ceil(ticks / 2));
    return ticks + this.options.rng.int(ticks);
  }

  #reset(term: number): void {
    assert(term >= this.term, "R1: the term never decreases");
    if (term !== this.term) {
      this.term = term;
      this.vote = undefined;
    }
    this.leader = undefined;
    this.voteDelayTicks = 0;
    this.isQuiesced = false;
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    this.resetElectionTimeout();
    this.transferTarget = undefined;
    this.tracker.resetVotes();
    const last = this.log.lastIndex;
    this.tracker.resetProgress(
      (member, isLearner) =>
        new Progress({
          match: member === this.id ? last : 0,
          next: last + 1,
          isLearner,
          isRecentlyActive: false,
          flow: this.options,
        }),
    );
    this.pendingConfIndex = 0;
    this.uncommittedBytes = 0;
    this.droppedReads.push(...this.reads.clear());
    this.snapshotWanted.clear();
  }

  #restoreConfig(snapshot: Snapshot): void {
    const membership = restoreMembership(snapshot.conf, {
      lastIndex: this.log.lastIndex,
      flow: this.options,
    });
    this.tracker.adopt(membership.config, membership.progress);
    const own = this.tracker.progress.get(this.id);
    if (own !== undefined) own.maybeUpdate(own.next - 1);
  }

  /**
   * Replays the configuration changes between the snapshot and the applied index. The state machine has
   * already applied those entries, so they are not delivered again and would otherwise be missing from the
   * configuration.
   */
  #replayConfChanges(from: number, to: number): void {
    for (const entry of this.log.slice(from, to)) {
      if (entry.kind !== "conf-change") continue;
      const context = { lastIndex: this.log.lastIndex, flow: this.options };
      const result = applyChange(this.tracker, entry.change, context);
      if (result.ok) this.tracker.adopt(result.membership.config, result.membership.progress);
    }
  }
}
