import type { MemberId } from "./entry.ts";
import type { Append, AppendResponse, Heartbeat, InstallSnapshot } from "./message.ts";
import type { RaftState } from "./raft-state.ts";
import { maybeQuiesceFollower } from "./quiescence.ts";

/** Accepts the sender as the leader of this term, and renews the leader lease. */
export function followSender(raft: RaftState, message: Append | Heartbeat | InstallSnapshot): void {
  if (raft.role !== "follower") raft.becomeFollower(message.term, message.from);
  raft.electionElapsed = 0;
  raft.leader = message.from;
  if (!raft.isLeaderSuspected) return;
  raft.isLeaderSuspected = false;
  raft.resetElectionTimeout();
}

/** Appends the leader's entries, or rejects them with a hint of where the logs may match (Raft paper 5.3). */
export function handleAppend(raft: RaftState, message: Append): void {
  if (message.prevIndex < raft.log.committed) {
    const overruled = firstCommittedConflict(raft, message);
    if (overruled !== undefined) {
      raft.events.push({ kind: "self-overruled", from: overruled, committed: raft.log.committed });
      return;
    }
    raft.respondToAppend(message.from, raft.log.committed);
    return;
  }
  const matched = raft.log.appendAfter(message.prevIndex, message.prevTerm, message.entries, message.commit);
  if (matched !== undefined) {
    raft.respondToAppend(message.from, matched);
    return;
  }
  const hint = raft.log.findConflict(Math.min(message.prevIndex, raft.log.lastIndex), message.prevTerm);
  rejectAppend(raft, message.from, { index: message.prevIndex, hintIndex: hint.index, hintTerm: hint.term });
}

/**
 * Returns the first locally committed index at which the leader has a different entry, or undefined if there
 * is none. Standard Raft rules out such a conflict. A conflict can still arise if the disks of a majority
 * were rolled back: those voters elect a leader that lacks committed entries, and the group continues without
 * the entries (invariant C12 in docs/internals/protocols/consensus.md).
 */
function firstCommittedConflict(
  { log }: RaftState,
  { entries, prevIndex, prevTerm }: Append,
): number | undefined {
  if (conflictsWithLog(log, { index: prevIndex, term: prevTerm })) return prevIndex;
  const isOverruled = ({ index, term }: Append["entries"][number]): boolean =>
    index <= log.committed && (log.term(index) ?? term) !== term;
  return entries.find(isOverruled)?.index;
}

export function handleHeartbeat(raft: RaftState, message: Heartbeat): void {
  if (message.commit > raft.log.lastIndex) {
    handleLostEntries(raft, message);
    return;
  }
  raft.log.commitTo(message.commit);
  maybeQuiesceFollower(raft, message);
  const { from, readSequence } = message;
  const rests = raft.isQuiesced ? ({ rests: true } as const) : {};
  raft.send({ kind: "heartbeat-response", from: raft.id, to: from, term: raft.term, readSequence, ...rests });
}

/**
 * Handles a heartbeat whose commit index is beyond the local log. A heartbeat only commits entries that this
 * member acknowledged, and entries are durable before they are acknowledged. The disk must therefore have
 * been rolled back, and past votes may be lost too, so the member stops voting (invariant C10 in
 * docs/internals/protocols/consensus.md). A member with an empty log is exempt, because its state has already
 * been reset.
 */
function handleLostEntries(raft: RaftState, { from, commit }: Heartbeat): void {
  const { lastIndex } = raft.log;
  if (lastIndex > 0 && !raft.hasForgotten) {
    raft.hasForgotten = true;
    raft.events.push({ kind: "self-forgot", acknowledged: commit, lastIndex });
  }
  rejectAppend(raft, from, { index: commit, hintIndex: lastIndex, hintTerm: raft.log.lastTerm });
}

function rejectAppend(
  raft: RaftState,
  to: MemberId,
  why: Pick<AppendResponse, "index" | "hintIndex" | "hintTerm">,
): void {
  raft.sendAfterPersist({
    kind: "append-response",
    from: raft.id,
    to,
    term: raft.term,
    rejected: true,
    ...why,
  });
}

/**
 * Returns whether the leader's entry at `index` and `term` conflicts with the locally committed log. The
 * check also works for a compacted index: terms never decrease along a log, so an entry at or before the
 * commit index cannot have a later term than the last committed entry.
 */
function conflictsWithLog(
  log: RaftState["log"],
  { index, term }: { readonly index: number; readonly term: number },
): boolean {
  return (log.term(index) ?? term) !== term || term > (log.term(log.committed) ?? term);
}

/** Installs a snapshot (Raft paper 7), unless the log already covers it. */
export function handleSnapshot(raft: RaftState, message: InstallSnapshot): void {
  const { snapshot, from } = message;
  if (snapshot.index <= raft.log.committed) {
    if (conflictsWithLog(raft.log, snapshot)) {
      raft.events.push({ kind: "self-overruled", from: snapshot.index, committed: raft.log.committed });
      return;
    }
    raft.events.push({ kind: "snapshot-refused", from, index: snapshot.index, why: "old" });
    raft.respondToAppend(from, raft.log.committed);
    return;
  }
  if (raft.log.matches(snapshot.index, snapshot.term)) {
    raft.log.commitTo(snapshot.index);
    raft.events.push({ kind: "snapshot-refused", from, index: snapshot.index, why: "known" });
    raft.respondToAppend(from, raft.log.committed);
    return;
  }
  raft.restoreFrom(snapshot);
  raft.respondToAppend(from, raft.log.lastIndex);
}
