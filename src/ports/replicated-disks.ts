/**
 * The port for disk images that are written to two nodes at once. One image holds the file system with all
 * volumes of one replica. The adapter carries the writes and decides nothing: while a link is silent or
 * broken, writes wait until the caller invokes `unlink` or `abort`.
 *
 * Mounts, links, servers and checkpoints outlive the agent, but not a power cut. An agent may die in any
 * method, and the next agent can repeat the call or undo it. Methods reject with VolumeError.
 */
import type { CopyMetadata, ImageFault } from "../model/storage/replication.ts";
import type { CopyControl } from "./snapshot-store.ts";
import { VolumeError } from "./volume-store.ts";

/** A file name that identifies one replica's copy on this node. */
export type CopyId = string;

export interface StoredCopy {
  readonly id: CopyId;
  readonly metadata: CopyMetadata;
  readonly sizeBytes: number;
  /** Rises with each write of the metadata, and is also stored in the image. An old copy record can lack it. */
  readonly revision?: number;
  /** The metadata that `undoResync` restores. */
  readonly beforeResync?: CopyMetadata;
  /** When `setAside` turned the copy into an old copy. */
  readonly setAsideMs?: number;
  /** As given to `setAside`. */
  readonly expires?: true;
}

/** The earlier content of the blocks that the patches of one finished resync have overwritten. */
export interface OverwrittenBlocks {
  readonly copy: CopyId;
  /** The end of the resync. Rises with each resync of the copy. */
  readonly atMs: number;
  readonly bytes: number;
}

/** The check before a mount has found errors in the image's file system. */
export class DamagedFileSystemError extends VolumeError {}

/** A snapshot has ended because its copy was mounted, unmounted or changed. */
export class SnapshotInterruptedError extends VolumeError {}

export interface SnapshotControl extends CopyControl {
  /** A directory for the blocks that are overwritten during the snapshot. The caller removes it. */
  readonly scratch: string;
  /** Called as soon as later writes no longer change the snapshot. */
  readonly captured: () => void;
}

/** `extract` or `snapshot` has found the marker of a restore, so the volumes may be half swapped. */
export class UnfinishedRestoreError extends VolumeError {
  constructor() {
    const detail = "the image has an unfinished restore";
    super(detail, { code: "failed", volume: "", detail });
  }
}

export interface VolumeUsage {
  readonly sizeBytes: number;
  readonly usedBytes: number;
  readonly freeInodes: number;
}

/** A secondary's server. The key is 64 hexadecimal digits, and is used for one link only. */
export interface LinkTarget {
  readonly address: string;
  readonly port: number;
  readonly key: string;
  /** The server completes a write only when it is durable. */
  readonly writeThrough?: true;
}

export interface MountMode {
  readonly repairs?: boolean;
  /** Asks for `MountStatus.isWriteThrough`. A machine that cannot provide it mounts as usual. */
  readonly writeThrough?: boolean;
}

export interface MountStatus {
  /** The root of the file system. */
  readonly path: string;
  /** A `broken` link never connects again. The value has no meaning while a call of `link` is in flight. */
  readonly link: "none" | "connected" | "broken";
  /** The newer of two links. */
  readonly nextLink?: "connected" | "broken";
  /** `directory` has not been called, so no replica has written to this mount. */
  readonly isUnused?: true;
  /** Each completed write is durable on all linked nodes, and the file system sends no flushes. */
  readonly isWriteThrough?: true;
  /** Requests that wait in the block device, and a counter of those that have completed. */
  readonly inFlight: number;
  readonly completed: number;
  /** Oldest first. */
  readonly checkpoints: readonly string[];
  /** Set once the mount is unusable. `disk` means that this node's own disk has failed. */
  readonly failure?: { readonly source: "disk" | "other"; readonly detail: string };
}

/** Maps each volume's name to a directory on the host. */
export type VolumeDirectories = ReadonlyMap<string, string>;

/** The maximum size of the digests or the patch that one call returns. */
export const comparisonBytesMax = 512 * 1024;

/** The unit in which images are resynced. */
export const blockBytes = 65_536;
/** The unit of every write, in which linked copies are compared. A write thus hides no damage next to it. */
export const pageBytes = 4_096;

export interface CopyFiles {
  /**
   * Returns the space for new copies, or what this machine lacks to keep any. `unusable` names programs that are
   * too old or broken. The machine then accepts no new copy, but still tries to mount those that it has.
   * The space of `OverwrittenBlocks` counts as free, because a copy or a resync that needs it removes them.
   */
  capacity(): Promise<
    { readonly freeBytes: number; readonly unusable?: string } | { readonly missing: string }
  >;
  /** With `prefix`, reads only the copies whose IDs start with it, so that a damaged copy affects no other. */
  list(prefix?: string): Promise<readonly StoredCopy[]>;
  /**
   * Reads the image's identity from the disk. A copy that does not exist has no fault. A served copy that has lost
   * its superblock is `lost`. For a mounted one, which may still work, the call rejects. Both last until that use ends.
   */
  check(id: CopyId): Promise<ImageFault | undefined>;
  /** Resolves once the disk has completed a write and the mount, if any, responds. Never waits for a link. */
  probe(id: CopyId): Promise<void>;
  /** Makes the present image file the copy's image, even if it was replaced or truncated. */
  acceptImage(id: CopyId): Promise<void>;
  /**
   * Creates a copy atomically and reserves its space. With `content`, the image gets a file system with the
   * files of those directories. Otherwise the image is all zeros. An image without metadata becomes an old copy.
   */
  create(id: CopyId, metadata: CopyMetadata, sizeBytes: number, content?: VolumeDirectories): Promise<void>;
  /**
   * Syncs the image file, and then replaces the metadata atomically and durably. Needs no free space, and rejects
   * if the image is lost or replaced. From a change to `inconsistent` until the change back, each block is saved
   * before a patch or a link overwrites it. A write whose block cannot be saved fails. After the change back, the
   * blocks that patches have overwritten stay with the copy.
   */
  writeMetadata(id: CopyId, metadata: CopyMetadata): Promise<void>;
  /** Returns a copy that is not in use to its state before an unfinished resync, if it had one. */
  undoResync(id: CopyId): Promise<void>;
  /** Reserves more space. Never shrinks a copy. */
  reserve(id: CopyId, sizeBytes: number): Promise<void>;
  /** Durably replaces the directories' content with the volumes of a copy that is not in use. */
  extract(id: CopyId, into: VolumeDirectories): Promise<void>;
  /** Estimates the size of the files in a copy. If the copy was not unmounted cleanly, the result may be stale. */
  dataBytes(id: CopyId): Promise<number>;
  /**
   * Creates the directories, with the volumes of a mounted or idle copy as they were at one moment of the call.
   * Does not sync them. Never changes an idle copy, fails a write, or makes another method wait for the directories.
   * A copy has one snapshot at a time. After a killed agent, `list` starts to remove what the snapshot has left.
   */
  snapshot(id: CopyId, into: VolumeDirectories, control: SnapshotControl): Promise<void>;
  /** Keeps a copy that is not in use under a new ID. A copy whose image is missing or empty is removed. */
  setAside(id: CopyId, atMs: number, options?: { readonly expires: boolean }): Promise<void>;
  remove(id: CopyId): Promise<void>;
  /**
   * Makes the overwritten blocks of all copies readable for a user, and lists them, oldest first. If that fails for
   * one resync, removes its blocks and rejects. Delays no other method, and must not be called concurrently.
   */
  listOverwritten(): Promise<readonly OverwrittenBlocks[]>;
  removeOverwritten(blocks: OverwrittenBlocks): Promise<void>;
}

export interface PrimaryDisks {
  /**
   * Mounts the copy without a link. `checkpoint` starts before the first write to the image. A half-done mount
   * has a `failure`, and needs `unmount` and then a new checkpoint. Rejects with DamagedFileSystemError if the file
   * system has errors, unless `repairs` is set and their repair is safe.
   */
  mount(id: CopyId, checkpoint: string, mode?: MountMode): Promise<void>;
  /** Returns the directory of a volume in the mounted image, which is created on first use. */
  directory(id: CopyId, volume: string): Promise<string>;
  /** Returns undefined if nothing of a mount exists. Cheap, and responds while writes wait. */
  status(id: CopyId): Promise<MountStatus | undefined>;
  /** Returns the size of the mounted file system and its used part, or undefined if that takes too long. */
  usage(id: CopyId): Promise<VolumeUsage | undefined>;
  /** Syncs the file system if it has changed, and waits as a write does. An idle volume gets no I/O. */
  syncFileSystem(id: CopyId): Promise<void>;
  /** Grows the file system to the reserved size. Returns false if only the next `mount` can do that. */
  grow(id: CopyId): Promise<boolean>;
  /** Starts to record which blocks are written. Names are never reused. */
  addCheckpoint(id: CopyId, checkpoint: string): Promise<void>;
  dropCheckpointsBefore(id: CopyId, checkpoint: string): Promise<void>;
  /** Yields patches for the blocks that differ from the secondary's `digests`. */
  differences(id: CopyId, digests: Uint8Array): AsyncIterable<Uint8Array>;
  /** Maps the offset of each page that differs from the `digests` of pages to a text that identifies both contents. */
  mismatches(id: CopyId, digests: Uint8Array): Promise<ReadonlyMap<number, string>>;
  /** Returns the paths of some files that have data in these pages. */
  filesAt(id: CopyId, offsets: readonly number[]): Promise<readonly string[]>;
  /** Waits until the requests in flight have completed on all linked nodes. */
  drain(id: CopyId): Promise<void>;
  /**
   * Connects once. From then on, a write or flush completes only when both nodes have completed it. A mount has
   * at most two links. An I/O error on the secondary ends its server, and so breaks the link.
   * Before a link to a target without `writeThrough`, the mount stops being write-through (W1).
   */
  link(id: CopyId, target: LinkTarget): Promise<void>;
  /**
   * Sends the blocks that were written since `checkpoint` over the newest link, and returns their size in bytes.
   * Rejects if `unlink` or `abort` is called meanwhile.
   */
  resync(id: CopyId, checkpoint: string): Promise<number>;
  /**
   * Ends all links, so that waiting writes complete on this node alone. With `only`, ends one of two links, and
   * leaves a single link as it is. Interrupts other calls.
   */
  unlink(id: CopyId, only?: "older" | "newer"): Promise<void>;
  /** Fails all waiting and later writes, so that their processes can exit. Interrupts other calls. */
  abort(id: CopyId): Promise<void>;
  /**
   * Unmounts, which waits as a write does, and ends the link. Returns true only if the file system was
   * unmounted cleanly and the link carried every write.
   */
  unmount(id: CopyId): Promise<boolean>;
}

export interface SecondaryDisks {
  /** Returns the digests of the blocks or pages from `offset` on, and the next offset unless the image ends. */
  digests(
    id: CopyId,
    offset: number,
    unitBytes?: typeof blockBytes | typeof pageBytes,
  ): Promise<{ readonly digests: Uint8Array; readonly next?: number }>;
  patch(id: CopyId, patch: Uint8Array): Promise<void>;
  /** Starts a new server for one link, after `stopServing`. The result keeps `writeThrough` only if it holds. */
  serve(id: CopyId, listener: Omit<LinkTarget, "port">): Promise<LinkTarget>;
  isServing(id: CopyId): Promise<boolean>;
  /** Resolves once the server, if any, has ended and can write nothing more. */
  stopServing(id: CopyId): Promise<void>;
}

export interface ReplicatedDisks extends CopyFiles, PrimaryDisks, SecondaryDisks {
  /** Closes this agent's connections. Mounts, links and servers stay. */
  close(): Promise<void>;
}
