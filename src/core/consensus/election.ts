import { assert } from "../../model/assert.ts";
import { emptyProposal, type MemberId } from "./entry.ts";
import { followSender, handleAppend, handleHeartbeat, handleSnapshot } from "./follower.ts";
import type { CampaignReason, Message, VoteRequest, VoteResponse } from "./message.ts";
import type { RaftState } from "./raft-state.ts";
import { broadcastAppend } from "./replication.ts";

/**
 * Starts a campaign, unless this member is the leader, is not promotable, or has an unapplied membership
 * change.
 */
export function campaign(raft: RaftState, reason: CampaignReason): void {
  if (raft.role === "leader") {
    raft.events.push({ kind: "campaign-refused", why: "leader" });
    return;
  }
  if (!raft.isPromotable) {
    raft.events.push({ kind: "campaign-refused", why: "not-promotable" });
    return;
  }
  if (raft.log.unapplied().some((entry) => entry.kind === "conf-change")) {
    raft.events.push({ kind: "campaign-refused", why: "unapplied-conf-change" });
    return;
  }
  raft.campaignReason = reason;
  // An ordinary failover starts while the former leader is still known, and does not wait.
  raft.awaitsAllVoters = reason === "timeout" && raft.leader === undefined;
  // A leadership transfer skips the pre-vote, because the current leader itself asked for this election.
  if (raft.options.preVote && reason !== "transfer") requestVotes(raft, "pre-vote");
  else requestVotes(raft, "vote");
}

/** Starts the vote if a pre-vote has waited for its last voters, and otherwise a new campaign. */
export function handleElectionTimeout(raft: RaftState): void {
  const { role, tracker, isLeaderSuspected } = raft;
  if (role === "candidate") raft.timedOutVotes++;
  if (role === "pre-candidate" && tracker.tally(tracker.votes) === "won") requestVotes(raft, "vote");
  else campaign(raft, isLeaderSuspected ? "leader-dead" : "timeout");
}

/**
 * Becomes leader of the first term, using the votes in the initial voters' stored state. Campaigns instead if
 * the group has moved past that state.
 */
export function leadBootstrapTerm(raft: RaftState): void {
  const { snapshot, lastIndex } = raft.log;
  const isAsBootstrapped = raft.term === snapshot.term && lastIndex === snapshot.index;
  if (raft.role !== "follower" || raft.leader !== undefined || !isAsBootstrapped || raft.vote !== raft.id) {
    campaign(raft, "timeout");
    return;
  }
  raft.role = "candidate";
  assumeLeadership(raft);
}

function requestVotes(raft: RaftState, kind: VoteRequest["kind"]): void {
  const isPreVote = kind === "pre-vote";
  if (isPreVote) raft.becomePreCandidate();
  else raft.becomeCandidate();
  const term = isPreVote ? raft.term + 1 : raft.term;
  raft.events.push({ kind: "campaign-started", term, reason: raft.campaignReason, isPreVote });
  for (const voter of raft.tracker.voters) {
    if (voter === raft.id) {
      // A candidate's vote for itself counts only once the vote is durable, like any other vote.
      raft.respondToVote(`${kind}-response`, raft.id, term);
    } else {
      sendVoteRequest(raft, kind, voter, term);
    }
  }
}

function sendVoteRequest(raft: RaftState, kind: VoteRequest["kind"], to: MemberId, term: number): void {
  const { lastIndex, lastTerm } = raft.log;
  raft.send({ kind, from: raft.id, to, term, lastIndex, lastTerm, reason: raft.campaignReason });
}

/** Handles a vote or pre-vote request, in any role (Raft paper 5.2, 5.4.1). */
export function handleVoteRequest(raft: RaftState, request: VoteRequest): void {
  const isPreVote = request.kind === "pre-vote";
  if (isPreVote && breakPreVoteTie(raft, request)) return;
  const isFree = raft.vote === undefined && raft.leader === undefined;
  const canVote = raft.vote === request.from || isFree || (isPreVote && request.term > raft.term);
  const isGranted =
    canVote &&
    !raft.hasForgotten &&
    raft.voteDelayTicks === 0 &&
    raft.log.isUpToDate(request.lastIndex, request.lastTerm);
  // A grant carries the requested term, which for a pre-vote is ahead of the local term.
  raft.respondToVote(`${request.kind}-response`, request.from, isGranted ? request.term : undefined);
  raft.events.push({
    kind: "vote-answered",
    candidate: request.from,
    term: request.term,
    isGranted,
    isPreVote,
  });
  if (isGranted && !isPreVote) {
    raft.electionElapsed = 0;
    raft.vote = request.from;
  }
}

/**
 * Breaks the tie between two pre-candidates, and returns true if this member wins. etcd/raft has no such
 * tie-break.
 *
 * Members that learn of the leader's death at the same moment, or time out on the same tick, would split the
 * vote. The pre-candidate with the more up-to-date log, or else the lower ID, continues. The loser steps down
 * and grants the pre-vote. The winner repeats its request, because the earlier request may have arrived while
 * the loser still trusted the old leader.
 */
function breakPreVoteTie(raft: RaftState, request: VoteRequest): boolean {
  if (raft.role !== "pre-candidate" || request.reason !== raft.campaignReason) return false;
  if (request.reason === "timeout" && !raft.options.yieldsToBetter) return false;
  if (request.term !== raft.term + 1) return false;
  if (isBetterCandidate(request, raft)) {
    raft.becomeFollower(raft.term, undefined);
    return false;
  }
  sendVoteRequest(raft, "pre-vote", request.from, request.term);
  return true;
}

function isBetterCandidate(request: VoteRequest, raft: RaftState): boolean {
  const { lastIndex, lastTerm } = raft.log;
  if (request.lastTerm !== lastTerm) return request.lastTerm > lastTerm;
  if (request.lastIndex !== lastIndex) return request.lastIndex > lastIndex;
  return request.from < raft.id;
}

export function stepCandidate(raft: RaftState, message: Message): void {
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
    case "vote-response":
    case "pre-vote-response":
      handleVoteResponse(raft, message);
      return;
    default:
      return;
  }
}

/**
 * Advances the commit index from a vote rejection, as TiKV's raft-rs does and etcd/raft does not.
 *
 * Otherwise a leader that steps down on its own removal can deadlock the group. The former leader rejects all
 * candidates, because it has entries that they lack. The candidates still need its vote, because they do not
 * know that the removal is committed. Advancing the commit index is safe, because a committed entry is
 * committed in every term and on every member that stores the entry.
 */
export function learnCommit(raft: RaftState, response: VoteResponse): void {
  const { commit, commitTerm } = response;
  const before = raft.log.committed;
  if (!response.rejected || commit <= before || !raft.log.matches(commit, commitTerm)) return;
  raft.log.commitTo(commit);
  // If a configuration change was just committed, abort the campaign, because the campaign counted votes
  // against an outdated set of voters.
  const isConfChanged = raft.log.slice(before + 1, commit).some((entry) => entry.kind === "conf-change");
  const isCandidate = raft.role === "candidate" || raft.role === "pre-candidate";
  if (isCandidate && isConfChanged) raft.becomeFollower(raft.term, undefined);
}

/**
 * Ends the campaign if the rejection names a committed entry beyond this member's log. Such a candidate can win
 * only with the votes of rolled-back disks (invariant C17 in docs/internals/protocols/consensus.md).
 */
export function withdrawIfOutdated(raft: RaftState, { commit, commitTerm }: VoteResponse): void {
  const { lastIndex, lastTerm } = raft.log;
  const isOutdated = commitTerm > lastTerm || (commitTerm === lastTerm && commit > lastIndex);
  const isCandidate = raft.role === "candidate" || raft.role === "pre-candidate";
  if (!raft.options.yieldsToBetter || !isCandidate || !isOutdated) return;
  raft.becomeFollower(raft.term, undefined);
  // The voter with the entry times out first.
  raft.electionTimeout += raft.options.electionTicks;
}

/**
 * Rejects a candidate that lacks committed entries, although this member ignores other candidates because it
 * has a leader or has just restarted (invariant C17).
 */
export function rejectIfOutdated(raft: RaftState, { kind, from, lastIndex, lastTerm }: VoteRequest): void {
  const { log } = raft;
  const commitTerm = log.term(log.committed) ?? 0;
  const isOutdated = commitTerm > lastTerm || (commitTerm === lastTerm && log.committed > lastIndex);
  if (raft.options.yieldsToBetter && isOutdated) raft.respondToVote(`${kind}-response`, from, undefined);
}

function handleVoteResponse(raft: RaftState, response: VoteResponse): void {
  const awaited = raft.role === "pre-candidate" ? "pre-vote-response" : "vote-response";
  if (response.kind !== awaited) return;
  // Ignore a delayed grant from an earlier pre-vote. A grant for this campaign carries the next term, not the
  // current one.
  if (raft.role === "pre-candidate" && !response.rejected && response.term !== raft.term + 1) return;
  const { lateVoteTicks } = raft.options;
  const verdict = raft.tracker.recordVote(response.from, !response.rejected);
  if (verdict === "pending") return;
  if (verdict === "lost") raft.becomeFollower(raft.term, undefined);
  else if (raft.role === "candidate") assumeLeadership(raft);
  else if (lateVoteTicks !== undefined && raft.awaitsAllVoters && hasSilentVoter(raft))
    raft.electionElapsed = Math.max(raft.electionElapsed, raft.electionTimeout - lateVoteTicks);
  else requestVotes(raft, "vote");
}

function hasSilentVoter({ tracker, dead }: RaftState): boolean {
  return tracker.voters.some((voter) => !tracker.votes.has(voter) && !dead.has(voter));
}

function assumeLeadership(raft: RaftState): void {
  raft.becomeLeader();
  const isAppended = raft.appendProposals([emptyProposal]);
  assert(isAppended, "an empty entry never exceeds the uncommitted size limit");
  broadcastAppend(raft);
}
