/** The API for snapshots of volumes. */
import type { NodeId } from "../model/ids.ts";
import type { Confinement } from "../model/permissions/confinement.ts";
import type {
  ImportRequest,
  RestoreRequest,
  SnapshotKey,
  SnapshotOperation,
  SnapshotRequest,
  SnapshotsView,
} from "../model/storage/snapshot.ts";
import type { WaitingClient } from "./writes.ts";

export interface SnapshotRequester extends Confinement, WaitingClient {
  readonly by?: string;
}

export interface SnapshotSelection {
  readonly namespace?: string;
  readonly node?: NodeId;
}

/** Identifies one volume of a snapshot. */
export interface ArchiveKey extends SnapshotKey {
  readonly volume: string;
}

/**
 * All methods reject with ProblemError. An operation runs in the background, and the caller polls `operation`.
 * A key finds nothing outside its namespace.
 */
export interface SnapshotsApi {
  list(selection: SnapshotSelection): Promise<SnapshotsView>;
  take(request: SnapshotRequest, requester: SnapshotRequester): Promise<SnapshotOperation>;
  restore(request: RestoreRequest, requester: SnapshotRequester): Promise<SnapshotOperation>;
  /** Chooses a node. A job on that node can then write to the snapshot with the operation's ID. */
  beginImport(request: ImportRequest, requester: SnapshotRequester): Promise<SnapshotOperation>;
  finishImport(key: SnapshotKey): Promise<SnapshotOperation>;
  /** Unpacks the archive of an import that began with `archive`. The operation then syncs the files. */
  writeArchive(
    key: SnapshotKey,
    archive: AsyncIterable<Uint8Array>,
    requester: SnapshotRequester,
  ): Promise<void>;
  /** Returns a tar archive, which throws instead of ending early. */
  readArchive(key: ArchiveKey, requester: SnapshotRequester): Promise<AsyncIterable<Uint8Array>>;
  operation(key: SnapshotKey): Promise<SnapshotOperation>;
  /** Asks an operation to fail. A restore that has begun to swap still succeeds. */
  cancel(key: SnapshotKey, requester: SnapshotRequester): Promise<SnapshotOperation>;
  /** Fails with `conflict` while a job or a restore reads the snapshot. */
  remove(key: SnapshotKey, requester: SnapshotRequester): Promise<void>;
}
