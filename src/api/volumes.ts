/** The API for volumes, and for moving them between nodes. */
import type { NodeId } from "../model/ids.ts";
import type { MoveRequest, MovesView, MoveView } from "../model/storage/volume-move.ts";
import type { DataRef } from "../model/storage/snapshot.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { Confinement } from "../model/permissions/confinement.ts";
import type { VolumesView, VolumeView } from "../model/views.ts";
import type { NodeSelection } from "../model/fleet/listing.ts";
import type { WriteOptions, WaitingClient } from "./writes.ts";

/** All methods reject with ProblemError. */
export interface VolumesApi {
  /** Lists the volumes of this node. */
  list(): Promise<readonly VolumeView[]>;
  /** Lists the volumes of every node that responds. */
  listAll(selection?: NodeSelection): Promise<VolumesView>;
  /** Returns the nodes that the directory records for a deployment's volumes or a shared volume, also dead nodes. */
  locate(data: Omit<DataRef, "replica">): Promise<VolumeNodes>;
  /**
   * Deletes a volume on `node`, by default this one. Fails with `conflict` if a replica uses it or may mount it again.
   * `force` drops the record of a CSI volume whose creation keeps failing.
   */
  remove(key: RemovalKey & WaitingClient, volume: string, node?: NodeId, force?: boolean): Promise<void>;
  /**
   * Deletes the outdated copies of a volume that remained on `node`, by default this one, after it was moved.
   * Never deletes the volume itself.
   */
  removeOld(key: VolumeKey, volume: string, node?: NodeId): Promise<void>;
  /** Deletes a shared replicated volume with its copies on all nodes. Fails with `conflict` if it has a user. */
  removeReplicated(namespace: string, volume: string, options: WriteOptions): Promise<void>;
}

export interface VolumeNodes {
  readonly nodes: readonly { readonly node: NodeId; readonly nodeName: string }[];
}

/** Identifies the volumes of a deployment or, without `name`, the shared volumes of a namespace. */
export interface VolumeKey {
  readonly namespace: string;
  readonly name?: string;
}

export interface RemovalKey extends VolumeKey {
  /** The expected identities, separated by commas. The removal fails with `conflict` if a volume has another. */
  readonly identity?: string;
}

export interface MoveRequester extends Confinement, WaitingClient {
  /** The caller's name, for the history. */
  readonly by?: string;
}

export interface MovesApi {
  /**
   * Starts moving volume data to another node, and resolves once a target node has accepted. If the data is
   * already being moved to the requested node, returns the existing move.
   */
  begin(request: MoveRequest, asker: MoveRequester): Promise<Outcome<MoveView, Problem>>;
  /** Lists the active and recently finished moves. `from` limits the query to the node with that id. */
  list(from?: NodeId): Promise<MovesView>;
  /** Fails with `conflict` if the move can no longer be cancelled. */
  cancel(
    move: { readonly from: NodeId; readonly id: string },
    asker: MoveRequester,
  ): Promise<Outcome<MoveView, Problem>>;
}

/** The comparisons that a request has started. Their results appear in the deployment's `copies`. */
export interface VerifyResponse {
  readonly replicas: readonly number[];
  /** The request's index in the Raft log. */
  readonly index: number;
}

export interface KeepCopyRequest {
  /** A name or an ID prefix. */
  readonly node: string;
  /** Required if several replicas have copies. */
  readonly replica?: number;
  /** Required if the copy is not current. */
  readonly mayLoseWrites?: boolean;
  /** Returns the consequences, and changes nothing. */
  readonly dryRun?: boolean;
}

export interface KeptCopyView {
  readonly replica: number;
  readonly node: NodeId;
  readonly nodeName: string;
  readonly isCurrent: boolean;
  /** The consequences for the replica and the other copy, including any lost writes. */
  readonly notes: readonly string[];
}
