/**
 * The port for live migration of volumes. A volume is copied to another node while containers still write to
 * it, and then the copy replaces the original.
 *
 * The source's `send` and the target's `receive` get the two ends of one stream. The copy is made in passes,
 * like repeated runs of rsync, into a directory that no container mounts. After the last pass, the copy is
 * synced, verified and recorded on disk as complete (`isWhole`). To commit, the target calls `takeIntoUse`
 * and the source calls `setAside`. To abort, the target calls `drop`, and the source's volume stays as it
 * was.
 *
 * A transfer cannot be resumed: after any failure, the next `send` starts from scratch. All steps from
 * `takeIntoUse` on are durable when they resolve, and can be repeated after a power loss at any point.
 *
 * The volumes belong to the node's VolumeStore. All methods reject with VolumeError.
 */
import type { DeploymentId } from "../model/ids.ts";
import type { Duplex } from "./transport.ts";
import type { VolumeOwner, VolumeUser } from "./volume-store.ts";

export interface OwnedVolume {
  readonly owner: VolumeOwner;
  readonly volume: string;
}

export interface MovingVolume extends OwnedVolume {
  /**
   * The unique ID of the move, shared by all of its volumes. At most 96 letters, digits and symbols such as
   * `/.-`.
   */
  readonly move: string;
}

export interface PassCounts {
  /** Bytes read from files that may have changed. */
  readonly readBytes: number;
  readonly sentBytes: number;
  /** The number of entries in the volume, of any file type. */
  readonly files: number;
  /** The total size of the volume's regular files. */
  readonly bytes: number;
}

export interface VolumeSender {
  /**
   * Runs one copy pass, and resolves once the target has everything that the volume held when the pass began.
   * Do not start a pass while another is running, or after one has failed. Nothing may write to the volume
   * during the last pass, which resolves when the copy is complete.
   */
  pass(options: { readonly isLast: boolean }): Promise<PassCounts>;
  /** Bytes sent by all passes so far, including the running one. */
  readonly sentBytes: number;
  /** Aborts the stream, which rejects a running pass. Idempotent. */
  close(): void;
}

export interface IncomingCopy extends MovingVolume {
  readonly isWhole: boolean;
}

export interface OldCopy extends MovingVolume {
  /**
   * The name of the node that the volume moved to. Absent if the volume was instead replaced by an incoming
   * volume with the same name.
   */
  readonly movedTo?: string;
  /** The time at which the volume became an old copy, in milliseconds since the Unix epoch. */
  readonly atMs: number;
}

export interface VolumeCopier {
  /** Returns the volume's disk usage in bytes, or undefined if measuring takes too long. */
  sizeOf(volume: OwnedVolume): Promise<number | undefined>;
  /** Returns the free disk space for volumes, in bytes. */
  freeBytes(): Promise<number>;

  /** Creates a sender for a volume. The first pass rejects if the volume does not exist. */
  send(volume: OwnedVolume, stream: Duplex): VolumeSender;
  /**
   * Receives a copy, and resolves when it is complete. On failure, sends the reason to the sender and removes
   * the partial copy.
   */
  receive(copy: MovingVolume, stream: Duplex): Promise<void>;
  /**
   * Takes directories out of a draft of the SnapshotStore, and makes them complete and durable incoming copies.
   * The keys of `volumes` are the directories' names. After a failure, call `drop`.
   */
  receiveDraft(move: string, draft: string, volumes: ReadonlyMap<string, OwnedVolume>): Promise<void>;
  /**
   * Returns the incoming copies that have been neither installed nor dropped, including those of earlier
   * agent runs.
   */
  incoming(): Promise<readonly IncomingCopy[]>;

  /**
   * Installs the move's incoming copies as this node's volumes. Does nothing if there are none. If any copy
   * is incomplete, rejects and installs none. An existing volume with the same name is kept as an old copy
   * (see `setAside`). For volumes that belong to one deployment, `users` are recorded as the replicas that
   * use them.
   */
  takeIntoUse(move: string, users: readonly VolumeUser[], atMs: number): Promise<void>;
  /**
   * Moves a host directory into the VolumeStore as this volume, also from another file system. Does nothing if the
   * directory does not exist. An existing volume with the same name is kept as an old copy. Nothing may write to
   * the directory.
   */
  adopt(volume: MovingVolume, directory: string, user: VolumeUser): Promise<void>;
  /** Aborts and removes the move's incoming copies, complete or not. */
  drop(move: string): Promise<void>;

  /**
   * Removes a volume from the VolumeStore and keeps its data on disk as an "old copy", which no container
   * mounts. Takes effect once per move. No container may be using the volume.
   */
  setAside(old: OldCopy): Promise<void>;
  oldCopies(): Promise<readonly OldCopy[]>;
  /** Like `sizeOf`, for an old copy. */
  sizeOfOld(old: MovingVolume): Promise<number | undefined>;
  /** Removes all old copies of a volume, or only the one from `move`. Returns false if there is none. */
  removeOld(deployment: DeploymentId, volume: string, move?: string): Promise<boolean>;
  /** Completes removals that a power loss interrupted, and forgets the owners that have no data left. */
  removeLeftovers(): Promise<void>;
}
