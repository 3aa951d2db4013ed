/** The inputs and effects of a cohort's state machine. */
import type { Cause } from "../../model/causes/cause.ts";
import type { DurationChange, LeaseGrant } from "../../model/cohort/lease.ts";
import type { Claim, ClaimResponse, Leaving } from "../../model/storage/lock.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { DeploymentId, DeploymentName, GroupId, NodeId, PromiseId } from "../../model/ids.ts";
import type { LabelsAndTaints } from "../../model/fleet/labels-and-taints.ts";
import type { DependencyStatus } from "../../model/deployment/start-order.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { StandbyRequest, StandbyResponse } from "../../model/images/image-copies.ts";
import type { Pin } from "../../model/images/pin.ts";
import type {
  OfferResponse,
  PlacementRequest,
  Refusal,
  SharedVolume,
  UserNeeds,
} from "../../model/scheduling/offers.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { CohortRef, InstanceReport, PromiseTerms } from "../../model/cohort/promise.ts";
import type { ReplicaTemplate, Resources } from "../../model/deployment/spec.ts";
import type { CohortCommand, UserChange } from "./log/commands.ts";
import type { CohortState, WriteReceipt } from "./state.ts";
import type { ReportedVersion } from "../../model/deployment/update-order.ts";
import type { TrafficReport } from "../../model/ingress/traffic.ts";
import type { ContainerPast } from "../../model/usage/past-usage.ts";
import type { RuntimeLabel } from "../../model/runtimes/advertised.ts";
import type { StorageNeed } from "../../model/storage/replication.ts";

/** A node of the fleet, with the name to use in messages. */
export interface NamedNode extends Maintenance {
  readonly id: NodeId;
  readonly name: string;
  /** The newest protocol version that the node supports. Undefined means the same as the local node. */
  readonly protocol?: number;
  readonly zone?: string;
  /** The node left gracefully and is not expected to return. */
  readonly hasLeft?: boolean;
  /** The node was permanently removed from the fleet, so no slot waits for its data. */
  readonly isForgotten?: boolean;
  /** An operator has confirmed that this dead node is off. Such a node is listed however long it has been dead. */
  readonly isOff?: boolean;
  /** For a dead node, the wall-clock time at which the local node last heard from it. */
  readonly heardMs?: number;
  /** The node responds but cannot write to its local database, so it cannot be leader. */
  readonly isStalled?: boolean;
}

/** A node that may be asked for offers. */
export interface Candidate extends NamedNode {
  /** Free resources as last gossiped. This is only a hint. */
  readonly free: Resources;
  /** Other nodes reach this node only through relays, so it is the last choice as a voter. */
  readonly isOutboundOnly?: boolean;
  /** The node has had repeated outages, so other nodes are preferred for replicas and as voters. */
  readonly isUnreliable?: boolean;
  /** The node has a warning about packet loss, so other nodes are preferred for a second copy. */
  readonly losesPackets?: boolean;
  /** Total resources, or undefined while unknown. */
  readonly capacity?: Resources;
  /** Number of promised replicas as last gossiped, or undefined while unknown. */
  readonly promises?: number;
  readonly architecture?: string;
  /** Labels and taints, or undefined while unknown. */
  readonly labelsAndTaints?: LabelsAndTaints;
  /** The advertised runtimes, or undefined while unknown. */
  readonly runtimes?: readonly RuntimeLabel[];
  /**
   * The node is leaving the fleet or being drained. Other nodes take over its replicas and its places in Raft
   * groups.
   */
  readonly isLeaving?: boolean;
  /** Set with `isLeaving` if the node stays in the fleet, and so can vote while no node can replace it. */
  readonly isDraining?: boolean;
  /** The node is cordoned and accepts no new replicas. */
  readonly isClosed?: boolean;
  /** Boot ID, which changes each time the agent starts. Undefined while unknown. */
  readonly life?: number;
}

/** One node's response to one award. */
export interface AwardResult {
  readonly promise: PromiseId;
  /** Undefined if the node accepted the award and stored it durably in its promise table. */
  readonly refusal?: Refusal;
}

/**
 * All nodes of the fleet, grouped by membership status. Nodes that left count as dead, and the local node
 * counts as alive.
 */
export interface Members {
  readonly alive: readonly Candidate[];
  readonly suspect: readonly NamedNode[];
  readonly dead: readonly NamedNode[];
  /** Nodes that announced a shutdown before this agent started, and that gossip has not mentioned since. */
  readonly shutDown?: readonly NamedNode[] | undefined;
  /** This node reaches fewer than half of the machines that are not confirmed to be off. */
  readonly isMinority?: boolean | undefined;
  /** The counts behind `isMinority`. */
  readonly reach?: { readonly reached: number; readonly missing: number } | undefined;
  /** Set if the lists are only a partial view. `behind` names nodes of the whole fleet that lack a version. */
  readonly partial?: { readonly behind: (version: number) => readonly string[] } | undefined;
}

/**
 * A node's response to `prepare`: it is ready, is pulling images, or refuses the replica. `fault` means that
 * the spec's images cannot be pulled, which the user must fix.
 */
export type PreparationResponse =
  | { readonly kind: "ready" }
  | { readonly kind: "pulling" }
  | { readonly kind: "refusal"; readonly refusal: Refusal }
  | { readonly kind: "fault"; readonly detail: Cause; readonly image?: string };

/** The driver delivers `role`, `config`, `committed` and `restored` in the order in which Raft produces them. */
export type CohortInput =
  /** The nodes that a `search` found are in the view. `coverage` is the share of the nodes that responded. */
  | { readonly kind: "searched"; readonly coverage: number }
  /** Raft reports the leader of this term. `leader` is this node, another node, or absent if unknown. */
  | {
      readonly kind: "role";
      readonly role: "leader" | "follower";
      readonly leader?: NodeId;
      readonly term: number;
    }
  /** One committed log entry, in index order. An entry at or below the state's index is ignored. */
  | {
      readonly kind: "committed";
      readonly index: number;
      readonly term: number;
      readonly command: CohortCommand;
    }
  /** A snapshot replaced the state. */
  | { readonly kind: "restored"; readonly state: CohortState }
  /** The Raft group's applied configuration. `joint` is true during joint consensus. */
  | {
      readonly kind: "config";
      readonly voters: readonly NodeId[];
      readonly learners: readonly NodeId[];
      readonly joint: boolean;
    }
  /**
   * A user request, which gets exactly one `reply` effect. A retry that arrives while the request is pending
   * shares that reply.
   */
  | {
      readonly kind: "request";
      readonly requestId: string;
      readonly change: UserChange;
      /** The caller's name, for the history. */
      readonly by?: string;
    }
  /**
   * Every request for offers gets a response: the driver turns a failed connection into an `unreachable`
   * refusal.
   */
  | {
      readonly kind: "call-answer";
      readonly callId: number;
      readonly node: NodeId;
      readonly response: OfferResponse;
    }
  | {
      readonly kind: "prepare-answer";
      readonly node: NodeId;
      readonly replaces: PromiseId;
      readonly templateHash: string;
      readonly response: PreparationResponse;
    }
  /** The response to `keep-images`. A failed call produces no input, and the request is repeated. */
  | {
      readonly kind: "standby-answer";
      readonly node: NodeId;
      readonly request: number;
      readonly response: StandbyResponse;
    }
  /** The node would now give another response to `keep-images`. */
  | { readonly kind: "standby-changed"; readonly node: NodeId }
  /**
   * The status of a dependency in `after`. Sent initially and on each change, while this node leads a waiting
   * deployment.
   */
  | {
      readonly kind: "other";
      readonly deployment: DeploymentName;
      readonly status: DependencyStatus;
      readonly reported?: ReportedVersion;
    }
  /** The machines of the volumes in `watchedVolumesOf`. Repeated when one of the volumes has been mounted. */
  | { readonly kind: "volumes"; readonly volumes: ReadonlyMap<string, VolumeNodes> }
  /** The response to `ask-load`. A failed call produces no input. */
  | { readonly kind: "load-answer"; readonly node: NodeId; readonly containers: readonly ContainerPast[] }
  /** A report of one ingress machine. Only the leader uses it. */
  | { readonly kind: "traffic"; readonly report: TrafficReport }
  /** The response to `award`. A failed call produces no input, and the award is resent. */
  | {
      readonly kind: "award-answer";
      readonly node: NodeId;
      readonly results: readonly AwardResult[];
    }
  /**
   * Replica reports from a node. With `inquiry`, they are the complete response to that inquiry: every
   * promise of this group in the node's promise table.
   */
  | {
      readonly kind: "report";
      readonly node: NodeId;
      readonly reports: readonly InstanceReport[];
      readonly inquiry?: number;
    }
  /**
   * The node will stop the `accepted` promises and then report them as `stopped`. The node's promise table
   * does not contain the `unknown` promises.
   */
  | {
      readonly kind: "release-answer";
      readonly node: NodeId;
      readonly accepted: readonly PromiseId[];
      readonly unknown: readonly PromiseId[];
    }
  /**
   * A node requests lease renewals. `request` is the driver's request ID. The driver confirms leadership with
   * Raft after the request arrives and before sending this input. The response is `leases-granted`, unless
   * the local node is not an active leader.
   */
  | {
      readonly kind: "lease-asked";
      readonly request: number;
      readonly node: NodeId;
      readonly promises: readonly PromiseId[];
      readonly changes?: readonly DurationChange[];
    }
  /** Like `lease-asked`, for a lock of a store. The response is `lock-answered`. */
  | { readonly kind: "lock-claimed"; readonly request: number; readonly claim: Claim }
  | { readonly kind: "lock-left"; readonly leaving: Leaving }
  /** The response to `ask-rival`. A failed call produces no input. */
  | {
      readonly kind: "rival-answer";
      readonly request: number;
      readonly node: NodeId;
      readonly hasRival: boolean;
    }
  /** A voter's wall clock, in response to `ask-clock`. A failed call produces no input. */
  | {
      readonly kind: "clock-answer";
      readonly request: number;
      readonly node: NodeId;
      readonly wallMs: number;
    }
  /** Sent whenever the fleet's membership changes. */
  | ({ readonly kind: "members" } & Members)
  /**
   * Whether a learner's log is close enough to the leader's for promotion to voter. Sent when `caughtUp`
   * changes, even if nothing is committed, and for each learner when this member becomes leader.
   */
  | {
      readonly kind: "peer-progress";
      readonly node: NodeId;
      readonly caughtUp: boolean;
    }
  /** A voter has lost log entries that it had acknowledged, and may have lost its votes too. */
  | { readonly kind: "peer-forgot"; readonly node: NodeId }
  /** Raft dropped this proposal or configuration change. */
  | {
      readonly kind: "dropped";
      readonly proposal: number;
      readonly reason: string;
    }
  /** The argument of `RunTimers.addAges`. */
  | { readonly kind: "run-ages"; readonly ages: ReadonlyMap<string, number> }
  /** Milliseconds to add to an Instant to get the wall clock. Sent when the offset changes significantly. */
  | { readonly kind: "wall-clock"; readonly offsetMs: number }
  | { readonly kind: "timeout" };

/** One Raft configuration change. A change with several parts uses joint consensus. */
export interface VoterChange {
  readonly addLearners: readonly NodeId[];
  /** Learners that become voters. */
  readonly promote: readonly NodeId[];
  /** Voters or learners that leave the group. */
  readonly remove: readonly NodeId[];
}

export type CohortEffect =
  /** Adds nodes that fit, or the `home` of a shared volume, to a partial view until `end-search`. */
  | { readonly kind: "search"; readonly request: PlacementRequest; readonly home: NodeId | undefined }
  | { readonly kind: "end-search" }
  | {
      readonly kind: "propose";
      readonly proposal: number;
      readonly command: CohortCommand;
    }
  | {
      readonly kind: "propose-conf-change";
      readonly proposal: number;
      readonly change: VoterChange;
    }
  /**
   * Asks Raft to transfer leadership to this voter without an election timeout, for example because this node
   * is leaving the fleet.
   */
  | { readonly kind: "transfer-leadership"; readonly voter: NodeId }
  | {
      readonly kind: "call";
      readonly callId: number;
      readonly to: NodeId;
      readonly request: PlacementRequest;
    }
  /**
   * All pending awards for one node. They are resent until the node responds, and admission is idempotent by
   * promise ID.
   */
  | {
      readonly kind: "award";
      readonly to: NodeId;
      readonly promises: readonly PromiseTerms[];
      readonly cohort: CohortRef;
      /** No other node has capacity, so the node `to` should preempt replicas of lower priority. */
      readonly makesRoom?: true;
    }
  | {
      readonly kind: "release";
      readonly to: NodeId;
      readonly promises: readonly PromiseId[];
      readonly reason: Cause;
      readonly cohort: CohortRef;
    }
  /**
   * Asks a node to prepare for a replica, repeatedly until the node is ready. The resources of the promise
   * `replaces` count as free.
   */
  | {
      readonly kind: "prepare";
      readonly to: NodeId;
      readonly replaces: PromiseId;
      /** Is not sent. The driver returns the hash with the response. */
      readonly templateHash: string;
      readonly deployment: DeploymentId;
      readonly template: ReplicaTemplate;
      readonly pins?: readonly Pin[];
      /** The replica's shared volumes, if any. */
      readonly volumes?: readonly SharedVolume[];
      readonly name: DeploymentName;
      readonly place?: Place;
      readonly storage?: StorageNeed;
      /** Set for the secondary of a shared replicated volume. */
      readonly userNeeds?: UserNeeds;
    }
  /** Asks a node for a standby copy. `request` is not sent; the driver returns it with the response. */
  | ({ readonly kind: "keep-images"; readonly to: NodeId; readonly request: number } & StandbyRequest)
  | { readonly kind: "release-images"; readonly to: NodeId; readonly deployment: DeploymentId }
  /** Has this node reserve the stop in a budget that other deployments share. Success appears in the log. */
  | { readonly kind: "reserve-stop"; readonly promise: PromiseId }
  /** Asks a node for the CPU usage of the deployment's containers in the last `steps` samples. */
  | {
      readonly kind: "ask-load";
      readonly to: NodeId;
      readonly namespace: string;
      readonly name: string;
      readonly steps: number;
    }
  /**
   * An inquiry: asks a node for the status of all its replicas of this group. The node sends future status
   * reports to `cohort`.
   */
  | {
      readonly kind: "inquire";
      readonly to: NodeId;
      readonly inquiry: number;
      /**
       * Asks the node to resend its status reports with higher sequence numbers, because the logged reports
       * lack some fields.
       */
      readonly isAnew?: true;
      /** When the leader's log recorded that the node was dead and had broken promises. */
      readonly declaredDeadMs?: number;
      /** The contents of the configs that are reloaded without a restart, if any. */
      readonly copies?: readonly EmbeddedConfig[];
      readonly ownConfigs?: readonly OwnConfig[];
      readonly configSets?: readonly ConfigSet[];
      readonly cohort: CohortRef;
    }
  /**
   * `acked` reports are logged and need not be resent. `unknown` promises do not belong to this cohort, so
   * the node releases them.
   */
  | {
      readonly kind: "ack-report";
      readonly to: NodeId;
      readonly acked: readonly {
        readonly promise: PromiseId;
        readonly seq: number;
      }[];
      readonly unknown: readonly PromiseId[];
      readonly cohort: CohortRef;
    }
  /** The leader of a job asks each voter, including itself, for the time. */
  | { readonly kind: "ask-clock"; readonly to: NodeId; readonly request: number }
  /** Asks whether the node has a member of another lineage of this deployment. */
  | { readonly kind: "ask-rival"; readonly to: NodeId; readonly request: number; readonly group: GroupId }
  | { readonly kind: "lock-answered"; readonly request: number; readonly response: ClaimResponse }
  /** These promises may run for one lease period, counted from when their node sent the request. */
  | ({ readonly kind: "leases-granted"; readonly request: number } & LeaseGrant)
  | {
      readonly kind: "reply";
      readonly requestId: string;
      readonly outcome: Outcome<WriteReceipt, Problem>;
    }
  /**
   * Emitted by the leader only. The driver writes the cohort record to the directory nodes, and retries
   * until the write succeeds.
   */
  | { readonly kind: "publish-record"; readonly record: CohortRecord }
  /** Emitted on every Raft member, once for each history event, as entries are applied. */
  | { readonly kind: "event"; readonly event: HistoryEvent }
  /** The deployment is deleted, so the driver should drop this Raft group. */
  | { readonly kind: "retire" };

export type { WriteReceipt } from "./state.ts";
import type { Place } from "../../model/scheduling/place.ts";
import type { EmbeddedConfig, OwnConfig, ConfigSet } from "../../model/storage/sources.ts";
import type { Maintenance } from "../../model/fleet/maintenance.ts";
import type { VolumeNodes } from "../../model/network/endpoints.ts";
