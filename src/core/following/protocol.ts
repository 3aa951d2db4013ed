/** What goes into the following machine and what comes out of it. The invariants N1.. are in docs/internals/protocols/endpoints.md. */
import type { Lineage } from "../../model/charter.ts";
import type { Charter } from "../../model/charter.ts";
import type { DeploymentEndpoints, ReplicaEndpoint } from "../../model/network/endpoints.ts";
import type { DeploymentId, GroupId, NodeId } from "../../model/ids.ts";
import { anyPort } from "../../model/spec.ts";
import type { Instant } from "../machine.ts";

/** What a cohort's state says of its deployment's endpoints. */
export interface Listing {
  readonly endpoints: DeploymentEndpoints;
  /** Of the cohort: which of two lineages wins is decided as for charters. */
  readonly founder: NodeId;
  /** Of a cohort that was founded anew: the lineage by which it stands beside those that knew nothing of that. */
  readonly first?: Lineage;
  /** The deployment is deleted, or about to be. */
  readonly isOver: boolean;
}

/** A listing as it travels: all of it, or what has changed since one that the receiver has. */
export interface Piece {
  readonly about: Omit<DeploymentEndpoints, "replicas">;
  readonly founder: NodeId;
  readonly first?: Lineage;
  readonly isOver: boolean;
  /** Nothing that changed later than at this index is missing; 0: it is all there is. */
  readonly since: number;
  /** New, or changed. */
  readonly replicas: readonly ReplicaEndpoint[];
  readonly gone: readonly number[];
}

/** Which listing: the one of this group as of this index of its log. */
export interface Version {
  readonly group: GroupId;
  readonly index: number;
}

export type FollowingMessage =
  /** From the steward: repeated until `took` names it. */
  | { readonly kind: "tell"; readonly pieces: readonly Piece[] }
  /** New connections go where these say, or elsewhere. */
  | { readonly kind: "took"; readonly versions: readonly Version[] }
  /** The sender leads these cohorts; `isAll`: and no other one that the receiver follows. */
  | { readonly kind: "leads"; readonly versions: readonly Version[]; readonly isAll: boolean }
  /** To be told of these from now on, and at once what is newer than these; an index of 0 is that of nothing. */
  | { readonly kind: "ask"; readonly versions: readonly Version[] }
  /** To be told no more. */
  | { readonly kind: "leave"; readonly groups: readonly GroupId[] }
  /** From one that does not lead the cohort: what it has, and whom it takes for the steward. */
  | {
      readonly kind: "hearsay";
      readonly group: GroupId;
      readonly piece?: Piece;
      readonly steward?: NodeId;
    }
  /** The sender has just started, and knows nothing. */
  | { readonly kind: "hello" };

export interface LiveNode {
  readonly id: NodeId;
  readonly isSuspect: boolean;
}

export type FollowingInput =
  /** All that are alive or suspect and know this protocol, this node among them. */
  | { readonly kind: "members"; readonly nodes: readonly LiveNode[] }
  | { readonly kind: "message"; readonly from: NodeId; readonly message: FollowingMessage }
  /**
   * Cohorts that this node leads, whenever their state has changed. `isFounded`: it is their first steward, so that nobody can
   * have followed another one.
   */
  | {
      readonly kind: "leading";
      readonly listings: readonly (Listing & { readonly isFounded: boolean })[];
    }
  /** This node leads the group no more; `steward` does, as far as its member here knows. */
  | { readonly kind: "led"; readonly group: GroupId; readonly steward?: NodeId }
  | { readonly kind: "follow"; readonly deployment: DeploymentId }
  | { readonly kind: "unfollow"; readonly deployment: DeploymentId }
  /** The answer to `find`: undefined when no guardian has one, "unknown" when this node cannot tell. */
  | {
      readonly kind: "found";
      readonly deployment: DeploymentId;
      readonly charter: Charter | undefined | "unknown";
    }
  /** The answer to a `changed` with the same debt: whoever leads connections here goes by it. */
  | { readonly kind: "taken"; readonly debt: Debt }
  /** Answered by `settled` with the same number, at `until` at the latest. */
  | { readonly kind: "settle"; readonly wait: number; readonly group: GroupId; readonly until: Instant }
  | { readonly kind: "timeout" };

/** An acknowledgement that a steward waits for. */
export interface Debt extends Version {
  readonly to: NodeId;
}

export type FollowingEffect =
  | { readonly kind: "send"; readonly to: readonly NodeId[]; readonly message: FollowingMessage }
  /** Look up the deployment's charter at its guardians; answered by `found`. */
  | { readonly kind: "find"; readonly deployment: DeploymentId }
  /** Tell `to` by `hearsay` what the member of this group here knows, if there is one. */
  | { readonly kind: "refer"; readonly to: NodeId; readonly group: GroupId }
  /** What `current` gives for this deployment is another one; answered by `taken` when there is a debt. */
  | { readonly kind: "changed"; readonly deployment: DeploymentId; readonly debt?: Debt }
  /** Everybody who follows the group goes by its newest listing, but for `late`. */
  | { readonly kind: "settled"; readonly wait: number; readonly late: readonly NodeId[] };

/**
 * Every node follows it: each answers at its published ports, has to know by which other names it is asked for, and keeps others out of its
 * replicas. A program that it names may run on any node.
 */
export function isForAll({ ports, aliases = [], private: isPrivate, programs }: Piece["about"]): boolean {
  return (
    programs !== undefined ||
    isPrivate === true ||
    aliases.length > 0 ||
    ports.some(({ published }) => published !== undefined && published !== anyPort)
  );
}

/** All of a listing. */
export function wholeOf({ endpoints, ...listing }: Listing): Piece {
  const { replicas, ...about } = endpoints;
  return { ...listing, about, since: 0, replicas, gone: [] };
}
