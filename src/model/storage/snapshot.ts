/** Types for snapshots of volumes (docs/internals/protocols/snapshots.md). */
import type { NodeId } from "../ids.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { Problem } from "../problems/problem.ts";
import type { DataIdentities } from "./data-identity.ts";

/** Names data: with `name`, all volumes of one replica, and with `volume`, one shared volume. */
export interface DataRef {
  readonly namespace: string;
  readonly name?: string;
  /** A request needs this only if the deployment's replicas have different data. */
  readonly replica?: number;
  readonly volume?: string;
}

export const snapshotIdPattern = /^[0-9a-f]{16}$/;
export const snapshotNamePattern = /^[a-z0-9][a-z0-9._-]{0,62}$/;
/** The maximum number of snapshots that one namespace has on one node. */
export const snapshotsMax = 1_000;
export const defaultPauseLimitMs = 5_000;
export const pauseLimitMaxMs = 300_000;

/** The description that is stored with a snapshot's files. */
export interface SnapshotRecord {
  readonly id: string;
  readonly of: DataRef;
  readonly name: string;
  /** The wall-clock time at which the volumes had this content. */
  readonly atMs: number;
  /** The names in the mounts, without a replica's suffix. Each is one directory of the snapshot. */
  readonly volumes: readonly string[];
  readonly identities?: DataIdentities;
  /** The volumes that had `perReplica`. */
  readonly perReplica?: readonly string[];
  /** In a snapshot of a replica: the volumes that had `shared`. */
  readonly shared?: readonly string[];
  /** The data comes from a deployment that only operators may change. */
  readonly isOperatorOnly?: true;
  /** The node removes the snapshot after an export, or a minute after the last poll of its operation. */
  readonly isTemporary?: true;
  /** The caller's name. */
  readonly by?: string;
}

export interface Snapshot extends SnapshotRecord {
  /** Disk usage, in which extents that are shared with a volume count in full. */
  readonly bytes: number;
  /** The volumes that have nothing but directories. */
  readonly emptyVolumes?: readonly string[];
}

export interface SnapshotView extends Snapshot {
  readonly node: NodeId;
  readonly nodeName: string;
}

/** Identifies a snapshot or an operation. */
export interface SnapshotKey {
  readonly namespace: string;
  readonly node: NodeId;
  readonly id: string;
}

export interface SnapshotRequest {
  readonly of: DataRef;
  /** Defaults to the time in UTC. */
  readonly name?: string;
  /** The snapshot fails rather than freeze the containers for longer. */
  readonly withinMs?: number;
  /** For operators: passes a full storage quota, as the temporary snapshot of a backup must. */
  readonly ignoreQuota?: boolean;
  /** Copies nothing, and gives the snapshot these empty volumes. Restoring it resets them. */
  readonly empty?: readonly string[];
  /**
   * For operators: copies nothing, and begins an `upload`. Until the caller finishes it like an import, a job can mount
   * the operation's ID to read a plain volume's live files. The last part of the mount's target names the volume.
   */
  readonly live?: boolean;
  /** For an export or a clone: see `isTemporary`. An operator's temporary snapshot passes a full storage quota. */
  readonly temporary?: boolean;
}

/** Asks for an empty directory that a job fills, for example from a backup. */
export interface ImportRequest extends Pick<
  SnapshotRecord,
  "of" | "name" | "atMs" | "volumes" | "identities" | "perReplica"
> {
  /** The operator knows that the data is not from an operator-only deployment. */
  readonly forEditors?: boolean;
  /** The expected size. */
  readonly bytes: number;
  /**
   * `discard` first stops the users of the plain volumes, and deletes the present data. The users then wait for a
   * restore. `check` makes the same checks, but deletes nothing and reserves no space.
   */
  readonly inPlace?: "check" | "discard";
  /**
   * The caller uploads a tar archive of the only volume, and no job is needed. The result is a temporary snapshot. The
   * request is refused if a restore into `of` with these options would be. With `dryRun`, only the checks run.
   */
  readonly archive?: Pick<RestoreRequest, "replace" | "forgetLost"> & { readonly dryRun?: boolean };
  /** The node for data that no node has yet. Existing data stays on its node. */
  readonly node?: NodeId;
}

/** A restore or, with other data as `into`, a clone. */
export interface RestoreRequest {
  readonly snapshot: SnapshotKey;
  readonly into: DataRef;
  /** Without this, the request is refused if `into` has data, except lost data that `forgetLost` gives up. */
  readonly replace?: boolean;
  /** Gives up the present data if it is on machines that are down, or unusable. No snapshot can keep that data. */
  readonly forgetLost?: boolean;
  /** Uses up the snapshot, which saves a copy. The snapshot may be gone even if the restore fails. */
  readonly consume?: boolean;
  /** Replaces the replica instead of restarting its containers, so its init containers see the restored data. */
  readonly newInstance?: boolean;
  /** Restores only these volumes of the snapshot. */
  readonly volumes?: readonly string[];
  /** The node for data that no node has yet. Existing data stays on its node. */
  readonly node?: NodeId;
}

/**
 * `importing` and `uploading` last until the caller finishes them. Containers are paused during `frozen`, and down during
 * `stopping`, `discarding` and `swapping`. Before that, `waiting` lets active runs of jobs end. `saving` keeps the replaced
 * data. `done` and `failed` are final.
 */
export const snapshotStages = [
  "preparing",
  "importing",
  "uploading",
  "copying",
  "frozen",
  "extracting",
  "syncing",
  "staging",
  "waiting",
  "stopping",
  "discarding",
  "swapping",
  "saving",
  "done",
  "failed",
] as const;
export type SnapshotStage = (typeof snapshotStages)[number];

/** An operation as its node reports it. The node forgets its operations when its agent restarts. */
export interface SnapshotOperation extends SnapshotKey {
  readonly kind: OpenEnum<"snapshot" | "import" | "restore" | "upload">;
  readonly nodeName: string;
  readonly of: DataRef;
  /** The name of the snapshot that results, with the operation's ID. For a restore, that is the replaced data, if any. */
  readonly name?: string;
  readonly stage: OpenEnum<SnapshotStage>;
  /** The expected size of the data. */
  readonly bytes?: number;
  /** For an upload or an import in place: the volumes that have live files. */
  readonly volumes?: readonly string[];
  readonly identities?: DataIdentities;
  /** How a snapshot gets its files. `reflinks` need no room for a full copy, and an `image` is of replicated volumes. */
  readonly method?: OpenEnum<"copy" | "reflinks" | "image">;
  /** The progress of the present stage. */
  readonly copiedBytes: number;
  /** How long the containers could not write. */
  readonly pauseMs?: number;
  /** Facts that the user should read, also after a success. */
  readonly notes?: readonly string[];
  /** Why the operation failed. */
  readonly problem?: Problem;
  /** The operation failed because a user cancelled it, and has changed no data. */
  readonly isCancelled?: true;
}

export interface SnapshotsView {
  /** Oldest first. */
  readonly snapshots: readonly SnapshotView[];
  /** The active and the recently finished operations. */
  readonly operations: readonly SnapshotOperation[];
  /** Names of the nodes that did not respond. */
  readonly unreachable: readonly string[];
  /** If one node was selected and has a snapshot or an operation: its free space beyond the reserve for live volumes. */
  readonly roomBytes?: number;
}

export function isFinished({ stage }: Pick<SnapshotOperation, "stage">): boolean {
  return stage === "done" || stage === "failed";
}

/** Returns whether `data` is what `wanted` names. Without a replica, `wanted` matches every replica. */
export function matchesData(wanted: DataRef, data: DataRef): boolean {
  const isOwner =
    wanted.namespace === data.namespace && wanted.name === data.name && wanted.volume === data.volume;
  return isOwner && (wanted.replica === undefined || wanted.replica === (data.replica ?? 0));
}

/** Returns `shop/db` for replica 0, `shop/db/1` or `shop/volume:uploads`. */
export function formatData({ namespace, name, replica = 0, volume }: DataRef): string {
  return `${namespace}/${name ?? `volume:${volume}`}${replica === 0 ? "" : `/${replica}`}`;
}

/** Returns the name for a command. Replica 0 needs its number if `known` has another replica: `db` may mean all. */
export function dataArgument(data: DataRef, known: readonly { readonly of: DataRef }[]): string {
  return `${formatData(data)}${(data.replica ?? 0) === 0 && hasSeveralReplicas(data, known) ? "/0" : ""}`;
}

export function hasSeveralReplicas(
  { namespace, name }: DataRef,
  known: readonly { readonly of: DataRef }[],
): boolean {
  return known.some(({ of }) => of.namespace === namespace && of.name === name && (of.replica ?? 0) > 0);
}

export function formatSnapshot({ of, name }: Pick<SnapshotRecord, "of" | "name">): string {
  return `${formatData(of)}@${name}`;
}
