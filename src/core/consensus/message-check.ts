import type { Append, Message } from "./message.ts";
import type { RaftState } from "./raft-state.ts";

/** Validates a message. Returns the reason why no correct peer would send it, or undefined if it is valid. */
export function validateMessage(raft: RaftState, message: Message): string | undefined {
  if (message.to !== raft.id) return "the message is addressed to another member";
  switch (message.kind) {
    case "append":
      return findRivalLeader(raft, message) ?? findBrokenEntries(message);
    case "heartbeat":
      return findRivalLeader(raft, message);
    case "snapshot":
      if (message.snapshot.conf.voters.length === 0) return "the snapshot has no voters";
      if (message.snapshot.term > message.term) return "the snapshot's term is later than the message's";
      return findRivalLeader(raft, message);
    case "append-response":
      return acksBeyondLog(raft, message) ? "the response acknowledges entries that do not exist" : undefined;
    default:
      return undefined;
  }
}

/**
 * Returns whether a follower acknowledges entries beyond this leader's log. That happens only if the leader,
 * and the majority that elected it, lost those entries in a disk rollback (invariant C13 in
 * docs/internals/protocols/consensus.md).
 */
export function acksBeyondLog(raft: RaftState, message: Message): boolean {
  if (message.kind !== "append-response" || message.rejected || raft.role !== "leader") return false;
  return message.term === raft.term && message.index > raft.log.lastIndex;
}

/**
 * Returns whether the message is from a second leader of the current term, while the first leader is
 * unresponsive, or is this member and does not know the second. A term can have two leaders only after a disk
 * rollback (invariant C14 in docs/internals/protocols/consensus.md).
 */
function isFromSecondLeader(raft: RaftState, { kind, term, from }: Message): boolean {
  const isOfLeader = kind === "append" || kind === "heartbeat" || kind === "snapshot";
  const isRival = raft.leader !== undefined && raft.leader !== from && term === raft.term;
  const isSilent = raft.role === "follower" && raft.electionElapsed >= raft.options.electionTicks;
  // A leader sends nothing to a rival outside its configuration, so only this leader can end the split.
  // A sole voter does not yield, because no other member need have its committed entries.
  const mustYield =
    raft.role === "leader" && !raft.tracker.progress.has(from) && raft.tracker.voters.length > 1;
  return isOfLeader && isRival && (isSilent || mustYield);
}

/**
 * Returns whether the message is from a second leader of the current term, and this member already has
 * entries of that term from the first leader. The two leaders' entries may differ at the same index and term,
 * which Raft's log matching cannot detect.
 */
export function conflictsWithSecondLeader(raft: RaftState, message: Message): boolean {
  return raft.log.lastTerm === raft.term && isFromSecondLeader(raft, message);
}

function findRivalLeader(raft: RaftState, message: Message): string | undefined {
  if (message.term !== raft.term || raft.leader === undefined || raft.leader === message.from)
    return undefined;
  if (isFromSecondLeader(raft, message) && !conflictsWithSecondLeader(raft, message)) return undefined;
  return "another member leads this term";
}

function findBrokenEntries(message: Append): string | undefined {
  let index = message.prevIndex;
  let term = message.prevTerm;
  for (const entry of message.entries) {
    if (entry.index !== index + 1) return "the entries have gaps";
    if (entry.term < term || entry.term > message.term) return "the terms of the entries are out of order";
    index = entry.index;
    term = entry.term;
  }
  return undefined;
}
