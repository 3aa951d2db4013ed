/**
 * Replicated volumes (`copies: 2`): the records that the Raft log and each disk keep about a replica's
 * copies. See docs/internals/protocols/replication.md.
 */
import type { DeploymentId, NodeId } from "../ids.ts";
import type { OpenEnum } from "../open-enum.ts";
import { omitUndefined } from "../omit-undefined.ts";
import type { CopiesDifference, DifferenceView, Verification } from "./verification.ts";

export const storageBytesDefault = 10 * 1024 ** 3;
export const storageBytesMin = 64 * 1024 ** 2;
export const storageBytesMax = 4 * 1024 ** 4;
/** Every size is a multiple of this. */
export const storageBytesStep = 1024 ** 2;

/** A period with one primary, in which no complete copy loses its link. Only the Raft log issues one for a mount. */
export interface Generation {
  /**
   * Identifies one unbroken history of writes. A new lineage starts with a new volume, and whenever a user
   * chooses to continue from a copy that may lack writes.
   */
  readonly lineage: string;
  /** 0 for a volume that no replica has mounted yet. */
  readonly number: number;
}

export function isSameGeneration(a: Generation | undefined, b: Generation | undefined): boolean {
  return a?.lineage === b?.lineage && a?.number === b?.number;
}

/** A problem of a mounted copy that does not stop the replica. */
export interface VolumeWarning {
  /**
   * `slow`: requests take long. `full`: no block or inode is free. `disk`: the primary's disk or image is at risk.
   * `packet-loss`: the link to the secondary is much worse than the primary's other links, so the second copy should move.
   */
  readonly kind: OpenEnum<"slow" | "full" | "disk" | "packet-loss">;
  /** Says what is wrong, where, and what to do. */
  readonly message: string;
}

/** The Raft log's record of one slot's copies. */
export interface SlotCopies {
  readonly generation: Generation;
  /**
   * The generation that was last confirmed to be on disk. The primary stores `generation` only after the log
   * has it, so a current copy has one of the two.
   */
  readonly stored: Generation;
  /** The node that began `generation`. */
  readonly primary: NodeId;
  /** The nodes whose copies have every acknowledged write. Never empty. */
  readonly current: readonly NodeId[];
  /** The node that should have the second copy. The leader chooses it. */
  readonly secondary?: NodeId;
  /** The copies that were current until `sinceMs`. */
  readonly outdated: readonly { readonly node: NodeId; readonly sinceMs: number }[];
  /**
   * Set by `recover`, `volume forget` and `volume verify --keep`. The next `begin` accepts any consistent copy
   * on a node in `current`, and starts a new lineage.
   */
  readonly isForced?: true;
  /** Why the second copy is not current, according to the primary. */
  readonly problem?: string;
  /** Why the leader finds no node for the second copy, or none to replace `secondary`. */
  readonly placementProblem?: string;
  /** Why the secondary's node would refuse to run the replica. */
  readonly refusal?: string;
  /** The cause of the latest `unusable` of the last current copy. The next `begin` clears it. */
  readonly failure?: string;
  /** The node that becomes the primary once its copy is current. Set by `volume move` and by a drain. */
  readonly moveTo?: NodeId;
  /** The second current copy may still have the generation `stored`. The next `synced` or `begin` clears this. */
  readonly isPending?: true;
  /** The node that could not use its current copy, and so gets the slot last. The next `begin` clears it. */
  readonly failedOn?: NodeId;
  /** According to the primary. */
  readonly warnings?: readonly VolumeWarning[];
  /** The size of the copies, if it has exceeded `storage`. See `copyBytesOf`. */
  readonly imageBytes?: number;
  readonly verification?: Verification;
  readonly difference?: CopiesDifference;
}

/**
 * A request from a promise's node to the leader. The log ignores a change unless the promise still occupies
 * its slot and `basis` is still the slot's generation. The node reads the outcome from `CopiesResponse`.
 */
export type CopiesRequest =
  /** Changes at most the record's `problem`, `warnings` and `imageBytes`. The primary polls with this request. */
  | {
      readonly kind: "status";
      readonly problem?: string;
      readonly warnings?: readonly VolumeWarning[];
      readonly imageBytes?: number;
    }
  /**
   * Starts the next generation, in which only the caller's copy is current. That copy must be current
   * already, and `stored` is the generation on its disk. Without `basis`, creates the slot's record.
   */
  | {
      readonly kind: "begin";
      readonly basis?: Generation;
      readonly stored: Generation;
      /** The other current copy stays current, because the caller acknowledges no write without it. */
      readonly keepsCurrent?: true;
      /** With `keepsCurrent`: the secondary, whose resync has ended, takes the place of that copy. */
      readonly replacement?: NodeId;
    }
  /** Records that the copy on `node`, the secondary, is current too, and that both disks have `basis`. */
  | { readonly kind: "synced"; readonly basis: Generation; readonly node: NodeId }
  /**
   * Records that the caller's own copy is missing or has failed, and releases the promise if another copy is
   * current. The last current copy stays current.
   */
  | {
      readonly kind: "unusable";
      readonly basis: Generation;
      readonly cause: string;
      /** The caller's copy may work again, so it stays current until the other one has proved that it works. */
      readonly staysCurrent?: true;
    }
  /** Records the result of a comparison with the copy on `node`. */
  | {
      readonly kind: "verified";
      readonly basis: Generation;
      readonly node: NodeId;
      readonly round: number;
      readonly difference?: CopiesDifference;
      readonly error?: string;
    }
  /** For a slot without a record: releases the promise, and binds the slot to `node`, which has later data. */
  | { readonly kind: "redirect"; readonly node: NodeId }
  /** Deletes the record, because the caller's copy has a later generation. The voters have lost entries. */
  | { readonly kind: "stale"; readonly basis: Generation }
  /** Deletes the record, after the caller has durably turned its copy into plain volumes. */
  | { readonly kind: "exported"; readonly basis: Generation };

/** The committed state after a `CopiesRequest`, from a leader whose leadership a quorum has confirmed. */
export interface CopiesResponse {
  /** False if the promise no longer occupies its slot. */
  readonly isHolder: boolean;
  readonly copies?: SlotCopies;
  /** The size that the spec asks for. */
  readonly storageBytes: number;
  /** The spec's fields, if they are set. */
  readonly syncEveryMs?: number;
  readonly verifyEveryMs?: number;
}

/** A point in the history of one copy. The revision counts the writes of its metadata. */
export interface CopyVersion {
  readonly node: NodeId;
  readonly generation: Generation;
  readonly revision: number;
  readonly writtenMs: number;
}

export const unconfirmedStartsMax = 4;
export const ancestorsMax = 32;
export const branchHoldersMax = 4;
export const chosenOverMax = 8;

/** The writes from the moment that a copy continues alone until any copy does so again. */
export interface Branch {
  /** Random, because a restored log or disk issues the same generation numbers again. */
  readonly id: string;
  /** The nodes whose copies may still be on this branch. */
  readonly holders: readonly NodeId[];
}

/** The branches that have led to a copy's content, within its lineage. */
export interface Ancestry {
  /** The record is void unless this is the copy's generation. */
  readonly generation: Generation;
  /** The list says nothing about the generations up to this number. */
  readonly unknownUntil: number;
  readonly branch: Branch;
  /** Oldest first, each with the version that continued alone, and the number of its next generation. */
  readonly ancestors: readonly (Branch & { readonly last: CopyVersion; readonly next: number })[];
}

/** An image file that cannot be the one that the copy's metadata describes. */
export interface ImageFault {
  /**
   * - `unlinked`: the file was deleted or moved, but works until its mount or server ends.
   * - `lost`: the file is missing, truncated or overwritten.
   * - `replaced`: the file is an older or a foreign image.
   * - `metadata`: the metadata is missing or damaged.
   */
  readonly kind: "unlinked" | "lost" | "replaced" | "metadata";
  readonly detail: string;
}

/** The record that is stored beside each copy. */
export interface CopyMetadata {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly replica: number;
  /** The names of the volumes in the image. */
  readonly volumes: readonly string[];
  readonly generation: Generation;
  /**
   * - `inconsistent`: a resync has begun, so the image must not be mounted.
   * - `consistent`: the image can be mounted. Only the Raft log knows whether the copy is current.
   * - `closed`: the image equals the other copy, if that is closed in the same generation.
   */
  readonly state: "inconsistent" | "consistent" | "closed";
  /** The primary's latest checkpoint before which this copy has every write on disk. */
  readonly checkpoint?: string;
  /** The node of the other copy. */
  readonly peer?: NodeId;
  /** The node that replaces `peer`, while the primary is linked to both. */
  readonly nextPeer?: NodeId;
  /** A revision that the peer's copy is known to have reached in this generation. */
  readonly peerRevision?: number;
  /** The last `peerRevision` of an earlier generation, in which a pending copy of the peer still is. */
  readonly earlierPeerRevision?: Pick<CopyVersion, "generation" | "revision">;
  /** The latest starts in this lineage, on any node, for which the other current copy did not respond. */
  readonly unconfirmedStarts?: readonly CopyVersion[];
  readonly ancestry?: Ancestry;
  /** The lineages whose copies a user has rejected with `volume verify --keep`, in favor of this one. */
  readonly chosenOver?: readonly string[];
  /** While this is the copy's generation, the copy has writes that the replica lacks. */
  readonly divergedIn?: Generation;
  /** The errors that a check has found in the file system. A resync from or to this copy clears the field. */
  readonly damage?: string;
  /** The image's modification time changed while the copy was closed. Cleared like `damage`. */
  readonly isModified?: true;
  /** The log's `difference` in this lineage, which must outlast a deletion of the deployment. */
  readonly difference?: CopiesDifference;
  /**
   * The progress of a conversion from or to plain volumes. While `importing` or `exporting`, the image has the
   * data, and the plain volumes are leftovers or incomplete. Once `exported`, the plain volumes have the data.
   */
  readonly conversion?: "importing" | "exporting" | "exported";
  /** The copy was created without content. See `isUnused`. */
  readonly wasEmpty?: true;
  /** While `importing`: the volumes that came from the namespace's shared volumes. */
  readonly sharedSources?: readonly string[];
  /** Wall clock when the copy entered its generation. The lower bound for the time of its directory entry. */
  readonly generationMs?: number;
  /** Wall clock when this record was written. */
  readonly writtenMs: number;
}

/** Returns whether the copy has no data. A replica starts only after its copy has entered generation 1. */
export function isUnused({ wasEmpty, generation }: CopyMetadata): boolean {
  return wasEmpty === true && generation.number === 0;
}

export function isDiverged({ divergedIn, generation }: CopyMetadata): boolean {
  return isSameGeneration(divergedIn, generation);
}

/** One replica's copies, for clients. */
export interface CopiesView {
  readonly replica: number;
  readonly copies: readonly {
    readonly node: NodeId;
    readonly nodeName: string;
    readonly isPrimary: boolean;
    /** A `syncing` copy is on a live node that the leader has chosen as the secondary. */
    readonly state: OpenEnum<"current" | "syncing" | "outdated" | "unknown">;
    readonly isNodeUp: boolean;
    /** When the copy stopped being current. */
    readonly outdatedSinceMs?: number;
  }[];
  /** The names of the nodes whose loss alone would stop the replica, for lack of data or of a quorum. */
  readonly stopsWithout: readonly string[];
  /** The node that the replica is moving to. */
  readonly moveTo?: NodeId;
  /** The second copy needs a new node, and none fits. */
  readonly lacksNode?: true;
  /** The only current copy is missing or has failed. */
  readonly isUnusable?: true;
  /** No leader has confirmed this view. `current` is then only the last known state, and other copies are `unknown`. */
  readonly isStale?: true;
  readonly problem?: string;
  /** Why the file system is smaller than `storage`. `problem` starts with the same text. */
  readonly growthProblem?: string;
  /** The node whose copy replaces the second current copy once it is complete, and when it was chosen. */
  readonly replacement?: { readonly nodeName: string; readonly sinceMs: number };
  /** Only while the replica runs. */
  readonly warnings?: readonly VolumeWarning[];
  /** The size of the copies, if it has exceeded `storage`. See `copyBytesOf`. */
  readonly imageBytes?: number;
  readonly verification?: Omit<Verification, "round">;
  readonly difference?: DifferenceView;
}

/** The disk space that one copy needs on a node. */
export interface StorageNeed {
  readonly bytes: number;
  /** The replica whose existing copy counts toward `bytes`. If undefined, any replica's copy counts. */
  readonly replica?: number;
}

/** Returns the size of the largest copy. A deleted deployment can return with less `storage`, but no copy shrinks. */
export function copyBytesOf(
  { storageBytes = storageBytesDefault }: { readonly storageBytes?: number },
  slots: readonly Pick<SlotCopies, "imageBytes">[] = [],
): number {
  return Math.max(storageBytes, ...slots.map(({ imageBytes = 0 }) => imageBytes));
}

/** Returns a `storage` field to spread into a request for offers, or no field for a spec without copies. */
export function storageNeedOf(
  spec: { readonly template: { readonly copies?: number }; readonly storageBytes?: number },
  replica?: number,
  slot: Pick<SlotCopies, "imageBytes"> = {},
): { readonly storage?: StorageNeed } {
  if (spec.template.copies === undefined) return {};
  return { storage: { bytes: copyBytesOf(spec, [slot]), ...omitUndefined({ replica }) } };
}

/** Returns whether a deployment's volumes are replicated, or are being converted in either direction. */
export function usesCopies(view: {
  readonly spec: { readonly template: { readonly copies?: number } };
  readonly copies?: readonly CopiesView[];
}): boolean {
  return view.spec.template.copies !== undefined || view.copies !== undefined;
}
