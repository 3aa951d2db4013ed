import { Inflights } from "./inflights.ts";

/**
 * How the leader replicates to one follower.
 * - "probe": one message at a time, until the match index is found.
 * - "replicate": pipelined appends.
 * - "snapshot": no appends, until the follower has installed a snapshot.
 */
export type ProgressMode = "probe" | "replicate" | "snapshot";

/** Limits on the appends in flight to one follower. */
export interface FlowLimits {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
}

/**
 * The leader's replication state for one follower. `match` is the last index known to be on the follower, and
 * `next` is the next index to send. `match < next` always holds, and the entries between the two indexes are
 * in flight.
 */
export class Progress {
  match: number;
  next: number;
  mode: ProgressMode = "probe";
  isLearner: boolean;
  /** The follower was heard from since the last quorum check. */
  isRecentlyActive: boolean;
  /** The follower's response to the last heartbeat confirmed that it quiesced. */
  isQuiesced = false;
  /** Appends are paused until the next append response or heartbeat response. */
  isFlowPaused = false;
  /** The index of the snapshot in flight; 0 unless the mode is "snapshot". */
  pendingSnapshot = 0;
  /** Quorum checks since the snapshot was sent. */
  snapshotAge = 0;
  /**
   * Number of consecutive rejections showing that the follower lost acknowledged entries, or is a voter with
   * an empty log. A single rejection is no proof, because the rejection may be a delayed message.
   */
  denials = 0;
  /** The greatest commit index that was sent and that the follower may be able to act on. */
  sentCommit = 0;
  inflights: Inflights;

  constructor(start: {
    match: number;
    next: number;
    isLearner: boolean;
    isRecentlyActive: boolean;
    flow: FlowLimits;
  }) {
    this.match = start.match;
    this.next = start.next;
    this.isLearner = start.isLearner;
    this.isRecentlyActive = start.isRecentlyActive;
    this.inflights = new Inflights(start.flow.inflightMessagesMax, start.flow.inflightBytesMax);
  }

  /**
   * Returns a copy that a configuration change may modify. The in-flight window is shared with the original.
   */
  clone(flow: FlowLimits): Progress {
    const copy = new Progress({ ...this.#start(), flow });
    copy.mode = this.mode;
    copy.isFlowPaused = this.isFlowPaused;
    copy.pendingSnapshot = this.pendingSnapshot;
    copy.snapshotAge = this.snapshotAge;
    copy.denials = this.denials;
    copy.sentCommit = this.sentCommit;
    copy.inflights = this.inflights;
    return copy;
  }

  get isPaused(): boolean {
    return this.mode === "snapshot" || this.isFlowPaused;
  }

  becomeProbe(): void {
    const afterSnapshot = this.mode === "snapshot" ? this.pendingSnapshot + 1 : 0;
    this.#enter("probe");
    this.next = Math.max(this.match + 1, afterSnapshot);
    this.#clampSentCommit();
  }

  becomeReplicate(): void {
    this.#enter("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter("snapshot");
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  /** Records an append of `count` entries that is about to be sent. */
  sentEntries(count: number, bytes: number): void {
    if (this.mode === "replicate") {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, bytes);
      }
      this.isFlowPaused = this.inflights.isFull;
      return;
    }
    if (count > 0) this.isFlowPaused = true;
  }

  /** Returns whether sending `commit` could advance the follower's commit index. */
  canBumpCommit(commit: number): boolean {
    return commit > this.sentCommit && this.sentCommit < this.next - 1;
  }

  /** Records an acknowledgement. Returns false if it is stale. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.isFlowPaused = false;
    return true;
  }

  /**
   * Records a rejection of the append after index `rejected`. `matchHint` is the index at which the logs may
   * match. Returns false if the rejection is stale.
   */
  maybeDecrease(rejected: number, matchHint: number): boolean {
    if (this.mode === "replicate") {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
      this.#clampSentCommit();
      return true;
    }
    if (this.next - 1 !== rejected) return false;
    this.next = Math.max(Math.min(rejected, matchHint + 1), this.match + 1);
    this.#clampSentCommit();
    this.isFlowPaused = false;
    return true;
  }

  /**
   * Resets the progress of a learner that lost its log, discarding the learner's earlier acknowledgements.
   */
  resetMatch(): void {
    this.match = 0;
    this.denials = 0;
    this.becomeProbe();
  }

  #enter(mode: ProgressMode): void {
    this.mode = mode;
    this.isFlowPaused = false;
    this.pendingSnapshot = 0;
    this.snapshotAge = 0;
    this.inflights.reset();
  }

  #clampSentCommit(): void {
    this.sentCommit = Math.min(this.sentCommit, this.next - 1);
  }

  #start(): { match: number; next: number; isLearner: boolean; isRecentlyActive: boolean } {
    return {
      match: this.match,
      next: this.next,
      isLearner: this.isLearner,
      isRecentlyActive: this.isRecentlyActive,
    };
  }
}
