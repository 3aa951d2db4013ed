import type { Entry, MemberId, Snapshot } from "./entry.ts";

/**
 * The reason for a campaign. A voter that recently heard from a leader normally ignores vote requests (the
 * leader lease), with these exceptions:
 * - "transfer": the leader requested the campaign, so all voters respond.
 * - "leader-dead": the failure detector reported the leader's node as dead. Voters respond if their own
 *   failure detector agrees.
 */
export type CampaignReason = "timeout" | "transfer" | "leader-dead";

interface Envelope {
  readonly from: MemberId;
  readonly to: MemberId;
  /** The sender's term; in a pre-vote and its grant, the term the candidate would campaign in. */
  readonly term: number;
}

/**
 * Requests a vote. A pre-vote asks whether a vote would be granted, and changes no state (Raft dissertation
 * 9.6).
 */
export interface VoteRequest extends Envelope {
  readonly kind: "vote" | "pre-vote";
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly reason: CampaignReason;
}

export interface VoteResponse extends Envelope {
  readonly kind: "vote-response" | "pre-vote-response";
  readonly rejected: boolean;
  /** In a rejection: the voter's commit index, which may be ahead of the candidate's. */
  readonly commit: number;
  readonly commitTerm: number;
}

export interface Append extends Envelope {
  readonly kind: "append";
  readonly prevIndex: number;
  readonly prevTerm: number;
  readonly entries: readonly Entry[];
  readonly commit: number;
}

export interface AppendResponse extends Envelope {
  readonly kind: "append-response";
  /** Accepted: the last index known to match. Rejected: the `prevIndex` that did not match. */
  readonly index: number;
  readonly rejected: boolean;
  /** Rejected: the greatest index at which the logs may still agree, and the follower's term there. */
  readonly hintIndex: number;
  readonly hintTerm: number;
}

export interface Heartbeat extends Envelope {
  readonly kind: "heartbeat";
  /** The commit index, capped at the receiver's match index. */
  readonly commit: number;
  /** Sequence number of the latest read that waits for a quorum, or 0 if there is none. */
  readonly readSequence: number;
  /**
   * Set if the group is idle. A follower that has the whole log may then quiesce, that is, stop its timers.
   */
  readonly rests?: true;
}

export interface HeartbeatResponse extends Envelope {
  readonly kind: "heartbeat-response";
  readonly readSequence: number;
  /** The sender has quiesced. An unsolicited response without this flag wakes a quiesced leader. */
  readonly rests?: true;
}

export interface InstallSnapshot extends Envelope {
  readonly kind: "snapshot";
  readonly snapshot: Snapshot;
}

/** The leader's request that the receiver campaign immediately (Raft dissertation 3.10). */
export interface TimeoutNow extends Envelope {
  readonly kind: "timeout-now";
}

export type Message =
  | VoteRequest
  | VoteResponse
  | Append
  | AppendResponse
  | Heartbeat
  | HeartbeatResponse
  | InstallSnapshot
  | TimeoutNow;

/** Returns whether only a leader sends this kind of message. */
export function isFromLeader({ kind }: Message): boolean {
  return kind === "append" || kind === "snapshot" || kind === "heartbeat";
}
