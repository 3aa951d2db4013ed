/** The API for nodes and invites. */
import type { Availability } from "../model/fleet/member.ts";
import type { LabelsAndTaintsChange, LabelsAndTaints } from "../model/fleet/labels-and-taints.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problems/problem.ts";
import type { MetricFamily } from "../model/usage/metric.ts";
import type { TargetGroup } from "../model/usage/scrape-target.ts";
import type { DownView, InvitesView, NodeView, PromiseView, StatusView } from "../model/views.ts";
import type { WriteOptions, WaitingClient } from "./writes.ts";
import type { PlacementView } from "../model/scheduling/node-placement.ts";
import type { NodeSelection, Page } from "../model/fleet/listing.ts";

export interface InviteRequest {
  /** The invite's lifetime, at most 30 days. */
  readonly ttlMs: number;
  /** If true, the invite admits only one machine, which must join through this node. */
  readonly isSingle: boolean;
  /** A client that chooses the ID can revoke the invite even if the response is lost. */
  readonly id?: string;
}

export interface DrainOptions extends WaitingClient {
  /** Leaves the second copies of replicated volumes on the node, because it will return soon. */
  readonly keepCopies?: boolean;
}

export interface NodeAvailability {
  /** The node's id. */
  readonly node: string;
  readonly name: string;
  readonly availability: Availability;
}

/** A node's labels and taints after a change. */
export interface MarkedNode extends LabelsAndTaints {
  /** The node's id. */
  readonly node: string;
  readonly name: string;
}

export interface ForgetOptions extends WriteOptions {
  /** Proceeds even if most of the remaining nodes are down. */
  readonly force: boolean;
}

export interface LeaveOptions {
  readonly force: boolean;
  /** Also removes the fleet's keys and state from the machine when its agent exits. */
  readonly forget: boolean;
}

export interface ForgottenView {
  /** The node's id. */
  readonly node: string;
  readonly name: string;
  /** Names of the nodes that have not received the fleet's new keys yet. */
  readonly untold: readonly string[];
  /** The key for secrets. No node delays its rotation, so `waitsFor` is empty. */
  readonly secretKey: { readonly isRotated: boolean; readonly waitsFor: readonly string[] };
  /** Deployments that may still wait for data on the node, because their leader did not respond. */
  readonly waiting: readonly string[];
  /** The consequences for replicated volumes that had a copy on the node. */
  readonly notes?: readonly string[];
}

/** The machines that are confirmed to be off, by name. */
export interface OffView {
  readonly off: readonly { readonly id: string; readonly name: string }[];
  /** The names of the lost machines that are left out, because their agents stopped and left the containers running. */
  readonly stopped: readonly string[];
}

/** The share of the fleet that a node reaches. Machines that are confirmed to be off do not count. */
export interface ReachView {
  readonly share: "majority" | "half" | "minority";
  readonly size: number;
  /** The names of the machines that the node does not reach. */
  readonly lost: readonly string[];
}

/** The scope `view` lists only the members that the responding node knows, and costs no query. */
export type NodesQuery = NodeSelection & { readonly scope?: "fleet" | "view" };
export type NodesPage = Page & { readonly nodes: readonly NodeView[] };
export type PromisesView = Page & {
  readonly promises: readonly PromiseView[];
  readonly unreachable: readonly string[];
};

/** Selects either the machines in one part of the ID range, or the replicas of one namespace. */
export interface TargetsQuery {
  readonly shard?: { readonly index: number; readonly count: number };
  readonly namespace?: string;
}

/** Operations on this node and on the fleet's membership. */
export interface FleetApi {
  status(): StatusView;
  /** Returns whether this node reaches at most half of its fleet, so that it may miss the others' changes. */
  isInMinority(): boolean;
  /** Calls other members, so the result is right even in the first second of a partition. */
  reach(): Promise<ReachView>;
  /**
   * Confirms that the machines that are lost now are off. They then no longer count towards the fleet's size,
   * until one of them returns.
   */
  confirmOff(client?: WaitingClient): Promise<Outcome<OffView, Problem>>;
  /** Ends the machines' warnings about a conflict of `NAMESPACE/NAME`. Returns false if none knows of one. */
  dismissConflict(name: string): Promise<boolean>;
  /** Returns this node's metrics. */
  metrics(): Promise<readonly MetricFamily[]>;
  /** Returns the scrape targets of the whole fleet: the nodes and replicas that serve metrics. */
  targets(query?: TargetsQuery): Promise<readonly TargetGroup[]>;
  /** Returns the members in this node's view. */
  nodes(): readonly NodeView[];
  listNodes(query: NodesQuery): Promise<NodesPage>;
  /** Creates a signed, expiring token that lets machines join. */
  invite(
    wanted: InviteRequest,
  ): Promise<{ readonly token: string; readonly expiresAtMs: number; readonly join: readonly string[] }>;
  readonly invites: {
    list(): Promise<InvitesView>;
    /**
     * Revokes an invite. `wanted` is its id or an id prefix. The result lists the nodes that could not be
     * notified. The revocation still takes effect there, because a node checks with its peers before it
     * accepts an invite. Rejects with ProblemError.
     */
    revoke(wanted: string): Promise<{ readonly id: string; readonly unreachable: readonly string[] }>;
  };
  readonly availabilities: {
    /**
     * Cordons, drains or uncordons a node, given by name or id prefix. The setting persists until it is
     * changed.
     */
    set(
      node: string,
      availability: Availability,
      options?: DrainOptions,
    ): Promise<Outcome<NodeAvailability, Problem>>;
  };
  readonly labelsAndTaints: {
    /** Changes the labels and taints of a node, given by name or id prefix. */
    change(
      node: string,
      change: LabelsAndTaintsChange,
      client?: WaitingClient,
    ): Promise<Outcome<MarkedNode, Problem>>;
  };
  /**
   * Permanently removes a node, given by name or id prefix. The fleet's keys are rotated on all other nodes,
   * and deployments stop waiting for the data on the removed node. Fails while that node is alive.
   */
  forget(node: string, options: ForgetOptions): Promise<Outcome<ForgottenView, Problem>>;
  /**
   * Lists the promise tables of all reachable nodes, or only of this one. The result names the unreachable
   * nodes.
   */
  promises(scope: "fleet" | "node", selection?: NodeSelection): Promise<PromisesView>;
  /** Returns the reservations and admission settings of the members in this node's view. */
  placement(): Promise<PlacementView>;
  /**
   * Leaves the fleet: notifies the peers, stops the local containers, and exits the agent.
   * - With `keep`, only the agent exits, and the containers keep running. Their leases are extended first.
   * - With `halt`, the node stays in the fleet. Its containers stop before the agent exits, and start again
   *   with the agent.
   *
   * If a deployment would lose its quorum and `force` is not set, does nothing and rejects with ProblemError
   * `no-quorum`.
   */
  down(options: {
    readonly keep: boolean;
    readonly force: boolean;
    readonly halt?: boolean;
    readonly forget?: boolean;
  }): Promise<DownView>;
  /** Makes a node, given by name or id prefix, leave the fleet. Resolves once it has left, or rejects like `down`. */
  leave(node: string, options: LeaveOptions & WaitingClient): Promise<void>;
}
