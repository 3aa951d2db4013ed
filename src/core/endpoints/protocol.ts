/**
 * Inputs, effects and wire messages of the state machine that distributes replica endpoints to nodes. The
 * invariants are in docs/internals/protocols/endpoints.md.
 */
import type { Lineage } from "../../model/cohort/cohort-record.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { DeploymentEndpoints, ReplicaEndpoint } from "../../model/network/endpoints.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import { anyPort } from "../../model/deployment/spec.ts";
import type { Instant } from "../machine.ts";

/** A listing: the endpoints of a deployment's ready replicas, derived from its cohort's state. */
export interface Listing {
  readonly endpoints: DeploymentEndpoints;
  /** The node that created the cohort. Used to rank lineages in the same way as cohort records. */
  readonly founder: NodeId;
  /**
   * For a cohort recovered after quorum loss: the deployment's original lineage, by which the cohort is
   * ranked against unrelated lineages.
   */
  readonly first?: Lineage;
  /** The deployment is deleted, or about to be. */
  readonly isOver: boolean;
}

/** The wire form of a listing: either complete, or a delta from an earlier listing that the receiver has. */
export interface ListingUpdate {
  readonly about: Omit<DeploymentEndpoints, "replicas">;
  readonly founder: NodeId;
  readonly first?: Lineage;
  readonly isOver: boolean;
  /** The index that the delta is based on: all later changes are included. 0 means a complete listing. */
  readonly since: number;
  /** Added or changed replicas. */
  readonly replicas: readonly ReplicaEndpoint[];
  readonly gone: readonly number[];
}

/** Identifies a listing by Raft group and log index. */
export interface Version {
  readonly group: GroupId;
  readonly index: number;
}

export type EndpointsMessage =
  /** An update from the leader, resent until `took` acks it. */
  | { readonly kind: "tell"; readonly pieces: readonly ListingUpdate[] }
  /**
   * The ack: the sender routes new connections by the listings in `versions`, or does not route to those
   * cohorts at all.
   */
  | { readonly kind: "took"; readonly versions: readonly Version[] }
  /**
   * The sender leads the cohorts in `versions`. With `isAll`, the sender leads no other cohort to which the
   * receiver subscribes.
   */
  | { readonly kind: "leads"; readonly versions: readonly Version[]; readonly isAll: boolean }
  /**
   * Subscribes to the cohorts in `versions`, and requests any listing newer than the given index. Index 0
   * means that the sender has no listing.
   */
  | { readonly kind: "ask"; readonly versions: readonly Version[] }
  /** Unsubscribes from these cohorts. */
  | { readonly kind: "leave"; readonly groups: readonly GroupId[] }
  /**
   * The response of a node that does not lead the cohort. `piece` is the sender's own listing, and `steward`
   * is the node that the sender believes to be the leader.
   */
  | {
      readonly kind: "hearsay";
      readonly group: GroupId;
      readonly piece?: ListingUpdate;
      readonly steward?: NodeId;
    }
  /** The sender has just started and has no listings. */
  | { readonly kind: "hello" };

export interface LiveNode {
  readonly id: NodeId;
  readonly isSuspect: boolean;
}

export type EndpointsInput =
  /** All alive or suspect nodes, including this node. */
  | { readonly kind: "members"; readonly nodes: readonly LiveNode[] }
  | { readonly kind: "message"; readonly from: NodeId; readonly message: EndpointsMessage }
  /**
   * Cohorts that this node leads, passed whenever their state changes. `isNewlyCreated` means that this node
   * is the cohort's first leader, so no node is subscribed to an earlier leader.
   */
  | {
      readonly kind: "leading";
      readonly listings: readonly (Listing & { readonly isNewlyCreated: boolean })[];
    }
  /**
   * This node has stopped leading the group. `steward` is the new leader, if known to the local Raft member.
   */
  | { readonly kind: "led"; readonly group: GroupId; readonly steward?: NodeId }
  | { readonly kind: "follow"; readonly deployment: DeploymentId }
  | { readonly kind: "unfollow"; readonly deployment: DeploymentId }
  /**
   * The result of `find`: undefined if no directory node has a record, "unknown" if the lookup was
   * inconclusive.
   */
  | {
      readonly kind: "found";
      readonly deployment: DeploymentId;
      readonly record: CohortRecord | undefined | "unknown";
    }
  /** Confirms a `changed` effect with the same `pendingAck`: this node routes connections by the new listing. */
  | { readonly kind: "taken"; readonly pendingAck: PendingAck }
  /**
   * Waits until all subscribers have acked. The effect `settled` follows with the same `wait` number, no
   * later than `until`, unless a new leader still waits for its predecessor's subscribers.
   */
  | { readonly kind: "settle"; readonly wait: number; readonly group: GroupId; readonly until: Instant }
  | { readonly kind: "timeout" };

/** An ack that this node still has to send to a leader. */
export interface PendingAck extends Version {
  readonly to: NodeId;
}

export type EndpointsEffect =
  | { readonly kind: "send"; readonly to: readonly NodeId[]; readonly message: EndpointsMessage }
  /** With a partial view: keep these leaders and subscribers in `members`. */
  | { readonly kind: "peers"; readonly nodes: ReadonlySet<NodeId> }
  /** The group has refused its first subscriber because of `followersMax`. */
  | { readonly kind: "full"; readonly group: GroupId }
  /** Look up the deployment's cohort record. The driver responds with `found`. */
  | { readonly kind: "find"; readonly deployment: DeploymentId }
  /** Send a `hearsay` message to `to`, with the state of this group's local Raft member if one exists. */
  | { readonly kind: "refer"; readonly to: NodeId; readonly group: GroupId }
  /**
   * The result of `current` for this deployment has changed. If `pendingAck` is set, the driver responds with
   * `taken`.
   */
  | { readonly kind: "changed"; readonly deployment: DeploymentId; readonly pendingAck?: PendingAck }
  /** All of the group's subscribers, except those in `late`, route by the group's latest listing. */
  | { readonly kind: "settled"; readonly wait: number; readonly late: readonly NodeId[] };

/**
 * Returns true if every node must subscribe to the deployment's endpoints. There are two cases: the
 * deployment has published ports, aliases, a floating IP or private replicas, which every node handles, or it has settings
 * for a program, which may run on any node.
 */
export function isFollowedByAllNodes({
  ports,
  aliases = [],
  aliasMaps,
  private: isPrivate,
  programs,
  floatingIp,
}: ListingUpdate["about"]): boolean {
  return (
    floatingIp !== undefined ||
    programs !== undefined ||
    isPrivate === true ||
    aliases.length > 0 ||
    aliasMaps !== undefined ||
    ports.some(({ published }) => published !== undefined && published !== anyPort)
  );
}

/** Converts a complete listing to its wire form. */
export function fullUpdateOf({ endpoints, ...listing }: Listing): ListingUpdate {
  const { replicas, ...about } = endpoints;
  return { ...listing, about, since: 0, replicas, gone: [] };
}
