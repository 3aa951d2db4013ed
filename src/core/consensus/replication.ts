import { defined } from "../../model/assert.ts";
import { type MemberId, payloadBytes } from "./entry.ts";
import type { RaftState } from "./raft-state.ts";
import { jointCommitted } from "./quorum/joint.ts";
import { canQuiesce } from "./quiescence.ts";
import type { Progress } from "./tracker/progress.ts";

/**
 * Number of consecutive rejections of acknowledged entries after which a voter is considered to have lost
 * data.
 */
export const denialsMax = 5;

/**
 * Sends member `to` the entries that it lacks, or a snapshot if those entries are compacted. Returns false if
 * nothing was sent, for example because of flow control or because there are no entries and `sendIfEmpty` is
 * false.
 */
export function maybeSendAppend(raft: RaftState, to: MemberId, sendIfEmpty: boolean): boolean {
  const progress = raft.tracker.progress.get(to);
  if (progress === undefined || progress.isPaused) return false;
  const prevIndex = progress.next - 1;
  const prevTerm = raft.log.term(prevIndex);
  if (prevTerm === undefined) return maybeSendSnapshot(raft, to, progress);
  // If the in-flight window is full, only an empty append is sent. The response shows whether the earlier
  // appends arrived.
  const isThrottled = progress.mode === "replicate" && progress.inflights.isFull;
  const entries = isThrottled ? [] : raft.log.batch(progress.next, raft.options.appendBytesMax);
  if (entries.length === 0 && !sendIfEmpty) return false;
  const commit = raft.log.committed;
  raft.send({ kind: "append", from: raft.id, to, term: raft.term, prevIndex, prevTerm, entries, commit });
  progress.sentEntries(
    entries.length,
    entries.reduce((sum, entry) => sum + payloadBytes(entry), 0),
  );
  progress.sentCommit = commit;
  return true;
}

/**
 * Marks a voter that lost acknowledged entries as inactive. Such a voter can neither vote nor count toward a
 * commit, so the leader steps down if a majority of voters has lost entries (invariant C10 in
 * docs/internals/protocols/consensus.md).
 */
export function markDataLoss(raft: RaftState, member: MemberId, progress: Progress): void {
  progress.isRecentlyActive = false;
  if (progress.denials > denialsMax) return;
  progress.denials = denialsMax + 1;
  raft.events.push({ kind: "voter-forgot", member, acknowledged: progress.match });
}

function maybeSendSnapshot(raft: RaftState, to: MemberId, progress: Progress): boolean {
  if (progress.denials > 0 && !progress.isLearner) {
    // This voter seems to have lost entries, and the log is compacted too far to confirm the loss by probing.
    // Send no snapshot, because a snapshot would hide the loss and let the voter vote again.
    markDataLoss(raft, to, progress);
    return false;
  }
  // A snapshot for an unresponsive member would only take up space in a send queue.
  if (!progress.isRecentlyActive) return false;
  const snapshot = raft.log.snapshot;
  const { voters, votersOutgoing, learners } = snapshot.conf;
  const knowsReceiver = [voters, votersOutgoing, learners].some((members) => members.includes(to));
  if (!knowsReceiver || !raft.log.hasSnapshotData || snapshot.index + 1 < raft.log.firstIndex) {
    raft.snapshotWanted.add(to);
    return false;
  }
  progress.becomeSnapshot(snapshot.index);
  raft.send({ kind: "snapshot", from: raft.id, to, term: raft.term, snapshot });
  raft.events.push({ kind: "snapshot-sent", to, index: snapshot.index });
  return true;
}

/** Sends every other member its missing entries, or the new commit index. */
export function broadcastAppend(raft: RaftState): void {
  for (const member of raft.tracker.members) {
    if (member !== raft.id) maybeSendAppend(raft, member, true);
  }
}

export function broadcastHeartbeat(raft: RaftState): void {
  const mayQuiesce = canQuiesce(raft);
  for (const to of raft.tracker.members) {
    if (to === raft.id) continue;
    const progress = defined(raft.tracker.progress.get(to), "a member's progress");
    // Cap the commit index at `match`, because the follower's entries after `match` may differ from the
    // leader's.
    const commit = Math.min(progress.match, raft.log.committed);
    raft.send({
      kind: "heartbeat",
      from: raft.id,
      to,
      term: raft.term,
      commit,
      readSequence: raft.reads.newest,
      ...(mayQuiesce && !raft.dead.has(to) && { rests: true }),
    });
    progress.sentCommit = commit;
    progress.isQuiesced = false;
    if (progress.denials === 0) continue;
    progress.isFlowPaused = false;
    maybeSendAppend(raft, to, true);
  }
}

/** Commits the entries that a quorum has stored. Returns true if the commit index advanced. */
export function maybeCommit(raft: RaftState): boolean {
  const isAdvanced = raft.log.maybeCommit(raft.tracker.committed(), raft.term);
  if (isAdvanced) startPostponedReads(raft);
  return isAdvanced;
}

/**
 * Starts a linearizable read, which is ready once a quorum confirms this member's leadership (Raft
 * dissertation 6.4).
 */
export function startRead(raft: RaftState, context: string): void {
  // Until the leader commits an entry in its own term, its commit index may be stale, even in a single-member
  // group after a restart.
  if (raft.log.term(raft.log.committed) !== raft.term) {
    raft.reads.postpone(context);
    return;
  }
  raft.reads.add(context, raft.log.committed);
  raft.reads.acknowledge(raft.id, raft.reads.newest);
  if (!finishReads(raft)) broadcastHeartbeat(raft);
}

/** Releases the reads that a quorum has confirmed. Returns true if no read is left pending. */
export function finishReads(raft: RaftState): boolean {
  const confirmed = jointCommitted(raft.tracker.config, (voter) => raft.reads.acknowledged(voter));
  raft.readyReads.push(...raft.reads.takeUpTo(confirmed));
  return raft.reads.newest === 0;
}

function startPostponedReads(raft: RaftState): void {
  if (raft.log.term(raft.log.committed) !== raft.term) return;
  for (const context of raft.reads.takePostponed()) startRead(raft, context);
}
