/** The nouns of placement: what a steward asks for, and what a node answers. */
import { commandName } from "./advice-words.ts";
import type { DeploymentId, DeploymentName, NodeId } from "./ids.ts";
import type { Place } from "./place.ts";
import type { Resources } from "./spec.ts";
import type { PortNeeds, SharedVolume } from "./template.ts";

/** A call for volunteers: `count` replicas, each with these needs. */
export interface PlacementRequest extends PortNeeds {
  readonly deployment: DeploymentId;
  readonly count: number;
  readonly resources: Resources;
  readonly images: readonly string[];
  /** Those that the replicas share with whoever else mounts them: all go to one node. Undefined: none. */
  readonly volumes?: readonly SharedVolume[];
  /** Of the machine, which has to have them. Undefined: none. */
  readonly paths?: readonly string[];
  /** Words of `MachineAccess`. Undefined: none. */
  readonly access?: readonly string[];
  /** Of the deployment; undefined: an earlier release asks. */
  readonly name?: DeploymentName;
  readonly place?: Place;
}

/** A quote that reserves nothing. */
export interface Offer {
  readonly node: NodeId;
  /** How many of the replicas asked for fit here, 1..count. */
  readonly slots: number;
  /** Replicas of the same deployment that the node has promised already. */
  readonly held: number;
  /** All promises in the node's book. */
  readonly promises: number;
  /** What stays free before any of the replicas is added. */
  readonly free: Resources;
  readonly capacity: Resources;
  /** All of the images are on the node already. */
  readonly hasImages: boolean;
  /** Where the node stands; undefined: nowhere in particular. */
  readonly zone?: string;
  /** How well it is what the request prefers, `preference` of place.ts; undefined: 0. */
  readonly preferred?: number;
}

/** What would have to go so that a node has room for one more replica. */
export interface Displacement {
  /** So many less important replicas; 0 when those suffice that are about to go anyway. */
  readonly count: number;
  /** `rankOf` the most important of them. */
  readonly rank: number;
}

export const refusalReasons = [
  "cpu",
  "memory",
  "port-taken",
  "path",
  "place",
  "policy",
  "unreachable",
  "stopping",
  "stale-epoch",
  "busy",
] as const;

/** Why a node does not volunteer. `detail` names the numbers or the holder, for people. */
export interface Refusal {
  readonly node: NodeId;
  readonly reason: (typeof refusalReasons)[number];
  readonly detail: string;
  /** What the node has free, when the reason is cpu or memory. */
  readonly free?: Resources;
  /** Has a volume that the replica shares. */
  readonly home?: NodeId;
  /** The replica's data was on the refusing node, and has moved to `home`. */
  readonly hasMoved?: true;
  /** The node would make room by this, were it awarded the replica. */
  readonly displaces?: Displacement;
  /** A more important deployment, for which a replica of this one had to go here. */
  readonly madeRoomFor?: DeploymentName;
  /** The node is making room: the award holds, and is to be asked again. */
  readonly isMakingRoom?: true;
  /** The node is drained or cordoned. Said only to calls, so never logged: such a node still takes awards. */
  readonly isClosed?: true;
}

export function closedRefusalOf(node: NodeId): Refusal {
  return {
    node,
    reason: "policy",
    detail: `takes nothing new until ${commandName("uncordon")}`,
    isClosed: true,
  };
}

export type CallAnswer =
  { readonly kind: "offer"; readonly offer: Offer } | { readonly kind: "refusal"; readonly refusal: Refusal };
