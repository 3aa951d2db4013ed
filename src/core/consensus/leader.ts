import { leaveJointChange } from "./confchange/conf-change.ts";
import type { MemberId, Proposal } from "./entry.ts";
import type { Refusal } from "./event.ts";
import type { AppendResponse, HeartbeatResponse, Message } from "./message.ts";
import type { RaftState } from "./raft-state.ts";
import {
  broadcastAppend,
  broadcastHeartbeat,
  markDataLoss,
  denialsMax,
  finishReads,
  maybeCommit,
  maybeSendAppend,
} from "./replication.ts";
import { maybeQuiesceLeader } from "./quiescence.ts";
import type { Progress } from "./tracker/progress.ts";
import { finishTransferIfReady, endTransfer } from "./transfer.ts";

/** Number of election timeouts after which an unacknowledged snapshot counts as lost. */
const snapshotAgeMax = 10;

/** Appends and replicates a proposal. Returns the reason for a refusal, or undefined on success. */
export function proposeAsLeader(
  raft: RaftState,
  proposal: Proposal,
  skipsCommitBroadcast = false,
): Refusal | undefined {
  if (!raft.tracker.progress.has(raft.id)) return "removed";
  if (raft.transferTarget !== undefined) return "transferring";
  if (proposal.kind === "conf-change") {
    const refusal = checkConfChange(raft, proposal.change.changes.length === 0);
    if (refusal !== undefined) return refusal;
  }
  if (!raft.appendProposals([proposal], skipsCommitBroadcast)) return "too-many";
  if (proposal.kind === "conf-change") raft.pendingConfIndex = raft.log.lastIndex;
  broadcastAppend(raft);
  return undefined;
}

/**
 * Allows only one membership change at a time: a change blocks others from when it is appended until it is
 * applied (Raft dissertation 4.1). etcd/raft replaces a refused change with an empty entry; this code reports
 * the refusal to the proposer.
 */
function checkConfChange(raft: RaftState, wantsToLeave: boolean): Refusal | undefined {
  if (raft.pendingConfIndex > raft.log.applied) return "change-pending";
  if (raft.tracker.isJoint && !wantsToLeave) return "change-joint";
  if (!raft.tracker.isJoint && wantsToLeave) return "change-not-joint";
  return undefined;
}

/** Proposes to leave an auto-leave joint configuration, once the entry that entered it is applied. */
export function leaveJointIfDue(raft: RaftState): void {
  if (raft.role !== "leader" || !raft.tracker.config.autoLeave) return;
  if (raft.log.applied < raft.pendingConfIndex) return;
  proposeAsLeader(raft, { kind: "conf-change", change: leaveJointChange });
}

export function stepLeader(raft: RaftState, message: Message): void {
  const progress = raft.tracker.progress.get(message.from);
  if (progress === undefined) return;
  if (message.kind === "append-response") handleAppendResponse(raft, progress, message);
  else if (message.kind === "heartbeat-response") handleHeartbeatResponse(raft, progress, message);
}

function handleAppendResponse(raft: RaftState, progress: Progress, response: AppendResponse): void {
  progress.isRecentlyActive = true;
  if (response.rejected) {
    handleRejection(raft, progress, response);
    return;
  }
  progress.denials = 0;
  const from = response.from;
  const isReprobe = progress.match === response.index && progress.mode === "probe";
  if (!progress.maybeUpdate(response.index) && !isReprobe) return;
  if (progress.mode === "probe") {
    progress.becomeReplicate();
  } else if (progress.mode === "replicate") {
    progress.inflights.freeUpTo(response.index);
  } else if (progress.match + 1 >= raft.log.firstIndex) {
    // The follower's next entry is in the leader's log, so normal replication can resume, even if the
    // follower caught up without the pending snapshot.
    progress.becomeReplicate();
  }
  if (maybeCommit(raft)) for (const member of raft.tracker.members) sendCommit(raft, member);
  else if (progress.canBumpCommit(raft.log.committed)) sendCommit(raft, from);
  if (from === raft.id) return;
  // The response may have freed room for several messages in the in-flight window.
  while (maybeSendAppend(raft, from, false)) continue;
  finishTransferIfReady(raft, from);
}

/** Sends the commit index in a message of its own, unless the newly committed entries can wait for a heartbeat. */
function sendCommit(raft: RaftState, to: MemberId): void {
  const sentCommit = raft.tracker.progress.get(to)?.sentCommit ?? 0;
  if (to !== raft.id) maybeSendAppend(raft, to, sentCommit < raft.commitBroadcastIndex);
}

/**
 * Picks the next index to probe after a rejection. The leader's and the follower's logs cannot match above
 * the follower's hint index. The logs also cannot match at leader entries whose term is greater than
 * `hintTerm`, so those entries are skipped too, as in etcd/raft.
 */
function handleRejection(raft: RaftState, progress: Progress, response: AppendResponse): void {
  const { from, index, hintIndex, hintTerm } = response;
  if (showsLostEntries(raft, progress, response)) {
    handleLostEntries(raft, progress, from);
    if (!progress.isLearner) return;
  }
  const matchHint = hintTerm > 0 ? raft.log.findConflict(hintIndex, hintTerm).index : hintIndex;
  if (!progress.maybeDecrease(index, matchHint)) return;
  if (progress.mode === "replicate") progress.becomeProbe();
  maybeSendAppend(raft, from, true);
}

/**
 * Returns whether the rejection shows that the follower lost entries that it had acknowledged (a "denial").
 */
function showsLostEntries(
  raft: RaftState,
  progress: Progress,
  { index, hintIndex }: AppendResponse,
): boolean {
  if (raft.options.votersLearnFirst && !progress.isLearner && hintIndex === 0) return true;
  return index <= progress.match && hintIndex < progress.match;
}

/**
 * Handles a follower that lost acknowledged entries. A learner simply restarts replication. A voter receives
 * no entries until it is demoted to a learner, because its acknowledgements count toward commits and it may
 * also have forgotten its votes. The leader probes the voter again with each heartbeat, because the rejection
 * may only be a delayed message.
 */
function handleLostEntries(raft: RaftState, progress: Progress, from: MemberId): void {
  if (progress.isLearner) {
    progress.resetMatch();
    return;
  }
  progress.denials++;
  if (progress.mode !== "probe") progress.becomeProbe();
  progress.isFlowPaused = true;
  if (progress.denials >= denialsMax) markDataLoss(raft, from, progress);
}

function handleHeartbeatResponse(raft: RaftState, progress: Progress, response: HeartbeatResponse): void {
  // A voter that has lost entries still responds, but must not keep the leader in office (C10).
  progress.isRecentlyActive = progress.isLearner || progress.denials <= denialsMax;
  progress.isFlowPaused = false;
  if (progress.match < raft.log.lastIndex || progress.mode === "probe")
    maybeSendAppend(raft, response.from, true);
  if (response.readSequence > 0) {
    raft.reads.acknowledge(response.from, response.readSequence);
    finishReads(raft);
  }
  progress.isQuiesced = response.rests === true;
  if (progress.isQuiesced) maybeQuiesceLeader(raft);
}

/**
 * Advances the leader's clock by one tick. Sends heartbeats, and checks the quorum once per election timeout.
 */
export function tickLeader(raft: RaftState): void {
  raft.heartbeatElapsed++;
  raft.electionElapsed++;
  if (raft.electionElapsed >= raft.options.electionTicks) {
    raft.electionElapsed = 0;
    if (raft.options.checkQuorum) checkQuorum(raft);
    if (raft.role === "leader") {
      endTransfer(raft, "timeout");
      retryLostSnapshots(raft);
    }
  }
  if (raft.role !== "leader" || raft.heartbeatElapsed < raft.options.heartbeatTicks) return;
  raft.heartbeatElapsed = 0;
  broadcastHeartbeat(raft);
}

function checkQuorum(raft: RaftState): void {
  const own = raft.tracker.progress.get(raft.id);
  if (own !== undefined) own.isRecentlyActive = true;
  if (!raft.tracker.isQuorumActive()) {
    raft.events.push({ kind: "quorum-lost", term: raft.term });
    raft.becomeFollower(raft.term, undefined);
    return;
  }
  for (const [member, progress] of raft.tracker.progress) {
    if (member !== raft.id) progress.isRecentlyActive = false;
  }
}

/**
 * Treats snapshots that stay unacknowledged as failed. etcd/raft waits forever for the transport's report,
 * but a transport that crashes with the receiver may never send one, and the follower would never catch up.
 */
function retryLostSnapshots(raft: RaftState): void {
  for (const [peer, progress] of raft.tracker.progress) {
    if (progress.mode !== "snapshot") continue;
    progress.snapshotAge++;
    if (progress.snapshotAge >= snapshotAgeMax) reportSnapshot(raft, peer, false);
  }
}

/**
 * Handles a delivery failure to `peer`. Pipelined appends are probably lost, so the leader goes back to
 * probing.
 */
export function reportUnreachable(raft: RaftState, peer: MemberId): void {
  const progress = raft.role === "leader" ? raft.tracker.progress.get(peer) : undefined;
  if (progress?.mode === "replicate") progress.becomeProbe();
}

/**
 * Handles the result of sending a snapshot. After a failure, the next heartbeat response triggers a retry.
 */
export function reportSnapshot(raft: RaftState, peer: MemberId, isDelivered: boolean): void {
  const progress = raft.role === "leader" ? raft.tracker.progress.get(peer) : undefined;
  if (progress?.mode !== "snapshot") return;
  if (!isDelivered) progress.pendingSnapshot = 0;
  progress.becomeProbe();
  progress.isFlowPaused = true;
}

/** Resumes replication to the followers that were waiting for a newer snapshot. */
export function serveSnapshotWaiters(raft: RaftState): void {
  if (raft.role !== "leader") return;
  const waiting = [...raft.snapshotWanted].sort();
  raft.snapshotWanted.clear();
  for (const peer of waiting) maybeSendAppend(raft, peer, true);
}
