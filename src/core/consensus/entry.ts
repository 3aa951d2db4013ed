/** The ID of a group member. IDs are ordered as plain strings. */
export type MemberId = string;

/**
 * One step of a Raft membership change. An "update" step leaves the configuration unchanged, and only carries
 * new information about a group member.
 */
export interface MemberChange {
  readonly kind: "add-voter" | "add-learner" | "remove" | "update";
  readonly member: MemberId;
}

/**
 * A Raft membership change as stored in the log. A single step with the transition "auto" takes effect
 * directly (Raft dissertation 4.1). Any other change goes through a joint configuration (Raft paper 6). With
 * "auto" or "implicit", the group exits the joint configuration automatically. With "explicit", the group
 * exits only when an "auto" change without steps is proposed.
 */
export interface ConfChange {
  readonly transition: "auto" | "implicit" | "explicit";
  readonly changes: readonly MemberChange[];
  /** Opaque to consensus; handed back when the change is applied. */
  readonly context: Uint8Array;
}

/**
 * An entry of the replicated log. `index` counts from 1 without gaps, and `term` never decreases along the
 * log.
 */
export type Entry =
  | { readonly kind: "normal"; readonly term: number; readonly index: number; readonly data: Uint8Array }
  | {
      readonly kind: "conf-change";
      readonly term: number;
      readonly index: number;
      readonly change: ConfChange;
    };

/** A proposed entry, before the leader assigns it a term and index. */
export type Proposal =
  | { readonly kind: "normal"; readonly data: Uint8Array }
  | { readonly kind: "conf-change"; readonly change: ConfChange };

/** The configuration in effect at some index. All lists are sorted and free of duplicates. */
export interface ConfState {
  readonly voters: readonly MemberId[];
  /** Voters of the old configuration. Empty unless the configuration is joint (Raft paper 6). */
  readonly votersOutgoing: readonly MemberId[];
  readonly learners: readonly MemberId[];
  /** Outgoing voters that turn into learners when the joint configuration is left. */
  readonly learnersNext: readonly MemberId[];
  readonly autoLeave: boolean;
}

/** A replacement for the log up to and including `index`. */
export interface Snapshot {
  readonly index: number;
  readonly term: number;
  readonly conf: ConfState;
  readonly data: Uint8Array;
}

/**
 * The part of a member's state that must be durable before the member sends any message that depends on that
 * state.
 */
export interface HardState {
  readonly term: number;
  readonly vote: MemberId | undefined;
  /** A lower bound of the commit index. Losing an update to this field alone is harmless. */
  readonly commit: number;
}

/** A configuration without members: the state of a new member that the leader has not contacted yet. */
export const emptyConfState: ConfState = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

const noData = new Uint8Array(0);

/** The no-op entry that a new leader appends to commit entries from earlier terms (Raft paper 8). */
export const emptyProposal: Proposal = { kind: "normal", data: noData };

const bytesPerEntryHeader = 24;

/** Returns the payload size in bytes, which counts against the uncommitted and in-flight limits. */
export function payloadBytes(proposal: Proposal | Entry): number {
  if (proposal.kind === "normal") return proposal.data.byteLength;
  return proposal.change.changes.reduce(
    (sum, one) => sum + one.member.length + 1,
    proposal.change.context.byteLength,
  );
}

/** Returns the approximate encoded size in bytes, which counts against the message size limit. */
export function entryBytes(entry: Entry): number {
  return bytesPerEntryHeader + payloadBytes(entry);
}
