/**
 * The port for the snapshots on this node. A snapshot is a directory with one subdirectory for each volume, on the
 * file system of the plain volumes. It is a *draft* until `finish`, and never changes afterwards.
 *
 * Methods reject with VolumeError. After an abort, a method rejects once its processes have ended.
 */
import type { Snapshot, SnapshotRecord } from "../model/storage/snapshot.ts";
import type { Duplex } from "./transport.ts";
import type { OwnedVolume } from "./volume-copier.ts";

export interface CopyControl {
  readonly signal: AbortSignal;
  /** Receives the bytes that have been copied so far. */
  readonly progress: (bytes: number) => void;
}

/** A copy of volumes that containers write to. */
export interface LiveCopy {
  /** Copies the changes since the previous pass. If a sync follows the reading of a volume, calls `onRead` first. */
  pass(onRead?: () => void): Promise<void>;
  /** Nothing may write meanwhile. Resolves as soon as the volumes have been read. */
  lastPass(): Promise<void>;
  /** Resolves when the draft has everything that `lastPass` has read. */
  complete(): Promise<void>;
  /** Ends the copy's processes. Never rejects. */
  close(): Promise<void>;
}

/** Maps each directory of a draft to the directory of the snapshot from which it gets its files. */
export type VolumeMapping = ReadonlyMap<string, string>;

export interface SnapshotStore {
  /** Fast regardless of the snapshots' size. A damaged record affects no other snapshot. */
  list(): Promise<readonly Snapshot[]>;
  /** Returns the free space beyond the reserve for live volumes, which is negative if the reserve is in use. */
  room(): Promise<number>;
  /** Returns the absolute path of a snapshot or a draft, or undefined if there is none. */
  directory(id: string): Promise<string | undefined>;
  /** Returns whether a copy of a large file shares its blocks. Never rejects. */
  hasReflinks(): Promise<boolean>;

  /** Returns the directory of a plain volume, or undefined if it does not exist. A discarded volume has no files. */
  findVolume(
    volume: OwnedVolume,
  ): Promise<{ readonly path: string; readonly isDiscarded: boolean } | undefined>;
  /** Returns the disk usage of plain volumes, which can take minutes. */
  measureVolumes(volumes: readonly OwnedVolume[]): Promise<number>;
  /**
   * Durably deletes the files of a plain volume that no container uses. The volume then cannot be mounted or copied,
   * until a swap replaces it or it is removed. Does nothing if the volume does not exist.
   */
  discardVolume(draft: string, volume: OwnedVolume): Promise<void>;

  /** Creates an empty draft. `scratch` is a directory for temporary files, which ends with the draft. */
  createDraft(id: string): Promise<{ readonly directory: string; readonly scratch: string }>;
  /** Adds an empty volume with mode 0777 to a draft. */
  addEmpty(draft: string, volume: string): Promise<void>;
  /** Starts to copy plain volumes into a draft, each under its key. */
  copyVolumes(
    draft: string,
    volumes: ReadonlyMap<string, OwnedVolume>,
    control: CopyControl,
  ): Promise<LiveCopy>;
  copySnapshot(draft: string, from: string, mapping: VolumeMapping, control: CopyControl): Promise<void>;
  /** Like `copySnapshot`, but needs no space, and removes the snapshot. */
  moveSnapshot(draft: string, from: string, mapping: VolumeMapping): Promise<void>;
  /** Sends one volume of a snapshot to `receive` on another node. */
  send(id: string, volume: string, stream: Duplex): Promise<void>;
  receive(draft: string, volume: string, stream: Duplex, control: CopyControl): Promise<void>;
  /**
   * Adds a volume with the content of a tar archive to a draft, and returns notes for the user. Writes nothing outside
   * that volume. Rejects with `bad-archive` if the archive is invalid, empty, or lacks its end marker.
   */
  unpack(
    draft: string,
    volume: string,
    archive: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): Promise<readonly string[]>;
  /** Yields one volume of a snapshot as a tar archive, whose first entry is `./`. */
  pack(id: string, volume: string, signal: AbortSignal): AsyncIterable<Uint8Array>;

  /** Syncs a draft, and then makes it a snapshot atomically (B3). Rejects unless each volume is a real directory. */
  finish(record: SnapshotRecord): Promise<Snapshot>;
  /**
   * Removes a snapshot or a draft, also on a full disk. Keeps a draft that a committed restore needs. No copy may
   * be reading the snapshot. The space of a large snapshot may become free only later.
   */
  remove(id: string): Promise<void>;
  /** Removes the drafts of earlier agents, with the same exception, and completes interrupted removals. */
  removeLeftovers(): Promise<void>;
}
