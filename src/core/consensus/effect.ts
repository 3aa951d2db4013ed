import type { Entry, HardState, MemberId, Snapshot, ConfChange } from "./entry.ts";
import type { ConsensusEvent, Refusal, Role } from "./event.ts";
import type { Message } from "./message.ts";

/** Inputs from the node's driver to one member of a Raft group. */
export type ConsensusInput =
  /** The deadline has passed. */
  | { readonly kind: "timeout" }
  | { readonly kind: "message"; readonly from: MemberId; readonly message: Message }
  /**
   * Appends `data` if this member is the leader. The caller identifies its proposal by the contents of
   * `data`. With `skipsCommitBroadcast`, followers learn of the commit from the next append or heartbeat.
   */
  | { readonly kind: "propose"; readonly data: Uint8Array; readonly skipsCommitBroadcast?: boolean }
  | { readonly kind: "propose-conf-change"; readonly change: ConfChange }
  /** All persist effects with a `sequence` up to `upTo` are durable. */
  | { readonly kind: "persisted"; readonly upTo: number }
  /** Starts a campaign. `leaderDead` also marks the leader as dead, like "leader-suspected". */
  | { readonly kind: "campaign"; readonly leaderDead?: boolean }
  /**
   * Makes this member the first leader of a new group without an election, once a majority of the initial
   * voters has persisted a vote for this member. Send this input at most once and never after a restart: a
   * restarted leader may have forgotten entries that it sent, and must not lead the same term again.
   */
  | { readonly kind: "founded" }
  /**
   * The SWIM failure detector reports the leader's node as dead. The suspicion lasts until a message from a
   * leader arrives.
   */
  | { readonly kind: "leader-suspected" }
  /**
   * The group members whose nodes the driver currently sees as healthy. A
   * quiesced group sends no heartbeats and relies on this set instead. The driver sends a new set as soon as
   * one of the nodes is suspect, restarts or stops responding. The driver detects such a failure in less than
   * an election timeout. `dead` lists the other nodes that are dead or have left. A group quiesces without them.
   */
  | {
      readonly kind: "watched";
      readonly members: ReadonlySet<MemberId>;
      readonly dead?: ReadonlySet<MemberId>;
    }
  | { readonly kind: "transfer-leadership"; readonly to: MemberId }
  /**
   * Requests a linearizable read. `context` is returned in "read-ready" or "read-dropped", and must be unique
   * among pending reads.
   */
  | { readonly kind: "read-index"; readonly context: string }
  /**
   * A snapshot of the state machine after applying `index`, which must come from an "apply" or "restore"
   * effect.
   */
  | {
      readonly kind: "snapshot-taken";
      readonly index: number;
      readonly data: Uint8Array;
      /** Overrides the option of the same name. */
      readonly tailEntries?: number | undefined;
    }
  /**
   * Stores the commit index soon, unless another write stores it first. After a restart, the member can then prove
   * that a rolled-back voter lacks the last entry.
   */
  | { readonly kind: "save-commit" }
  /** The transport failed to deliver a message to `peer`. */
  | { readonly kind: "unreachable"; readonly peer: MemberId }
  /**
   * The transport finished or failed sending a snapshot to `peer`. Without this input, a lost snapshot is
   * resent only after ten election timeouts.
   */
  | { readonly kind: "snapshot-sent"; readonly peer: MemberId; readonly ok: boolean };

/** One atomic change to a member's stored state. The fields are applied in the order listed. */
export interface PersistEffect {
  readonly kind: "persist";
  /** Increasing sequence number, which the driver returns in "persisted". */
  readonly sequence: number;
  /** Replaces the stored hard state. */
  readonly hardState: HardState;
  /** Replaces the stored snapshot. */
  readonly snapshot: Snapshot | undefined;
  /** Stored entries at or below this index are deleted. */
  readonly discardTo: number | undefined;
  /** Stored entries at or above this index are deleted. */
  readonly truncateFrom: number | undefined;
  /** Entries to append. */
  readonly entries: readonly Entry[];
}

/**
 * Effects that a Raft member asks its driver to perform. The order of effects must be preserved, also across
 * steps: the driver keeps one queue per member, and starts no effect that follows a "persist" until that
 * write is durable. The driver may step the member again while the write is pending.
 */
export type ConsensusEffect =
  /** Messages may be lost, duplicated or reordered, but not forged. */
  | { readonly kind: "send"; readonly messages: readonly Message[] }
  | PersistEffect
  /** Replaces the state machine with the snapshot, and sets its `applied` index to the snapshot's index. */
  | { readonly kind: "restore"; readonly snapshot: Snapshot }
  /**
   * Entries to apply in order. Each committed entry is delivered once, including empty entries and
   * configuration changes (which Raft has already applied).
   */
  | { readonly kind: "apply"; readonly entries: readonly Entry[] }
  | {
      readonly kind: "soft-state";
      readonly role: Role;
      readonly leader: MemberId | undefined;
      readonly term: number;
    }
  /** The read can be served from the state machine at this point in the effect queue. */
  | { readonly kind: "read-ready"; readonly context: string; readonly index: number }
  | {
      readonly kind: "read-dropped";
      readonly context: string;
      readonly reason: Refusal;
      readonly leader: MemberId | undefined;
    }
  | {
      readonly kind: "proposal-dropped";
      readonly proposal:
        | { readonly kind: "propose"; readonly data: Uint8Array }
        | { readonly kind: "propose-conf-change"; readonly change: ConfChange };
      readonly reason: Refusal;
      readonly leader: MemberId | undefined;
    }
  /** A follower needs a newer snapshot. The driver responds with "snapshot-taken" at the applied index. */
  | { readonly kind: "snapshot-wanted" }
  | { readonly kind: "event"; readonly event: ConsensusEvent };
