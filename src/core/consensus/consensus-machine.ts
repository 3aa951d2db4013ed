import { assert } from "../../model/assert.ts";
import type { Instant, Machine } from "../machine.ts";
import type { Rng } from "../rng.ts";
import type { ConsensusEffect, ConsensusInput } from "./effect.ts";
import type { StoredState } from "./entry-log.ts";
import { type ConfState, type Entry, type MemberId } from "./entry.ts";
import type { Refusal } from "./event.ts";
import type { Message } from "./message.ts";
import { type RaftStatus, RawNode, type Ready } from "./raw-node.ts";
import { TickClock } from "./tick-clock.ts";

/** A member's whole Raft log, including uncommitted entries. `term` and `index` identify the last entry. */
export interface LogDump {
  readonly term: number;
  readonly index: number;
  /** The member's commit index. */
  readonly decided: number;
  readonly entries: readonly Entry[];
}

/** Options of a Raft group. All members should use the same timing values. */
export interface ConsensusOptions {
  readonly id: MemberId;
  readonly tickMs: number;
  /**
   * True if the agent has restarted with existing stored state. A restarted member withholds its vote for one
   * election timeout, which gives the leader time to detect whether the member's disk lost entries.
   */
  readonly isResumed: boolean;
  /**
   * True if new members always catch up as learners before they become voters. Under that rule, a voter with
   * an empty log must have lost its state, and has to become a learner again.
   */
  readonly votersLearnFirst: boolean;
  /**
   * A follower campaigns after a random time between `electionTicks` and twice as many ticks without a
   * message from the leader.
   */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  /** Soft size limit of an append message. A single larger entry is still sent. */
  readonly appendBytesMax: number;
  /** Limits on appends in flight to one follower, by count and by payload size. */
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
  /** Limit on a leader's uncommitted payload. Proposals that exceed the limit are dropped. */
  readonly uncommittedBytesMax: number;
  /**
   * Number of applied entries kept before a snapshot's index, so that a slightly lagging follower needs no
   * snapshot.
   */
  readonly tailEntries: number;
  /** See `RaftOptions.termRng`. */
  readonly termRng?: Rng;
  /** See `RaftOptions.lateVoteTicks`. */
  readonly lateVoteTicks?: number;
}

/**
 * Defaults for a local network. A leader failure is detected after 1 to 2 s, or immediately when the SWIM
 * failure detector reports the leader's node as dead.
 */
export const defaultConsensusOptions: Omit<ConsensusOptions, "id"> = {
  tickMs: 100,
  isResumed: false,
  votersLearnFirst: false,
  electionTicks: 10,
  heartbeatTicks: 2,
  appendBytesMax: 256 * 1024,
  inflightMessagesMax: 64,
  inflightBytesMax: 4 * 1024 * 1024,
  uncommittedBytesMax: 16 * 1024 * 1024,
  tailEntries: 256,
};

/** Keeps the additional write out of a burst of changes. */
const commitSaveDelayMs = 500;

/**
 * One member of a Raft group, as a timer-driven state machine. This class applies committed configuration
 * changes itself, and emits storage effects without blocking on them. The leader of a single-member group
 * needs no timer.
 */
export class ConsensusMachine implements Machine<ConsensusInput, ConsensusEffect> {
  readonly #options: ConsensusOptions;
  readonly #raw: RawNode;
  readonly #clock: TickClock;
  #effects: ConsensusEffect[] = [];
  #sequence = 0;
  /**
   * `Ready` batches that await durability. Each is acknowledged once all writes up to its `sequence` are
   * durable.
   */
  #pendingAcks: { sequence: number; ready: Ready }[] = [];
  /**
   * The Raft configuration at recently applied indexes. A snapshot taken at such an index must record the
   * configuration that was in effect there.
   */
  #confs: { index: number; conf: ConfState }[];
  #isSnapshotRequested = false;
  /** The time at which the commit index is written by itself. See the input "save-commit". */
  #savesCommitAt: Instant | undefined;

  constructor(options: ConsensusOptions, stored: StoredState, rng: Rng, now: Instant) {
    assert(
      options.electionTicks > options.heartbeatTicks,
      "the election timeout is longer than the heartbeat interval",
    );
    this.#options = options;
    this.#raw = new RawNode(
      { ...options, preVote: true, checkQuorum: true, stepDownOnRemoval: true, yieldsToBetter: true, rng },
      stored,
    );
    // Ticks are aligned across all groups of a node, so that one timer wake-up serves them all.
    this.#clock = new TickClock(options.tickMs, Math.floor(now / options.tickMs) * options.tickMs);
    this.#confs = [{ index: this.#raw.log.applied, conf: this.#raw.confState }];
  }

  step(input: ConsensusInput, now: Instant): readonly ConsensusEffect[] {
    this.#advanceClock(now, input.kind === "timeout");
    this.#handleInput(input, now);
    this.#drain();
    if (now >= (this.#savesCommitAt ?? Infinity)) this.#write({ entries: [] });
    this.#dropBacklog(now);
    const effects = this.#effects;
    this.#effects = [];
    return effects;
  }

  deadline(): Instant | undefined {
    const ticks = this.#raw.ticksUntilDue;
    if (ticks === undefined) return this.#savesCommitAt;
    return Math.min(this.#clock.after(ticks), this.#savesCommitAt ?? Infinity);
  }

  /** Whether the group is quiesced: it is idle, sends no messages, and keeps its current leader. */
  get isQuiesced(): boolean {
    return this.#raw.isQuiesced;
  }

  /**
   * Returns the messages to send before this member shuts down. The messages wake quiesced peers, which run
   * no timers and would otherwise not notice the shutdown.
   */
  shutdownMessages(): readonly Message[] {
    return this.#raw.shutdownMessages();
  }

  status(): RaftStatus {
    return this.#raw.status();
  }

  /**
   * Returns this member's whole log, committed or not, because after quorum loss the true commit index is
   * unknown. Members compare last term and index to find the most up-to-date log, as in an election.
   */
  dumpLog(): LogDump {
    const { log } = this.#raw;
    return {
      term: log.lastTerm,
      index: log.lastIndex,
      decided: log.committed,
      entries: log.slice(log.firstIndex, log.lastIndex),
    };
  }

  /**
   * Advances the Raft clock to `now`. For any input other than "timeout", the clock stops one tick before the
   * next timer. After a process pause, the messages queued in the driver are thus handled before this member
   * concludes that a peer is gone. Even after a long pause, only the next timer fires, and only once.
   */
  #advanceClock(now: Instant, isTimeout: boolean): void {
    const pending = this.#clock.pending(now);
    const due = this.#raw.ticksUntilDue;
    const idleTicks = 2 * this.#options.electionTicks;
    const limit = due === undefined ? idleTicks : isTimeout ? due : due - 1;
    for (let i = 0; i < Math.min(pending, limit); i++) this.#raw.tick();
    const isHeldBack = due !== undefined && !isTimeout;
    this.#clock.take(isHeldBack ? Math.min(pending, limit) : pending);
  }

  /**
   * Discards the ticks that `advanceClock` withheld, if the input postponed the timer that was about to fire.
   */
  #dropBacklog(now: Instant): void {
    if (this.#raw.ticksUntilDue !== 1) this.#clock.take(this.#clock.pending(now));
  }

  #handleInput(input: ConsensusInput, now: Instant): void {
    const raw = this.#raw;
    switch (input.kind) {
      case "timeout":
        return;
      case "message":
        if (input.from === input.message.from && input.from !== this.#options.id) raw.step(input.message);
        else this.#refuseMessage(input.from, input.message.kind);
        return;
      case "propose":
        this.#reportDrop(
          input,
          raw.propose({ kind: "normal", data: input.data }, input.skipsCommitBroadcast),
        );
        return;
      case "propose-conf-change":
        this.#reportDrop(input, raw.propose({ kind: "conf-change", change: input.change }));
        return;
      case "persisted":
        this.#acknowledge(input.upTo);
        return;
      case "campaign":
        if (input.leaderDead === true) raw.suspectLeader();
        raw.campaign(input.leaderDead === true ? "leader-dead" : "timeout");
        return;
      case "founded":
        raw.leadBootstrapTerm();
        return;
      case "leader-suspected":
        raw.suspectLeader();
        return;
      case "watched":
        raw.watch(input.members, input.dead);
        return;
      case "transfer-leadership":
        raw.transferLeader(input.to);
        return;
      case "read-index": {
        const reason = raw.readIndex(input.context);
        if (reason !== undefined) this.#dropRead(input.context, reason);
        return;
      }
      case "snapshot-taken":
        this.#saveSnapshot(input.index, input.data, input.tailEntries);
        return;
      case "save-commit":
        // A sole voter is never outvoted.
        if (raw.confState.voters.some((voter) => voter !== this.#options.id))
          this.#savesCommitAt = now + commitSaveDelayMs;
        return;
      case "unreachable":
        raw.reportUnreachable(input.peer);
        return;
      case "snapshot-sent":
        raw.reportSnapshot(input.peer, input.ok);
        return;
    }
  }

  #drain(): void {
    while (this.#raw.hasReady) this.#processReady(this.#raw.ready());
    for (const event of this.#raw.takeEvents()) this.#effects.push({ kind: "event", event });
    if (this.#raw.snapshotWanted.length > 0 && !this.#isSnapshotRequested) {
      this.#isSnapshotRequested = true;
      this.#effects.push({ kind: "snapshot-wanted" });
    }
  }

  #processReady(ready: Ready): void {
    const isLeader = this.#raw.role === "leader";
    // A leader may send entries while it writes them to its own disk, and counts itself toward the quorum
    // only when the write is done (Raft dissertation 10.2.1). The leader role is reported before the write,
    // so that proposals made during the write can join the next write.
    if (isLeader) {
      this.#send(ready.messages);
      this.#emitSoftState(ready);
    }
    const isStored = this.#persist(ready);
    if (ready.snapshot !== undefined) {
      this.#confs = [{ index: ready.snapshot.index, conf: ready.snapshot.conf }];
      this.#effects.push({ kind: "restore", snapshot: ready.snapshot });
    }
    this.#send(isLeader ? ready.messagesAfterPersist : [...ready.messages, ...ready.messagesAfterPersist]);
    if (!isLeader) this.#emitSoftState(ready);
    this.#apply(ready);
    for (const context of ready.droppedReads) this.#dropRead(context, "not-leader");
    for (const read of ready.reads) this.#effects.push({ kind: "read-ready", ...read });
    if (isStored || this.#pendingAcks.length > 0) this.#pendingAcks.push({ sequence: this.#sequence, ready });
    else this.#raw.persisted(ready);
  }

  #emitSoftState({ softState }: Ready): void {
    if (softState === undefined) return;
    this.#isSnapshotRequested = false;
    this.#effects.push({ kind: "soft-state", ...softState, term: this.#raw.status().term });
  }

  #send(messages: Ready["messages"]): void {
    if (messages.length > 0) this.#effects.push({ kind: "send", messages });
  }

  /**
   * Emits a persist effect if needed, and returns whether an effect was emitted. A change to the commit index
   * alone is not written: after a restart, the member starts with its applied index as the commit index, and
   * learns the current commit index from the leader.
   */
  #persist(ready: Ready): boolean {
    const { entries, snapshot } = ready;
    if (!ready.mustSync && entries.length === 0 && snapshot === undefined) return false;
    this.#write({ entries, snapshot });
    return true;
  }

  #write({ entries, snapshot }: Pick<Ready, "entries"> & Partial<Pick<Ready, "snapshot">>): void {
    this.#savesCommitAt = undefined;
    this.#effects.push({
      kind: "persist",
      sequence: ++this.#sequence,
      hardState: this.#raw.hardState,
      snapshot,
      discardTo: snapshot?.index,
      truncateFrom: snapshot === undefined ? entries[0]?.index : snapshot.index + 1,
      entries,
    });
  }

  #apply(ready: Ready): void {
    if (ready.committed.length === 0) return;
    this.#effects.push({ kind: "apply", entries: ready.committed });
    for (const entry of ready.committed) {
      if (entry.kind !== "conf-change") continue;
      this.#raw.applyConfChange(entry.change, entry.index);
      this.#confs.push({ index: entry.index, conf: this.#raw.confState });
    }
    this.#raw.applied(ready);
  }

  #acknowledge(upTo: number): void {
    const durable = this.#pendingAcks.filter((pendingAcks) => pendingAcks.sequence <= upTo);
    this.#pendingAcks = this.#pendingAcks.filter((pendingAcks) => pendingAcks.sequence > upTo);
    for (const { ready } of durable) this.#raw.persisted(ready);
  }

  /** Stores a snapshot and compacts the log. Ignores a snapshot that adds nothing to the current one. */
  #saveSnapshot(index: number, data: Uint8Array, tailEntries = this.#options.tailEntries): void {
    const { log } = this.#raw;
    if (index < log.snapshot.index || (index === log.snapshot.index && log.hasSnapshotData)) return;
    const isWanted = this.#raw.snapshotWanted.length > 0;
    this.#isSnapshotRequested = false;
    assert(index <= log.applied, "a snapshot covers only applied entries");
    const conf = this.#confs.findLast((known) => known.index <= index)?.conf;
    assert(conf !== undefined, "the configuration at a snapshot's index is known");
    const compactTo = Math.max(index - tailEntries, log.firstIndex - 1);
    const snapshot = this.#raw.saveSnapshot(data, index, conf, compactTo);
    // Most snapshots are never sent, and each is nearly as large as the state machine.
    const { role, progress } = this.#raw.status();
    const hasLaggingFollower = role === "leader" && progress.values().some(({ match }) => match < compactTo);
    if (!isWanted && !hasLaggingFollower) log.dropSnapshotData();
    this.#confs = this.#confs.filter((known) => known.index >= index || known.conf === conf);
    this.#effects.push({
      kind: "persist",
      sequence: ++this.#sequence,
      hardState: this.#raw.hardState,
      snapshot,
      discardTo: compactTo,
      truncateFrom: undefined,
      entries: [],
    });
  }

  #refuseMessage(
    from: MemberId,
    message: Extract<ConsensusInput, { kind: "message" }>["message"]["kind"],
  ): void {
    const event = {
      kind: "bad-message",
      from,
      message,
      why: "the sender does not match the from field",
    } as const;
    this.#effects.push({ kind: "event", event });
  }

  #dropRead(context: string, reason: Refusal): void {
    this.#effects.push({ kind: "read-dropped", context, reason, leader: this.#raw.leader });
  }

  #reportDrop(
    proposal: Extract<ConsensusInput, { kind: "propose" | "propose-conf-change" }>,
    reason: Refusal | undefined,
  ): void {
    if (reason === undefined) return;
    this.#effects.push({ kind: "proposal-dropped", proposal, reason, leader: this.#raw.leader });
  }
}
