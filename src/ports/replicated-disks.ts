/**
 * The port for disk images that are written to two nodes at once. One image holds the file system with all
 * volumes of one replica. The adapter carries the writes and decides nothing: while a link is silent or
 * broken, writes wait until the caller invokes `unlink` or `abort`.
 *
 * Mounts, links, servers and checkpoints outlive the agent, but not a power cut. An agent may die in any
 * method, and the next agent can repeat the call or undo it. Methods reject with VolumeError.
 */
import type { CopyMetadata } from "../model/storage/replication.ts";

/** A file name that identifies one replica's copy on this node. */
export type CopyId = string;

export interface StoredCopy {
  readonly id: CopyId;
  readonly metadata: CopyMetadata;
  readonly sizeBytes: number;
  /** When `setAside` turned the copy into an old copy. */
  readonly setAsideMs?: number;
}

/** A secondary's server. The key is 64 hexadecimal digits, and is used for one link only. */
export interface LinkTarget {
  readonly address: string;
  readonly port: number;
  readonly key: string;
}

export interface MountStatus {
  /** The root of the file system. */
  readonly path: string;
  /** A `broken` link never connects again. The value has no meaning while a call of `link` is in flight. */
  readonly link: "none" | "connected" | "broken";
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

export interface CopyFiles {
  /** Returns the space for new copies, or what this machine lacks to keep any. */
  capacity(): Promise<{ readonly freeBytes: number } | { readonly missing: string }>;
  /** With `prefix`, reads only the copies whose IDs start with it, so that a damaged copy affects no other. */
  list(prefix?: string): Promise<readonly StoredCopy[]>;
  /**
   * Creates a copy atomically and reserves its space. With `content`, the image gets a file system with the
   * files of those directories. Otherwise the image is all zeros.
   */
  create(id: CopyId, metadata: CopyMetadata, sizeBytes: number, content?: VolumeDirectories): Promise<void>;
  /** Syncs the image file, and then replaces the metadata atomically and durably. */
  writeMetadata(id: CopyId, metadata: CopyMetadata): Promise<void>;
  /** Reserves more space. Never shrinks a copy. */
  reserve(id: CopyId, sizeBytes: number): Promise<void>;
  /** Durably replaces the directories' content with the volumes of a copy that is not in use. */
  extract(id: CopyId, into: VolumeDirectories): Promise<void>;
  /** Keeps a copy that is not in use under a new ID. */
  setAside(id: CopyId, atMs: number): Promise<void>;
  remove(id: CopyId): Promise<void>;
}

export interface PrimaryDisks {
  /**
   * Mounts the copy without a link. `checkpoint` starts before the first write to the image. A half-done mount
   * has a `failure`, and needs `unmount` and then a new checkpoint.
   */
  mount(id: CopyId, checkpoint: string): Promise<void>;
  /** Returns the directory of a volume in the mounted image, which is created on first use. */
  directory(id: CopyId, volume: string): Promise<string>;
  /** Returns undefined if nothing of a mount exists. Cheap, and responds while writes wait. */
  status(id: CopyId): Promise<MountStatus | undefined>;
  /** Returns the size of the mounted file system and its used part, or undefined if that takes too long. */
  usage(id: CopyId): Promise<{ readonly sizeBytes: number; readonly usedBytes: number } | undefined>;
  /** Syncs the file system if it has changed, and waits as a write does. An idle volume gets no I/O. */
  syncFileSystem(id: CopyId): Promise<void>;
  /** Grows the file system to the reserved size. Returns false if only the next `mount` can do that. */
  grow(id: CopyId): Promise<boolean>;
  /** Starts to record which blocks are written. Names are never reused. */
  addCheckpoint(id: CopyId, checkpoint: string): Promise<void>;
  dropCheckpointsBefore(id: CopyId, checkpoint: string): Promise<void>;
  /** Yields patches for the blocks that differ from the secondary's `digests`. */
  differences(id: CopyId, digests: Uint8Array): AsyncIterable<Uint8Array>;
  /** Connects once. From then on, a write or flush completes only when both nodes have completed it. */
  link(id: CopyId, target: LinkTarget): Promise<void>;
  /**
   * Sends the blocks that were written since `checkpoint`, and returns their size in bytes. Rejects if
   * `unlink` or `abort` is called meanwhile.
   */
  resync(id: CopyId, checkpoint: string): Promise<number>;
  /** Ends the link, if any. Waiting writes then complete on this node alone. Interrupts other calls. */
  unlink(id: CopyId): Promise<void>;
  /** Fails all waiting and later writes, so that their processes can exit. Interrupts other calls. */
  abort(id: CopyId): Promise<void>;
  /**
   * Unmounts, which waits as a write does, and ends the link. Returns true only if the file system was
   * unmounted cleanly and the link carried every write.
   */
  unmount(id: CopyId): Promise<boolean>;
}

export interface SecondaryDisks {
  /** Returns the digests of the blocks from `offset` on, and the next offset unless the image ends. */
  digests(id: CopyId, offset: number): Promise<{ readonly digests: Uint8Array; readonly next?: number }>;
  patch(id: CopyId, patch: Uint8Array): Promise<void>;
  /** Starts a new server for one link, after `stopServing`. */
  serve(id: CopyId, listener: Omit<LinkTarget, "port">): Promise<LinkTarget>;
  isServing(id: CopyId): Promise<boolean>;
  /** Resolves once the server, if any, has ended and can write nothing more. */
  stopServing(id: CopyId): Promise<void>;
}

export interface ReplicatedDisks extends CopyFiles, PrimaryDisks, SecondaryDisks {
  /** Closes this agent's connections. Mounts, links and servers stay. */
  close(): Promise<void>;
}
