/**
 * Quiescence of idle Raft groups, modelled on CockroachDB's quiescent ranges. A quiesced group sends no
 * messages and runs no timers. Instead of Raft heartbeats, each node's driver monitors the other nodes, and
 * wakes the group as soon as one becomes suspect.
 *
 * Safety does not depend on quiescence: votes, commits and reads need the same quorums as always. A member
 * that quiesces by mistake is either woken or only reacts late. Q1 to Q6 below are invariants in
 * docs/internals/protocols/consensus.md.
 */
import type { MemberId } from "./entry.ts";
import type { Heartbeat, Message } from "./message.ts";
import type { RaftState } from "./raft-state.ts";

/**
 * Returns whether the leader may quiesce the group (invariant Q1). Every live member must have the whole log
 * and be monitored, the live voters must be a quorum, and the whole log must be committed.
 */
export function canQuiesce(raft: RaftState): boolean {
  const { log, tracker, watched, dead } = raft;
  const last = log.lastIndex;
  if (raft.role !== "leader" || tracker.isJoint || raft.transferTarget !== undefined) return false;
  if (log.committed !== last || log.applied !== last) return false;
  for (const [member, progress] of tracker.progress) {
    if (dead.has(member)) continue;
    if (progress.match !== last) return false;
    if (member !== raft.id && (progress.mode !== "replicate" || !watched.has(member))) return false;
  }
  return tracker.tally(new Map(tracker.members.map((member) => [member, !dead.has(member)]))) === "won";
}

/**
 * Quiesces a follower if the leader requests it, the follower has the whole log, and its own driver monitors
 * the leader (invariant Q2).
 */
export function maybeQuiesceFollower(raft: RaftState, { rests, commit, from }: Heartbeat): void {
  const { lastIndex, committed } = raft.log;
  raft.isQuiesced =
    rests === true && commit === lastIndex && committed === lastIndex && raft.watched.has(from);
  // End the period after a restart in which this member withholds its vote. The member has the leader's whole
  // log, so its disk has lost nothing.
  if (raft.isQuiesced) raft.voteDelayTicks = 0;
}

/**
 * Quiesces the leader once all other live members have confirmed that they are quiesced (invariant Q3). A
 * pending read keeps only the leader awake, so that it repeats a lost heartbeat.
 */
export function maybeQuiesceLeader(raft: RaftState): void {
  const others = [...raft.tracker.progress].filter(
    ([member]) => member !== raft.id && !raft.dead.has(member),
  );
  raft.isQuiesced =
    !raft.reads.isWaiting && others.every(([, progress]) => progress.isQuiesced) && canQuiesce(raft);
}

/**
 * Replaces the sets of monitored and of dead members. A follower wakes if its leader is not monitored. A leader
 * wakes if a live peer is not monitored, or if a peer has died or returned.
 */
export function watch(raft: RaftState, members: ReadonlySet<MemberId>, dead: ReadonlySet<MemberId>): void {
  const before = raft.dead;
  raft.watched = members;
  raft.dead = dead;
  if (raft.role !== "leader") {
    if (raft.leader !== undefined && !members.has(raft.leader)) wake(raft);
    return;
  }
  for (const [member, progress] of raft.tracker.progress) {
    if (member === raft.id) continue;
    const isDead = dead.has(member);
    if (isDead !== before.has(member) || (!isDead && !members.has(member))) wake(raft);
    // In probe mode, the leader sends one append and then waits for a response.
    if (isDead && progress.mode === "replicate") progress.becomeProbe();
  }
}

/**
 * Wakes this member on any message from another group member. Heartbeats and heartbeat responses of the
 * current term that have `rests` set are exempt (invariant Q4).
 */
export function wakeOnMessage(raft: RaftState, message: Message): void {
  const isHeartbeatOrResponse = message.kind === "heartbeat" || message.kind === "heartbeat-response";
  if (!raft.isQuiesced || !raft.tracker.progress.has(message.from)) return;
  if (isHeartbeatOrResponse && message.rests === true && message.term === raft.term) return;
  const isFromLeader = message.from === raft.leader;
  wake(raft, isFromLeader);
  // A leader that requests votes has restarted and no longer leads, so expire the leader lease immediately.
  if (isFromLeader && (message.kind === "vote" || message.kind === "pre-vote"))
    raft.electionElapsed = raft.options.electionTicks;
}

/**
 * Wakes a quiesced member and restarts its clock. A woken leader has one election timeout to hear from a
 * quorum; earlier contact does not count. A woken follower also wakes the leader, which may still be
 * quiesced, and campaigns if the leader does not respond within an election timeout.
 */
export function wake(raft: RaftState, isByLeader = false): void {
  if (!raft.isQuiesced) return;
  raft.isQuiesced = false;
  raft.electionElapsed = 0;
  raft.heartbeatElapsed = raft.options.heartbeatTicks - 1;
  for (const progress of raft.tracker.progress.values()) {
    progress.isRecentlyActive = false;
    progress.isQuiesced = false;
  }
  if (raft.role !== "leader" && !isByLeader) wakeLeader(raft);
}

/**
 * Returns whether this member is a learner that needs a timer to wake its leader (invariant Q6). The leader
 * may have quiesced because of a delayed response, while this learner is awake. A voter would wake the leader
 * by campaigning, but a learner never campaigns.
 */
export function needsLeaderWakeTimer({ tracker, id, leader, watched }: RaftState): boolean {
  return tracker.progress.get(id)?.isLearner === true && leader !== undefined && watched.has(leader);
}

export function wakeLeader(raft: RaftState): void {
  if (raft.leader !== undefined) raft.send(wakeMessage(raft, raft.leader));
}

/**
 * Returns the messages that wake all other members when this member shuts down (invariant Q5). A member
 * that is awake sends them too, because followers quiesce before their leader does.
 */
export function shutdownMessages(raft: RaftState): readonly Message[] {
  return raft.tracker.members
    .filter((member) => member !== raft.id)
    .map((member) => wakeMessage(raft, member));
}

/** Builds an unsolicited heartbeat response, which only signals that the sender is awake. */
function wakeMessage({ id, term }: RaftState, to: MemberId): Message {
  return { kind: "heartbeat-response", from: id, to, term, readSequence: 0 };
}
