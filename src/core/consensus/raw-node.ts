import { assert } from "../../model/assert.ts";
import { campaign, leadBootstrapTerm } from "./election.ts";
import type { EntryLog, StoredState } from "./entry-log.ts";
import {
  type ConfState,
  type Entry,
  type HardState,
  type MemberId,
  payloadBytes,
  type Proposal,
  type Snapshot,
  type ConfChange,
} from "./entry.ts";
import type { ConsensusEvent, Refusal, Role, SoftState } from "./event.ts";
import {
  leaveJointIfDue,
  proposeAsLeader,
  reportSnapshot,
  reportUnreachable,
  serveSnapshotWaiters,
} from "./leader.ts";
import { applyConfChange } from "./membership-change.ts";
import type { CampaignReason, Message } from "./message.ts";
import { receive, tick } from "./raft.ts";
import { type RaftOptions, RaftState } from "./raft-state.ts";
import type { ReadyRead } from "./read-queue.ts";
import { startRead } from "./replication.ts";
import { needsLeaderWakeTimer, shutdownMessages, wake, watch } from "./quiescence.ts";
import type { Progress } from "./tracker/progress.ts";
import { startTransfer } from "./transfer.ts";

/** The work that a member has accumulated since the last call to `ready()`. */
export interface Ready {
  /** Set only if the soft state changed. */
  readonly softState: SoftState | undefined;
  readonly hardState: HardState | undefined;
  /**
   * The term or vote changed, so the hard state must be persisted. A change to the commit index alone may be
   * lost.
   */
  readonly mustSync: boolean;
  /** Replaces the whole stored log, and the state machine. */
  readonly snapshot: Snapshot | undefined;
  /** Entries to store. They overwrite the stored log from the first entry's index on. */
  readonly entries: readonly Entry[];
  /** Entries to apply in order, after the fields above are stored. */
  readonly committed: readonly Entry[];
  /** Messages that a leader may send before anything is stored. */
  readonly messages: readonly Message[];
  /** Messages that may be sent only after the fields above are stored. */
  readonly messagesAfterPersist: readonly Message[];
  /** This member's acknowledgements to itself, which `persisted` processes. */
  readonly ownMessages: readonly Message[];
  readonly reads: readonly ReadyRead[];
  readonly droppedReads: readonly string[];
}

/** A summary of a member's state. */
export interface RaftStatus {
  readonly id: MemberId;
  readonly role: Role;
  readonly term: number;
  readonly vote: MemberId | undefined;
  readonly leader: MemberId | undefined;
  readonly commit: number;
  readonly applied: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly conf: ConfState;
  readonly transferTarget: MemberId | undefined;
  /** Replication progress of each member. Empty unless this member is the leader. */
  readonly progress: ReadonlyMap<MemberId, Readonly<Progress>>;
}

/**
 * A manually driven Raft member, like RawNode in etcd/raft. The caller feeds it inputs, takes work from
 * `ready()`, and reports completion with `persisted` and `applied`. Time is measured only in ticks.
 * ConsensusMachine wraps this class for a driver.
 */
export class RawNode {
  readonly #raft: RaftState;
  #lastSoftState: SoftState;
  #lastHardState: HardState;

  constructor(options: RaftOptions, stored: StoredState) {
    this.#raft = new RaftState(options, stored);
    this.#lastSoftState = this.#raft.softState;
    this.#lastHardState = this.#raft.hardState;
  }

  get log(): EntryLog {
    return this.#raft.log;
  }

  get role(): Role {
    return this.#raft.role;
  }

  get leader(): MemberId | undefined {
    return this.#raft.leader;
  }

  tick(): void {
    tick(this.#raft);
  }

  /**
   * The number of ticks until the next timer fires. Undefined if no timer runs: the member is quiesced, may
   * not campaign, or leads a single-member group.
   */
  get ticksUntilDue(): number | undefined {
    const raft = this.#raft;
    if (raft.isQuiesced) return undefined;
    if (raft.role !== "leader") {
      const hasClock = raft.isPromotable || needsLeaderWakeTimer(raft);
      return hasClock ? Math.max(1, raft.electionTimeout - raft.electionElapsed) : undefined;
    }
    if (raft.tracker.progress.size <= 1) return undefined;
    const heartbeat = raft.options.heartbeatTicks - raft.heartbeatElapsed;
    const election = raft.options.electionTicks - raft.electionElapsed;
    return Math.max(1, Math.min(heartbeat, election));
  }

  /** Sets the randomised election timeout, in ticks, for scripted runs. */
  setElectionTimeout(ticks: number): void {
    this.#raft.electionTimeout = ticks;
  }

  /** Whether the member is quiesced: the group is idle and its timers are stopped. */
  get isQuiesced(): boolean {
    return this.#raft.isQuiesced;
  }

  shutdownMessages(): readonly Message[] {
    return shutdownMessages(this.#raft);
  }

  /**
   * Sets the members whose nodes the driver monitors. This member quiesces only while the set includes every
   * peer that this member depends on (see quiescence.ts).
   */
  watch(members: ReadonlySet<MemberId>, dead: ReadonlySet<MemberId> = new Set()): void {
    watch(this.#raft, members, dead);
  }

  campaign(reason: CampaignReason): void {
    wake(this.#raft);
    campaign(this.#raft, reason);
  }

  /**
   * Makes this member the first leader of a new group without an election. See the input "founded" in
   * effect.ts for the conditions.
   */
  leadBootstrapTerm(): void {
    leadBootstrapTerm(this.#raft);
  }

  /** Treats the last leader as dead until a message from a leader arrives. */
  suspectLeader(): void {
    const raft = this.#raft;
    if (raft.role === "leader" || raft.isLeaderSuspected) return;
    wake(raft);
    raft.isLeaderSuspected = true;
    raft.timedOutVotes = 0;
    raft.electionElapsed = 0;
    raft.resetElectionTimeout();
  }

  propose(proposal: Proposal, skipsCommitBroadcast = false): Refusal | undefined {
    const { role, leader } = this.#raft;
    if (role === "leader") {
      wake(this.#raft);
      return proposeAsLeader(this.#raft, proposal, skipsCommitBroadcast);
    }
    return leader === undefined ? "no-leader" : "not-leader";
  }

  applyConfChange(change: ConfChange, index: number): void {
    applyConfChange(this.#raft, change, index);
  }

  step(message: Message): void {
    receive(this.#raft, message);
  }

  transferLeader(target: MemberId): void {
    wake(this.#raft);
    startTransfer(this.#raft, target);
  }

  /** Requests the index that a linearizable read must wait for. The result arrives in `Ready.reads`. */
  readIndex(context: string): Refusal | undefined {
    const { role, leader } = this.#raft;
    if (role !== "leader") return leader === undefined ? "no-leader" : "not-leader";
    wake(this.#raft);
    startRead(this.#raft, context);
    return undefined;
  }

  reportUnreachable(peer: MemberId): void {
    wake(this.#raft);
    reportUnreachable(this.#raft, peer);
  }

  reportSnapshot(peer: MemberId, isDelivered: boolean): void {
    reportSnapshot(this.#raft, peer, isDelivered);
  }

  /** Stores the state machine's snapshot for followers, and compacts the log up to `compactTo`. */
  saveSnapshot(data: Uint8Array, index: number, conf: ConfState, compactTo: number): Snapshot {
    const term = this.#raft.log.term(index);
    assert(term !== undefined, "a snapshot is taken inside the log");
    const snapshot: Snapshot = { index, term, conf, data };
    this.#raft.log.saveSnapshot(snapshot);
    this.#raft.log.compact(compactTo);
    serveSnapshotWaiters(this.#raft);
    return snapshot;
  }

  get hardState(): HardState {
    return this.#raft.hardState;
  }

  /** Followers that are blocked until a newer snapshot is taken, sorted. */
  get snapshotWanted(): readonly MemberId[] {
    return [...this.#raft.snapshotWanted].sort();
  }

  get confState(): ConfState {
    return this.#raft.tracker.confState();
  }

  get hasReady(): boolean {
    const raft = this.#raft;
    return (
      raft.outbox.length > 0 ||
      raft.afterPersist.length > 0 ||
      raft.readyReads.length > 0 ||
      raft.droppedReads.length > 0 ||
      raft.log.hasReceivedSnapshot ||
      raft.log.hasUnpersisted ||
      raft.log.hasUnapplied ||
      !isSameSoftState(raft.softState, this.#lastSoftState) ||
      !isSameHardState(raft.hardState, this.#lastHardState)
    );
  }

  /**
   * Returns and clears the pending work. The caller must carry out the work, because it is returned only
   * once.
   */
  ready(): Ready {
    const raft = this.#raft;
    const { softState, hardState } = raft;
    const mustSync =
      hardState.term !== this.#lastHardState.term || hardState.vote !== this.#lastHardState.vote;
    const ready: Ready = {
      softState: isSameSoftState(softState, this.#lastSoftState) ? undefined : softState,
      hardState: isSameHardState(hardState, this.#lastHardState) ? undefined : hardState,
      mustSync,
      snapshot: raft.log.takeReceivedSnapshot(),
      entries: raft.log.takeUnpersisted(),
      committed: raft.log.unapplied(),
      messages: raft.outbox,
      messagesAfterPersist: raft.afterPersist.filter((message) => message.to !== raft.id),
      ownMessages: raft.afterPersist.filter((message) => message.to === raft.id),
      reads: raft.readyReads,
      droppedReads: raft.droppedReads,
    };
    this.#lastSoftState = softState;
    this.#lastHardState = hardState;
    raft.outbox = [];
    raft.afterPersist = [];
    raft.readyReads = [];
    raft.droppedReads = [];
    return ready;
  }

  /** Returns and clears the events since the last call. Events need no acknowledgement. */
  takeEvents(): readonly ConsensusEvent[] {
    const { events } = this.#raft;
    this.#raft.events = [];
    return events;
  }

  /** Reports that the writes in `ready` are durable. */
  persisted(ready: Ready): void {
    for (const message of ready.ownMessages) receive(this.#raft, message);
  }

  /**
   * Reports that the committed entries in `ready` are applied. Configuration changes must have gone through
   * `applyConfChange`.
   */
  applied(ready: Ready): void {
    const last = ready.committed.at(-1);
    if (last === undefined) return;
    const raft = this.#raft;
    raft.log.appliedTo(last.index);
    const bytes = ready.committed.reduce((sum, entry) => sum + payloadBytes(entry), 0);
    raft.uncommittedBytes = Math.max(0, raft.uncommittedBytes - bytes);
    leaveJointIfDue(raft);
  }

  status(): RaftStatus {
    const raft = this.#raft;
    return {
      id: raft.id,
      role: raft.role,
      term: raft.term,
      vote: raft.vote,
      leader: raft.leader,
      commit: raft.log.committed,
      applied: raft.log.applied,
      firstIndex: raft.log.firstIndex,
      lastIndex: raft.log.lastIndex,
      conf: raft.tracker.confState(),
      transferTarget: raft.transferTarget,
      progress: raft.role === "leader" ? raft.tracker.progress : new Map(),
    };
  }
}

function isSameSoftState(a: SoftState, b: SoftState): boolean {
  return a.role === b.role && a.leader === b.leader;
}

function isSameHardState(a: HardState, b: HardState): boolean {
  return a.term === b.term && a.vote === b.vote && a.commit === b.commit;
}
