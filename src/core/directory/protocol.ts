/** Messages, inputs, effects and options of the directory state machine. */
import { claimMs, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../model/ids.ts";
import type { EvictionState } from "./evictions.ts";
import type { DirectoryRecord, RecordRef } from "./record.ts";

/** A record in transit or on disk, with the serial number of each tombstone (evictions.ts). */
export interface Copy {
  readonly record: DirectoryRecord;
  /** Omits new deletions. `forMs` is always 0, but protocol version 6 requires the field. */
  readonly gone: readonly { readonly name: string; readonly forMs: number; readonly serial: number }[];
}

export interface Digest extends RecordRef {
  readonly hash: string;
}

/** Every message carries the sender's evictions, so that an evicted tombstone never meets a later record. */
export type DirectoryMessage = MessageBody & { readonly evictions?: EvictionState };

type MessageBody =
  /** Asks the receiver to merge these copies and report the result. */
  | { readonly kind: "store"; readonly sequence: number; readonly copies: readonly Copy[] }
  /**
   * The response to "store". `digests` describe the merged records, which the responder has stored durably.
   * `newer` has the responder's copies that contain changes missing from the request.
   */
  | {
      readonly kind: "stored";
      readonly sequence: number;
      readonly digests: readonly Digest[];
      readonly newer: readonly Copy[];
    }
  /**
   * The sender wants to publish a new record, and asks whether a claim for the same or a later epoch came
   * first.
   */
  | { readonly kind: "claim"; readonly sequence: number; readonly record: DirectoryRecord }
  /**
   * The winning claim at the responding node. `record` is the requester's own record if the requester's claim
   * came first.
   */
  | {
      readonly kind: "claimed";
      readonly sequence: number;
      readonly record: DirectoryRecord;
      readonly isPublished: boolean;
    }
  /** The sender withdraws its claim, so another node may create the record. */
  | { readonly kind: "unclaim"; readonly record: DirectoryRecord }
  /** If the receiver's copy has the hash `knownHash`, the response has `isSameCopy` instead of the copy. */
  | {
      readonly kind: "fetch";
      readonly sequence: number;
      readonly ref: RecordRef;
      readonly knownHash?: string;
    }
  | {
      readonly kind: "found";
      readonly sequence: number;
      readonly copy?: Copy | undefined;
      readonly isSameCopy?: true;
    }
  /**
   * Anti-entropy: digests of the sender's records that the receiver should also store. With `range`, the list
   * is complete for refs in (after, through] in text order, so the receiver also returns records that the
   * sender lacks.
   */
  | {
      readonly kind: "compare";
      readonly digests: readonly Digest[];
      readonly range?: { readonly after: string; readonly through: string } | undefined;
    }
  | {
      readonly kind: "compared";
      readonly same: readonly Digest[];
      readonly wanted: readonly RecordRef[];
      readonly copies: readonly Copy[];
    };

export type DirectoryInput =
  /** Has everything that an earlier agent run persisted. */
  | {
      readonly kind: "start";
      readonly copies: readonly Copy[];
      readonly evictions?: EvictionState | undefined;
    }
  | { readonly kind: "timeout" }
  /** All nodes not known to be dead or to have left. Including the local node is optional. */
  | { readonly kind: "members-changed"; readonly live: readonly NodeId[] }
  /** Extra time to wait for directory nodes, on top of the timeouts for a local network. */
  | { readonly kind: "leeway"; readonly leewayMs: number }
  /** Answered by one `put-done` with the same requestId. */
  | {
      readonly kind: "put";
      readonly requestId: number;
      readonly record: DirectoryRecord;
      readonly gone?: Copy["gone"];
    }
  /** The result of forwarding a put. `isSettled` is true if all directory nodes have `record`. */
  | { readonly kind: "forwarded"; readonly record: DirectoryRecord; readonly isSettled: boolean }
  /**
   * Asks the directory nodes whether this new record may be published. Answered by one `claim-done` with the
   * same requestId and the winning record, which may be another node's.
   */
  | { readonly kind: "claim"; readonly requestId: number; readonly record: DirectoryRecord }
  /** Withdraws a claim. Best effort, because claims also expire. */
  | { readonly kind: "unclaim"; readonly record: DirectoryRecord }
  /** Answered by one `reply` with the same requestId. */
  | { readonly kind: "get"; readonly requestId: number; readonly ref: RecordRef }
  | { readonly kind: "message"; readonly from: NodeId; readonly message: DirectoryMessage };

export interface ClaimOutcome {
  readonly requestId: number;
  /** The record that may be published. */
  readonly record: DirectoryRecord;
  /** Every queried directory node agreed on `record`. */
  readonly isCertain: boolean;
  /** False if `record` is only reserved. */
  readonly isPublished: boolean;
}

export type DirectoryEffect =
  /** Delivery is best effort; important messages are retried. */
  | { readonly kind: "send"; readonly to: NodeId; readonly message: DirectoryMessage }
  /** Stores the listed entries. The record's other entries are unchanged. */
  | ({ readonly kind: "persist" } & Copy)
  /** Precedes the deletion of the evicted tombstones. */
  | { readonly kind: "persist-evictions"; readonly evictions: EvictionState }
  /**
   * Deletes the listed entries of a record, possibly all of them, from the local database. The deletion need
   * not be durable.
   */
  | { readonly kind: "unpersist"; readonly record: DirectoryRecord }
  /**
   * `acks` nodes, including the local node, have stored the record durably. `record` is the merged result;
   * compare it with the record that was put to see which write won.
   */
  | {
      readonly kind: "put-done";
      readonly requestId: number;
      readonly acks: number;
      readonly record: DirectoryRecord;
    }
  | { readonly kind: "put-refused"; readonly requestId: number; readonly reason: string }
  | ({ readonly kind: "claim-done" } & ClaimOutcome)
  /**
   * The merged copies from the directory nodes that responded in time. `isComplete` is true if all directory
   * nodes responded.
   */
  | {
      readonly kind: "reply";
      readonly requestId: number;
      readonly record: DirectoryRecord | undefined;
      readonly isComplete: boolean;
      /** The nodes that responded, plus this node. */
      readonly respondents: readonly NodeId[];
      /** The highest epoch that an evicted tombstone of this kind has had. Absent before the first eviction. */
      readonly evictedEpoch?: number;
    }
  | { readonly kind: "event"; readonly event: DirectoryEvent };

export type DirectoryEvent =
  /** A local record was added or changed. */
  | { readonly kind: "record-changed"; readonly record: DirectoryRecord }
  /** This node has a record whose directory nodes it does not know, so the driver must forward the record. */
  | { readonly kind: "record-misplaced" }
  /** A record was handed over to its directory nodes, or its tombstones were evicted. */
  | { readonly kind: "record-dropped"; readonly ref: RecordRef; readonly reason: "handed-over" | "evicted" }
  /** These live entries have lost to tombstones that may belong to other objects of the same name. */
  | { readonly kind: "entries-hidden"; readonly record: DirectoryRecord }
  /**
   * Cohort records of two lineages of one deployment met in a merge, and the losing lineage must shut
   * down.
   */
  | { readonly kind: "lineage-deposed"; readonly loser: CohortRecord; readonly winner: CohortRecord }
  | { readonly kind: "message-rejected"; readonly from: NodeId; readonly reason: string };

/** All times are milliseconds. */
export interface DirectoryOptions {
  /** Replication factor: the number of live nodes that store each record. */
  readonly directoryNodes: number;
  /** True if the live nodes are only a leaf set. Distance is then measured on the ring. */
  readonly isPartial?: boolean;
  /** Timeout after which a get returns the responses received so far. */
  readonly getTimeoutMs: number;
  /**
   * Lifetime of a claim. No other node may create the deployment while the claim lasts, which gives the
   * claimant time to publish its record.
   */
  readonly claimMs: number;
  /** Timeout after which a put completes with the acks received so far. */
  readonly putTimeoutMs: number;
  /** Retry interval for directory nodes that have not confirmed a record. */
  readonly retryMs: number;
  /** Interval of anti-entropy comparisons with a random neighbour. */
  readonly compareIntervalMs: number;
  /** Maximum number of tombstones of one kind. A node that misses more deletions may resurrect deleted entries. */
  readonly tombstonesMax: number;
  /** Maximum number of records or digests in one message. */
  readonly batch: number;
}

export const directoryDefaults: DirectoryOptions = {
  directoryNodes: 5,
  getTimeoutMs: 300,
  claimMs,
  putTimeoutMs: 500,
  retryMs: 1_000,
  compareIntervalMs: 10_000,
  tombstonesMax: 10_000,
  batch: 256,
};
