/** The API for nodes and invites. */
import type { Availability } from "../model/member.ts";
import type { MarksChange, NodeMarks } from "../model/node-marks.ts";
import type { Outcome } from "../model/outcome.ts";
import type { Problem } from "../model/problem.ts";
import type { MetricFamily } from "../model/usage/metric.ts";
import type { TargetGroup } from "../model/usage/scrape-target.ts";
import type { InvitesView, NodeView, PromiseView, StatusView } from "../model/views.ts";
import type { WriteOptions } from "./writes.ts";

export interface InviteWanted {
  /** At most 30 days. */
  readonly ttlMs: number;
  /** Good for one machine, and only at this node. */
  readonly isSingle: boolean;
}

export interface NodeAvailability {
  /** Its id. */
  readonly node: string;
  readonly name: string;
  readonly availability: Availability;
}

/** What a node is known by, after a change. */
export interface MarkedNode extends NodeMarks {
  /** Its id. */
  readonly node: string;
  readonly name: string;
}

export interface ForgetOptions extends WriteOptions {
  /** Also when most of the machines that stay are down. */
  readonly force: boolean;
}

export interface ForgottenView {
  /** Its id. */
  readonly node: string;
  readonly name: string;
  /** Names of nodes that have the fleet's new keys still to come. */
  readonly untold: readonly string[];
  /** Deployments that may still wait for data on it, because no steward answered. */
  readonly waiting: readonly string[];
}

/** This node, and what it knows of the others. */
export interface FleetApi {
  status(): StatusView;
  /** What is counted and measured of this node. */
  metrics(): Promise<readonly MetricFamily[]>;
  /** The machines and replicas of the whole fleet that serve metrics. */
  targets(): Promise<readonly TargetGroup[]>;
  nodes(): readonly NodeView[];
  /** A signed, expiring token that lets machines join. */
  invite(
    wanted: InviteWanted,
  ): Promise<{ readonly token: string; readonly expiresAtMs: number; readonly join: readonly string[] }>;
  readonly invites: {
    list(): Promise<InvitesView>;
    /**
     * No machine is let in by it any more. `wanted` is its id, or the start of it. Nodes that were not told are named; they
     * ask others first. Rejects with ProblemError.
     */
    takeBack(wanted: string): Promise<{ readonly id: string; readonly unreachable: readonly string[] }>;
  };
  readonly availabilities: {
    /** Whether a node takes replicas, and keeps what it has; by its name, or the start of its id. It holds until it is changed again. */
    set(node: string, availability: Availability): Promise<Outcome<NodeAvailability, Problem>>;
  };
  readonly marks: {
    /** Labels and taints of a node, by its name or the start of its id. */
    change(node: string, change: MarksChange): Promise<Outcome<MarkedNode, Problem>>;
  };
  /**
   * Shuts a machine out that never comes back, by its name or the start of its id: the fleet's keys change on all others, and nothing waits for
   * what it has. Refused while it lives.
   */
  forget(node: string, options: ForgetOptions): Promise<Outcome<ForgottenView, Problem>>;
  /** Promises in every reachable node's book, or only in this node's. Unreachable nodes are named. */
  promises(
    scope: "fleet" | "node",
  ): Promise<{ readonly promises: readonly PromiseView[]; readonly unreachable: readonly string[] }>;
  /**
   * Leaves the fleet: tells the others, stops what runs here, and ends the agent. With `keep`, only the agent ends and containers go on.
   * Rejects with ProblemError `no-quorum`, and stays, when a deployment could not be changed any more without this node; not with `force`.
   * With `halt` the node stays a member, and its containers are stopped before the agent ends; the next agent starts them again.
   */
  down(options: { readonly keep: boolean; readonly force: boolean; readonly halt?: boolean }): Promise<void>;
}
