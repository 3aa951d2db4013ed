/** The nouns of data that moves from one machine to another (docs/internals/protocols/moving.md). */
import type { DeploymentId, DeploymentName, NodeId } from "./ids.ts";
import type { SharedVolume } from "./template.ts";
import type { Told } from "./told.ts";
import type { DiscardOption } from "./unnamed-data.ts";

/** What a user asks for. Either `name` or `volume` says whose data it is. */
export interface MoveRequest extends DiscardOption {
  readonly namespace: string;
  /** A deployment. */
  readonly name?: string;
  /** Needed where the deployment has data on several machines. Replicas that share a volume with it go along. */
  readonly replica?: number;
  /** A volume that the namespace shares. */
  readonly volume?: string;
  /** Nothing moves unless the data that counts is on this node: a machine may have a copy that was given up. */
  readonly from?: NodeId;
  /** A machine's name, or the start of its id. Absent: one that fits. */
  readonly to?: string;
  /** Nothing is stopped when the last pass beside running replicas took longer. */
  readonly withinMs?: number;
}

export interface CargoVolume {
  /** Without a `name` the namespace shares the volume, and `deployment` is the volume's own id. */
  readonly owner: { readonly deployment: DeploymentId; readonly namespace: string; readonly name?: string };
  readonly volume: string;
}

/** A deployment whose replicas go with the volumes. */
export interface Party {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly slots: readonly number[];
}

/** All that has to move together, because one replica runs on one machine. */
export interface Cargo {
  readonly volumes: readonly CargoVolume[];
  readonly parties: readonly Party[];
  /** The epoch in which the target is the home of each shared volume. */
  readonly epochs: readonly { readonly volume: SharedVolume; readonly epoch: number }[];
}

export interface Move {
  readonly id: string;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly cargo: Cargo;
  /** The caller's name, for the history. */
  readonly by?: string;
}

/** `waiting`: for an update or a run to end. Replicas stand still from `stopping` on. The last two are final. */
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

/** A move, as the machine tells it that had the data. */
export interface MoveView {
  readonly id: string;
  readonly namespace: string;
  /** `db/data` of a deployment, `uploads` of the namespace. */
  readonly volumes: readonly string[];
  readonly deployments: readonly { readonly name: string; readonly replicas: readonly number[] }[];
  readonly from: NodeId;
  readonly fromName: string;
  readonly to: NodeId;
  readonly toName: string;
  readonly stage: Told<MoveStage>;
  /** What the volumes take on the disk; absent when that takes too long to find out. */
  readonly bytes?: number;
  readonly sentBytes: number;
  /** Those that have ended beside running replicas. */
  readonly passes: number;
  /** How long the last of these took. The pass between stop and start is expected to take as long. */
  readonly passMs?: number;
  /** Why it waits, or was given up. */
  readonly reason?: string;
}

export interface MovesView {
  readonly moves: readonly MoveView[];
  /** Names of nodes that did not answer: their moves are not told. */
  readonly unreachable: readonly string[];
}

/** A volume as it was when it moved away. Nothing starts on it. */
export interface OldCopyView {
  readonly namespace: string;
  /** Absent: the deployments of the namespace shared it. */
  readonly name?: string;
  readonly volume: string;
  /** A machine's name. Absent: a volume of the same name that came here took its place. */
  readonly movedTo?: string;
  /** Absent when it takes too long to find out. */
  readonly bytes?: number;
  /** When it was set aside; wall clock, milliseconds since 1970. */
  readonly atMs: number;
}

export function isOver({ stage }: Pick<MoveView, "stage">): boolean {
  return stage === "moved" || stage === "given-up";
}

export function volumeLabel({ owner, volume }: CargoVolume): string {
  return owner.name === undefined ? volume : `${owner.name}/${volume}`;
}

/** Such as `shop/db/data`. */
export function volumeWords(volume: CargoVolume): DeploymentName {
  return `${volume.owner.namespace}/${volumeLabel(volume)}`;
}
