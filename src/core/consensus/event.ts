import type { ChangeError } from "./confchange/changer.ts";
import type { ConfState, MemberId, ConfChange } from "./entry.ts";
import type { CampaignReason, Message } from "./message.ts";

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

/** Volatile state that is not persisted: the role and the known leader. */
export interface SoftState {
  readonly role: Role;
  readonly leader: MemberId | undefined;
}

/** The reason why a member refused a proposal or read. */
export type Refusal =
  | "no-leader"
  | "not-leader"
  /** A leadership transfer is in progress. */
  | "transferring"
  /** Too many uncommitted bytes; try again when some are committed. */
  | "too-many"
  /** This member is the leader but has been removed from the group. */
  | "removed"
  /** Another membership change is not applied yet. */
  | "change-pending"
  /** The current joint configuration must be left first. */
  | "change-joint"
  /** There is no joint configuration to leave. */
  | "change-not-joint";

/** Events for logs, metrics and the simulation's checkers. */
export type ConsensusEvent =
  | {
      readonly kind: "campaign-started";
      readonly term: number;
      readonly reason: CampaignReason;
      readonly isPreVote: boolean;
    }
  | { readonly kind: "campaign-refused"; readonly why: "leader" | "not-promotable" | "unapplied-conf-change" }
  | {
      readonly kind: "vote-answered";
      readonly candidate: MemberId;
      readonly term: number;
      readonly isGranted: boolean;
      readonly isPreVote: boolean;
    }
  /**
   * A vote request was ignored, because this member heard from a leader within the last election timeout (the
   * leader lease).
   */
  | { readonly kind: "vote-ignored"; readonly candidate: MemberId; readonly term: number }
  /** The leader stepped down because it lost contact with a quorum. */
  | { readonly kind: "quorum-lost"; readonly term: number }
  | { readonly kind: "transfer-started"; readonly target: MemberId }
  | {
      readonly kind: "transfer-ended";
      readonly target: MemberId;
      readonly why: "timeout" | "removed" | "superseded";
    }
  | {
      readonly kind: "transfer-refused";
      readonly target: MemberId;
      readonly why: "not-leader" | "not-voter" | "self";
    }
  | { readonly kind: "conf-changed"; readonly index: number; readonly conf: ConfState }
  | {
      readonly kind: "conf-change-void";
      readonly index: number;
      readonly change: ConfChange;
      readonly error: ChangeError;
    }
  /**
   * This member's disk lost data: the log ends before an index that the member had acknowledged. The member
   * stops voting, and the driver must reset the member's state.
   */
  | { readonly kind: "self-forgot"; readonly acknowledged: number; readonly lastIndex: number }
  /**
   * A majority of voters lost the entries starting at `from` and continued without those entries. This
   * member's log now conflicts with the group's log, so the driver must reset this member's state.
   */
  | { readonly kind: "self-overruled"; readonly from: number; readonly committed: number }
  /**
   * Emitted by the leader: a voter lost acknowledged entries, or its whole log. Replication to that member
   * resumes once the member is demoted to a learner. `acknowledged` is 0 if it may have missed the creation.
   */
  | { readonly kind: "voter-forgot"; readonly member: MemberId; readonly acknowledged: number }
  | { readonly kind: "snapshot-sent"; readonly to: MemberId; readonly index: number }
  | {
      readonly kind: "snapshot-refused";
      readonly from: MemberId;
      readonly index: number;
      readonly why: "old" | "known";
    }
  /**
   * A message that no correct peer sends, or that is addressed to another member. The message was ignored.
   */
  | {
      readonly kind: "bad-message";
      readonly from: MemberId;
      readonly message: Message["kind"];
      readonly why: string;
    };
