/**
 * The port that replaces the directories of several volumes as one transaction (B4).
 *
 * The new data is first *staged* on the volumes' file system. A durable *marker* commits the restore, and each volume
 * is then exchanged with its staged directory. The marker stays until the caller has saved the replaced data.
 * An agent may die in any method. Methods reject with VolumeError.
 */
import type { SnapshotRecord } from "../model/storage/snapshot.ts";

export interface SwapSite {
  /** The root of a mounted image. Without it, the volumes are plain, and the staged data is the draft itself. */
  readonly image?: string;
  /** Ends the call's processes. */
  readonly signal: AbortSignal;
}

export interface StagedRestore {
  readonly id: string;
  /** Set if the restore is committed. The staged directories then have the replaced data. */
  readonly replaced?: SnapshotRecord;
}

export interface VolumeSwaps {
  /** Returns the size of the staged directories. */
  measure(site: SwapSite, id: string): Promise<{ readonly bytes: number; readonly files: number }>;
  /** Stages a draft of the SnapshotStore durably. */
  stage(site: SwapSite, id: string): Promise<void>;
  /**
   * Commits the restore with the ID of `replaced`, and swaps durably. `targets` maps each staged volume to an
   * existing directory. After a rejection, no container may use the volumes until `recover` has resolved.
   */
  swap(site: SwapSite, replaced: SnapshotRecord, targets: ReadonlyMap<string, string>): Promise<void>;
  /**
   * Completes all committed restores durably, and undoes one whose swap the file system refuses. Never repeats a
   * swap, so containers may be running. In an image, the result also has the restores that are only staged.
   */
  recover(site: SwapSite): Promise<readonly StagedRestore[]>;
  /** Copies the replaced data from an image into an empty draft. */
  copyOut(site: SwapSite, id: string, draft: string): Promise<void>;
  /** Removes the marker and, in an image, the staged directories. */
  clear(site: SwapSite, id: string): Promise<void>;
}
