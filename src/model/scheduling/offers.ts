/** Scheduling messages: the leader's request for offers, and a node's response. */
import { causeText, type Cause } from "../causes/cause.ts";
import { commandName } from "../problems/advice-text.ts";
import type { DeploymentId, DeploymentName, NodeId } from "../ids.ts";
import type { Resources, PortSpec } from "../deployment/spec.ts";
import type { RuntimeKind } from "../runtimes/runtime-table.ts";
import type { StorageNeed } from "../storage/replication.ts";
import type { GuestVolume } from "../storage/guest-volume.ts";
import type { CsiNeed } from "../storage/csi.ts";
import type { FloatingIp } from "../network/floating-ip.ts";
import type { Place } from "./place.ts";

/** A volume of a namespace, as `shop/data`. */
export type SharedVolume = string;

/** The host ports that a replica needs. */
export interface PortNeeds {
  readonly ports: readonly PortSpec[];
  /**
   * Set if the replica binds host ports itself or has direct ports, so each node can run only one replica.
   * Otherwise a published port routes to any replica.
   */
  readonly holdsPorts?: true;
}

/** A request for offers for `count` replicas, each with these requirements. */
export interface PlacementRequest extends PortNeeds {
  readonly deployment: DeploymentId;
  readonly count: number;
  readonly resources: Resources;
  readonly images: readonly string[];
  /** `images` with their pinned digests. Set in a failover, which prefers the nodes that have them. */
  readonly failoverImages?: readonly string[];
  /**
   * Shared volumes. All replicas that mount the same shared volume must run on the same node. Undefined if
   * there are none.
   */
  readonly volumes?: readonly SharedVolume[];
  /** Replicated volumes whose owner must run on the node. Undefined if there are none. */
  readonly guestVolumes?: readonly GuestVolume[];
  /** Host paths that must exist on the node. Undefined if there are none. */
  readonly paths?: readonly string[];
  /** CDI devices that the node must have. Undefined if there are none. */
  readonly cdiDevices?: readonly string[];
  readonly floatingIp?: FloatingIp;
  /** The node must refuse if it could not serve the clients of `floatingIp`. */
  readonly mustServe?: true;
  /** Undefined if there are none. */
  readonly csi?: readonly CsiNeed[];
  /** The slots to fill, if each has its own CSI volumes. */
  readonly replicas?: readonly number[];
  /** `MachineAccess` values. Undefined if there are none. */
  readonly access?: readonly string[];
  /** Undefined for the node's default runtime. */
  readonly runtime?: RuntimeKind;
  /** The deployment's name. */
  readonly name?: DeploymentName;
  readonly place?: Place;
  /** Set for a replica with replicated volumes. */
  readonly storage?: StorageNeed;
  /**
   * The replica's volumes are on the node. The node skips its check of available space, and soon tries again to run
   * a replica that it has given up.
   */
  readonly hasData?: true;
}

/** The needs of a shared replicated volume's users, which replace those of its idle container in a request. */
export type UserNeeds = Partial<Pick<PlacementRequest, "resources" | "paths" | "runtime" | "cdiDevices">>;

/** A node's offer. An offer reserves nothing. */
export interface Offer {
  readonly node: NodeId;
  /** How many of the requested replicas fit on the node, from 1 to `count`. */
  readonly slots: number;
  /** The part of the request's `replicas` that the node can take. */
  readonly replicas?: readonly number[];
  /** Replicas of the same deployment that the node has promised already. */
  readonly held: number;
  /** The total number of promises in the node's promise table. */
  readonly promises: number;
  /** Free resources before any of the replicas is added. */
  readonly free: Resources;
  readonly capacity: Resources;
  /** All of the images are on the node already. */
  readonly hasImages: boolean;
  /** The node has a copy of the replica's replicated volumes, so a resync sends only the differences. */
  readonly hasCopy?: true;
  /** The node's zone, if it has one. */
  readonly zone?: string;
  /** The node's score from `preference` in constraints.ts. Defaults to 0. */
  readonly preferred?: number;
  /** The node has had repeated outages (model/fleet/outages.ts), or could not serve the floating IP. */
  readonly isUnreliable?: true;
}

/** The evictions that a node needs to fit one more replica. */
export interface Displacement {
  /**
   * The number of lower-priority replicas to evict. 0 if the replicas that are already stopping free enough
   * capacity.
   */
  readonly count: number;
  /** The highest priority (`rankOf`) among the replicas to evict. */
  readonly rank: number;
}

export const refusalReasons = [
  "cpu",
  "memory",
  "disk",
  "port-taken",
  "path",
  "place",
  "policy",
  "unreachable",
  "stopping",
  "stale-epoch",
  "busy",
] as const;

/**
 * The reason why a node makes no offer. `detail` is human-readable, and names the amounts or the conflicting
 * deployment.
 */
export interface Refusal {
  readonly node: NodeId;
  readonly reason: (typeof refusalReasons)[number];
  readonly detail: Cause;
  /** The node's free amount of the resource, when the reason is cpu, memory or disk. */
  readonly free?: Resources;
  /** The node that has a shared volume of the replica. */
  readonly home?: NodeId;
  /** The replica's data was on the refusing node, and has moved to the node in `home`. */
  readonly hasMoved?: true;
  /** The evictions that the node would make if it were awarded the replica. */
  readonly displaces?: Displacement;
  /**
   * The higher-priority deployment for which the refusing node evicted a replica of the requesting
   * deployment.
   */
  readonly madeRoomFor?: DeploymentName;
  /** The node is still evicting replicas. The award remains valid, and the leader should retry it. */
  readonly isMakingRoom?: true;
  /**
   * The node is draining or cordoned. Such a node still accepts awards, so this flag appears only in
   * responses to requests for offers, and never in the Raft log.
   */
  readonly isClosed?: true;
}

export function closedRefusalOf(node: NodeId): Refusal {
  return {
    node,
    reason: "policy",
    detail: causeText("cordoned", { command: commandName("uncordon") }),
    isClosed: true,
  };
}

export type OfferResponse =
  { readonly kind: "offer"; readonly offer: Offer } | { readonly kind: "refusal"; readonly refusal: Refusal };
