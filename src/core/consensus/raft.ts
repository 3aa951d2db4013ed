/**
 * Raft for one group (Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm", 2014;
 * Ongaro's dissertation for pre-vote, leadership transfer and reads). Behaviour is modelled on etcd-io/raft
 * 3.6.
 *
 * Each term has at most one elected leader. Only the leader appends to the log, and the followers replicate
 * the log. An entry of the leader's term that is stored on a majority is committed and is never lost. The
 * numbered invariants are in docs/internals/protocols/consensus.md.
 */
import { validateMessage, conflictsWithSecondLeader, acksBeyondLog } from "./message-check.ts";
import {
  handleElectionTimeout,
  handleVoteRequest,
  campaign,
  learnCommit,
  rejectIfOutdated,
  stepCandidate,
  withdrawIfOutdated,
} from "./election.ts";
import { followSender, handleAppend, handleHeartbeat, handleSnapshot } from "./follower.ts";
import { stepLeader, tickLeader } from "./leader.ts";
import type { Message, VoteRequest } from "./message.ts";
import type { RaftState } from "./raft-state.ts";
import { wakeLeader, needsLeaderWakeTimer, wakeOnMessage } from "./quiescence.ts";

/** Advances a member's clock by one tick. */
export function tick(raft: RaftState): void {
  if (raft.isQuiesced) return;
  if (raft.role === "leader") {
    tickLeader(raft);
    return;
  }
  raft.electionElapsed++;
  if (raft.voteDelayTicks > 0) raft.voteDelayTicks--;
  const isPromotable = raft.isPromotable;
  if (raft.electionElapsed < raft.electionTimeout || (!isPromotable && !needsLeaderWakeTimer(raft))) return;
  if (!isPromotable) {
    // A learner cannot campaign, but its leader lease must expire like a voter's. The learner may have been
    // promoted without knowing yet, so a candidate may need its vote.
    raft.electionElapsed = raft.options.electionTicks;
    raft.electionTimeout = 2 * raft.options.electionTicks;
    return wakeLeader(raft);
  }
  raft.electionElapsed = 0;
  handleElectionTimeout(raft);
}

/**
 * Makes a leader that has lost entries step down and campaign again. After re-election, new entries have a
 * later term than the lost entries at the same indexes, so followers can tell new and lost entries apart
 * (invariant C13 in docs/internals/protocols/consensus.md).
 */
function campaignInNextTerm(raft: RaftState): void {
  raft.becomeFollower(raft.term, undefined);
  campaign(raft, "transfer");
}

/** Processes one message, from a peer or from this member to itself. */
export function receive(raft: RaftState, message: Message): void {
  const fault = validateMessage(raft, message);
  if (fault !== undefined) {
    raft.events.push({ kind: "bad-message", from: message.from, message: message.kind, why: fault });
    if (acksBeyondLog(raft, message)) campaignInNextTerm(raft);
    const { committed } = raft.log;
    if (conflictsWithSecondLeader(raft, message))
      raft.events.push({ kind: "self-overruled", from: committed, committed });
    return;
  }
  wakeOnMessage(raft, message);
  if (message.kind === "vote-response" || message.kind === "pre-vote-response") {
    learnCommit(raft, message);
    withdrawIfOutdated(raft, message);
  }
  if (message.term > raft.term && !handleHigherTerm(raft, message)) return;
  if (message.term < raft.term) {
    handleLowerTerm(raft, message);
    return;
  }
  if (message.kind === "vote" || message.kind === "pre-vote") {
    handleVoteRequest(raft, message);
    return;
  }
  switch (raft.role) {
    case "leader":
      stepLeader(raft, message);
      return;
    case "follower":
      stepFollower(raft, message);
      return;
    case "candidate":
    case "pre-candidate":
      stepCandidate(raft, message);
      return;
  }
}

/** Adopts a higher term (Raft paper 5.1). Returns false if the message must be ignored. */
function handleHigherTerm(raft: RaftState, message: Message): boolean {
  switch (message.kind) {
    case "vote":
    case "pre-vote":
      if (raft.isLeaseHeld && !overridesLease(raft, message)) {
        raft.events.push({ kind: "vote-ignored", candidate: message.from, term: message.term });
        rejectIfOutdated(raft, message);
        return false;
      }
      if (message.kind === "vote") raft.becomeFollower(message.term, undefined);
      return true;
    case "pre-vote-response":
      // A grant carries the term that this member requested. Only a rejection shows that a higher term
      // exists.
      if (message.rejected) raft.becomeFollower(message.term, undefined);
      return true;
    case "append":
    case "heartbeat":
    case "snapshot":
      raft.becomeFollower(message.term, message.from);
      return true;
    default:
      raft.becomeFollower(message.term, undefined);
      return true;
  }
}

/**
 * Returns whether a vote request overrides the leader lease. A leadership transfer always does. Unlike in
 * etcd/raft, a request also overrides the lease when both the candidate and the local driver report the
 * leader's node as dead, so that failover need not wait for the lease to expire. A leader never considers
 * itself dead.
 */
function overridesLease(raft: RaftState, request: VoteRequest): boolean {
  if (request.reason === "transfer") return true;
  return request.reason === "leader-dead" && raft.isLeaderSuspected && raft.role !== "leader";
}

/**
 * Responds to a message with a stale term if the sender has no other way to learn the current term. There are
 * two such senders: a stale leader, whose heartbeats this member would ignore forever, and a pre-candidate,
 * which never raises its own term.
 */
function handleLowerTerm(raft: RaftState, message: Message): void {
  const isFromLeader = message.kind === "heartbeat" || message.kind === "append";
  if (isFromLeader && (raft.options.checkQuorum || raft.options.preVote)) {
    raft.respondToAppend(message.from, 0);
  } else if (message.kind === "pre-vote") {
    raft.respondToVote("pre-vote-response", message.from, undefined);
  }
}

function stepFollower(raft: RaftState, message: Message): void {
  switch (message.kind) {
    case "append":
      followSender(raft, message);
      handleAppend(raft, message);
      return;
    case "heartbeat":
      followSender(raft, message);
      handleHeartbeat(raft, message);
      return;
    case "snapshot":
      followSender(raft, message);
      handleSnapshot(raft, message);
      return;
    case "timeout-now":
      campaign(raft, "transfer");
      return;
    default:
      return;
  }
}
