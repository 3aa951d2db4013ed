/** The interface between an operation on snapshots and its steps, which differ for each kind of volume. */
import type { NodeId } from "../../model/ids.ts";
import type {
  DataRef,
  SnapshotOperation,
  SnapshotStage,
  SnapshotRecord,
} from "../../model/storage/snapshot.ts";
import type { CopyControl } from "../../ports/snapshot-store.ts";
import type { VolumePlace } from "../promises/spec/volume-locations.ts";
import type { Slot } from "../replication/local-copies.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { SnapshotRequester } from "../../api/snapshots.ts";
import type { DataIdentity } from "../../model/storage/data-identity.ts";

/** The source of one restored volume. */
export interface Origin {
  readonly identity?: DataIdentity;
  /** The snapshot is of the volume that it replaces, by name. */
  readonly isSameName: boolean;
}

/** The volumes that a request names. */
export interface Data {
  /** For a restore: see `RestoreRequest`. */
  readonly newInstance?: boolean;
  /** For a restore: the source of each volume. */
  readonly origins?: ReadonlyMap<string, Origin>;
  readonly ref: DataRef;
  /** By the name in the snapshot. For replicated volumes, the plain volumes that a first start would import. */
  readonly volumes: ReadonlyMap<string, VolumePlace>;
  /** Set if the volumes are in the image of this replica, under the names in `VolumePlace.volume`. */
  readonly slot?: Slot;
  /** The deployments that own, hold or mount one of the volumes. */
  readonly users: readonly DeploymentView[];
  /** The live node that has the data. */
  readonly node?: NodeId;
  /** Without `node`: the nodes for which the users wait, because they are down or their copy is unusable. */
  readonly lost: readonly NodeId[];
  /** If only some volumes are lost: the others, which a restore leaves alone, and their node. */
  readonly intact?: { readonly node: NodeId; readonly volumes: readonly string[] };
}

/** A running operation. Its draft exists, and is removed if a step rejects. `signal` also aborts on a full disk. */
export interface Work extends CopyControl {
  /** The ID of the operation and of its draft. */
  readonly id: string;
  readonly directory: string;
  readonly scratch: string;
  /** Starts a stage, whose progress begins at 0. */
  readonly enter: (stage: SnapshotStage) => void;
  readonly paused: (durationMs: number) => void;
  readonly describe: (content: Pick<SnapshotOperation, "bytes" | "volumes" | "identities">) => void;
  /** Lets other operations use the volumes, although this one continues. */
  readonly releaseVolumes: () => void;
  readonly note: (text: string) => void;
}

/** The methods throw or reject with ProblemError. */
export interface Steps {
  /** Returns the data's size, if measuring is quick, and the disk space that `copy` needs at its peak. */
  measure(
    data: Data,
  ): Promise<
    { readonly bytes: number | undefined; readonly neededBytes: number } & Pick<SnapshotOperation, "method">
  >;
  /** Returns the part of the data that exists. */
  checkCopy(data: Data): Promise<Data>;
  /** Fills the draft, and returns the wall-clock time of its content. */
  copy(data: Data, work: Work, withinMs: number): Promise<number>;
  /** Returns the disk space that `replace` needs besides the draft. */
  checkReplace(data: Data, bytes: number): Promise<number>;
  /** Makes the draft the data, and the former data the snapshot `replaced`. */
  replace(data: Data, replaced: SnapshotRecord, work: Work): Promise<void>;
  /** Stops the users of plain volumes, and deletes the files. */
  discard(data: Data, work: Work): Promise<void>;
  /** Makes the draft the data of a target that has none on a live node. */
  install(data: Data, work: Work, requester: SnapshotRequester): Promise<void>;
}
