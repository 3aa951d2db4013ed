/** Types for moving volumes from one node to another (docs/internals/protocols/moving.md). */
import type { DeploymentId, DeploymentName, NodeId } from "../ids.ts";
import type { OpenEnum } from "../open-enum.ts";
import type { SharedVolume } from "../scheduling/offers.ts";

/** A user's request for a move. Either `name` or `volume` identifies the data. */
export interface MoveRequest {
  readonly namespace: string;
  /** The name of a deployment. */
  readonly name?: string;
  /**
   * Required if the deployment has data on several nodes. Other replicas that share a volume with this
   * replica move too.
   */
  readonly replica?: number;
  /** A volume that the namespace shares. */
  readonly volume?: string;
  /** Moves the data only if its current copy is on this node. Another node may have an abandoned copy. */
  readonly from?: NodeId;
  /** The target node's name or id prefix. Defaults to any suitable node. */
  readonly to?: string;
  /**
   * Downtime limit. The replicas are not stopped if the last copy pass made while they ran took longer than
   * this limit.
   */
  readonly withinMs?: number;
}

export interface MoveSetVolume {
  /** Without a `name`, the volume is shared within the namespace, and `deployment` is the volume's own id. */
  readonly owner: { readonly deployment: DeploymentId; readonly namespace: string; readonly name?: string };
  readonly volume: string;
}

/** A deployment whose replicas move with the volumes. */
export interface MovedDeployment {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly slots: readonly number[];
}

/**
 * The move set: all volumes and replicas that must move together, because a replica needs all its volumes on
 * one node.
 */
export interface MoveSet {
  readonly volumes: readonly MoveSetVolume[];
  readonly parties: readonly MovedDeployment[];
  /** For each shared volume, the ownership epoch that the target node will have after the move. */
  readonly epochs: readonly { readonly volume: SharedVolume; readonly epoch: number }[];
}

export interface Move {
  readonly id: string;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly cargo: MoveSet;
  /** The caller's name, for the history. */
  readonly by?: string;
}

/**
 * The stages of a move. `waiting` means waiting for an update or a job's run to finish. The replicas are down
 * from `stopping` on. `moved` and `given-up` are final.
 */
export const moveStages = [
  "preparing",
  "copying",
  "waiting",
  "stopping",
  "finishing",
  "deciding",
  "handing-over",
  "moved",
  "given-up",
] as const;
export type MoveStage = (typeof moveStages)[number];

/** A move as its source node reports it. */
export interface MoveView {
  readonly id: string;
  readonly namespace: string;
  /** `db/data` for a deployment's volume, `uploads` for a shared one. */
  readonly volumes: readonly string[];
  readonly deployments: readonly { readonly name: string; readonly replicas: readonly number[] }[];
  readonly from: NodeId;
  readonly fromName: string;
  readonly to: NodeId;
  readonly toName: string;
  readonly stage: OpenEnum<MoveStage>;
  /** The volumes' size on disk. Absent if measuring it takes too long. */
  readonly bytes?: number;
  readonly sentBytes: number;
  /** The number of copy passes that finished while the replicas were running. */
  readonly passes: number;
  /**
   * The duration of the last pass made while the replicas were running. The final pass, during the downtime,
   * is expected to take as long.
   */
  readonly passMs?: number;
  /** Why the move is waiting or was aborted. */
  readonly reason?: string;
}

export interface MovesView {
  readonly moves: readonly MoveView[];
  /** Names of the nodes that did not respond. Moves from those nodes are missing from `moves`. */
  readonly unreachable: readonly string[];
}

/** The copy of a volume that a move left behind. No replica uses it. */
export interface OldCopyView {
  readonly namespace: string;
  /** Absent for a volume that the namespace shared. */
  readonly name?: string;
  readonly volume: string;
  /** The target node's name. Absent if the copy was displaced by an incoming volume of the same name. */
  readonly movedTo?: string;
  /** Absent if measuring the size takes too long. */
  readonly bytes?: number;
  /** When the copy was taken out of use, in wall-clock milliseconds since the Unix epoch. */
  readonly atMs: number;
}

export function isOver({ stage }: Pick<MoveView, "stage">): boolean {
  return stage === "moved" || stage === "given-up";
}

export function volumeLabel({ owner, volume }: MoveSetVolume): string {
  return owner.name === undefined ? volume : `${owner.name}/${volume}`;
}

/** Formats a volume's full name, such as `shop/db/data`. */
export function formatVolumeName(volume: MoveSetVolume): DeploymentName {
  return `${volume.owner.namespace}/${volumeLabel(volume)}`;
}
