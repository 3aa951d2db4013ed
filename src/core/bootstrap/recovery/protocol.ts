/**
 * Inputs and effects of `RecoveryMachine`. The recovery rules (the A, R and L series) are in
 * docs/internals/protocols/bootstrap.md.
 *
 * The state machine keeps no copy of the node's Raft members and promises. Each response includes the node's
 * current state of the cohort, so no decision uses state from before a wait.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import type { BranchState, HeldInstance } from "../../../model/cohort/ancestry.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import type { DeploymentId, GroupId, NodeId } from "../../../model/ids.ts";
import type { CohortRef } from "../../../model/cohort/promise.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import type { Descendant } from "./kept-quorum.ts";
import type { KeptMember } from "./leftovers.ts";
import type { KeptLog } from "./lost-voters.ts";

/** The lineage-related part of a cohort's state. */
export interface LineageState extends BranchState {
  /** The cohort record that the leader would publish for this state. */
  readonly record: CohortRecord;
  readonly spec: DeploymentSpec;
}

/** The Raft configuration that a member has applied. */
export interface Configuration {
  readonly voters: readonly NodeId[];
  /** The old voters while the configuration is joint; otherwise empty. */
  readonly votersOutgoing: readonly NodeId[];
}

export interface Member extends KeptMember, Configuration {
  /** Identifies this Raft member object. A member that is dropped and created again gets a new serial. */
  readonly serial: number;
  readonly isYielding: boolean;
  /** False if the member has had no leader since the agent started, and so may have been away for any time. */
  readonly hasHadLeader: boolean;
  /** The applied state. Undefined before the member's first snapshot. */
  readonly applied: LineageState | undefined;
  /**
   * The state after all log entries, committed or not. Undefined if there is no such state, or if the state
   * cannot be trusted.
   */
  readonly newest: LineageState | undefined;
}

/** This node's local state of one cohort. */
export interface LocalCohortState {
  readonly member: Member | undefined;
  /** The cohort reference stored in each of this node's promises to the cohort. */
  readonly cohortRefs: readonly CohortRef[];
  /** True if the replica of at least one of these promises should be running. */
  readonly isRunning: boolean;
}

/** The fields that are needed to find a cohort's leader. */
export type CohortAddress = Pick<CohortRecord, "deployment" | "group" | "voters">;

export interface Hold {
  readonly kind: "hold";
  readonly epoch: number;
}

export type LineageChange = Hold | { readonly kind: "delete" };

/**
 * A voter's response to a poll about a cohort. Only a confirmed leader responds with `leads`. `kept-quorum` is
 * possible only in a poll with a `descendant`.
 */
export type VoterResponse =
  "leads" | "leads-without-asker" | "kept-quorum" | "not-steward" | "unknown-group" | "silent";

/** One node's surviving state of a deployment. */
export interface NodeRemains {
  readonly node: NodeId;
  readonly log: RemainingLog | undefined;
  /** The node has a log that it may be able to use after a restart. */
  readonly isQuarantined?: true;
  readonly held: readonly HeldInstance[];
}

interface RemainingLog extends KeptLog, Omit<NewestLog, "node"> {
  readonly group: GroupId;
  readonly term: number;
  /** Set if the node's Raft configuration has one voter. */
  readonly soleVoter?: NodeId;
}

/** The newest surviving log. */
export interface NewestLog {
  readonly node: NodeId;
  readonly index: number;
  /** The encoded cohort state, which is opaque to `RecoveryMachine`. */
  readonly state: Uint8Array;
  /** The last committed spec version, if the lost voters may replace the later versions (rule R10). */
  readonly committedVersion?: number;
}

/** The surviving state from which a deployment is recovered. */
export interface SurvivingState {
  readonly record: CohortRecord;
  /** Undefined if no log survives. Recovery then uses the spec in the cohort record. */
  readonly newest: NewestLog | undefined;
  readonly remains: readonly NodeRemains[];
  readonly voters: readonly NodeId[];
  /** The voters that are dead or have lost the cohort's state (A9). */
  readonly lost: readonly NodeId[];
  /** Set if the recovered cohort must outrank an earlier recovery (R4). */
  readonly hold?: Hold | undefined;
  /** True if the recovery has waited for the longest lease in the surviving log (A11). */
  readonly areLeasesExpired?: boolean;
}

/**
 * A request to the driver. Each request concerns one cohort ("the group") and gets one response of the same
 * kind.
 */
export type RecoveryRequest =
  /** Return only the local state (`LocalCohortState`). Waits for a member that is still being created. */
  | { readonly kind: "look" }
  /**
   * Wait until this node has reached its fleet or `withinMs` has passed. Stop waiting if the group's local
   * Raft member no longer leads.
   */
  | { readonly kind: "meet-fleet"; readonly withinMs: number }
  /** Look up the cohort record. With `mayBeOwnCopy`, a directory node may use its local copy. */
  | { readonly kind: "look-up"; readonly deployment: DeploymentId; readonly mayBeOwnCopy?: true }
  | { readonly kind: "publish"; readonly record: CohortRecord }
  | {
      readonly kind: "poll";
      readonly cohort: Pick<CohortRecord, "group" | "voters">;
      readonly descendant?: Descendant | undefined;
      /** No caller waits for the outcome, so slow voters get a longer timeout. */
      readonly isPatient?: true;
    }
  /** Send the local member's spec and the group's local replicas to the leader of `to`. */
  | { readonly kind: "hand-over"; readonly to: CohortRecord }
  /** Ask the leader of the record's cohort to apply the record's spec again. */
  | { readonly kind: "remind"; readonly record: CohortRecord; readonly requestId: string }
  | {
      readonly kind: "ask-leader";
      readonly of: CohortAddress;
      readonly requestId: string;
      readonly change: LineageChange;
    }
  /** Propose a change through the group's local member, which is the leader. */
  | { readonly kind: "propose"; readonly requestId: string; readonly change: LineageChange }
  /** Delete the group's local member, including its data on disk. `winner` is set at the end of a merge. */
  | { readonly kind: "drop"; readonly winner?: CohortRecord }
  /** Reset the group's local member, if it has no leader and its log ends before `commitIndex` (C15). */
  | { readonly kind: "reset"; readonly commitIndex: number }
  | { readonly kind: "report-again" }
  | { readonly kind: "check-link" }
  /**
   * Query the live nodes for their state of the deployment. In a large fleet, query only some nodes plus
   * `voters`.
   */
  | {
      readonly kind: "gather";
      readonly deployment: DeploymentId;
      readonly group: GroupId;
      readonly voters: readonly NodeId[];
    }
  /** Decode the state in `newest`, and include any newer spec from the cohort record. */
  | { readonly kind: "read"; readonly record: CohortRecord; readonly newest: NewestLog }
  /**
   * Bootstrap the new cohort from this node. `request` identifies the user request that receives the outcome,
   * if any.
   */
  | { readonly kind: "found-anew"; readonly left: SurvivingState; readonly request: number | undefined };

/** `forgotten`: none of the voters knows the cohort. */
export type LeaderReply = "taken" | "not-taken" | "forgotten";

export type RecoveryResponse =
  | { readonly kind: "look" }
  | { readonly kind: "meet-fleet" }
  | { readonly kind: "look-up"; readonly record: CohortRecord | undefined }
  | { readonly kind: "publish" }
  | { readonly kind: "poll"; readonly responses: readonly VoterResponse[] }
  | { readonly kind: "hand-over"; readonly reply: LeaderReply }
  | { readonly kind: "remind"; readonly reply: LeaderReply }
  | { readonly kind: "ask-leader"; readonly reply: LeaderReply }
  | { readonly kind: "propose"; readonly isTaken: boolean }
  | { readonly kind: "drop" }
  | { readonly kind: "reset" }
  | { readonly kind: "report-again" }
  /** `isLinked` is true if this machine's link is up and its gateway responds. */
  | { readonly kind: "check-link"; readonly isLinked: boolean }
  | {
      readonly kind: "gather";
      /** The responses, in order of arrival. */
      readonly remains: readonly NodeRemains[];
      /** Live nodes that did not respond, including nodes that came up during the query. */
      readonly silent: readonly NodeId[];
      readonly suspect: readonly NodeId[];
    }
  /** `known` is the cohort record derived from the log alone. `leaseMs` is as in `longestLeaseMs`. */
  | {
      readonly kind: "read";
      readonly known: CohortRecord;
      readonly isExclusive: boolean;
      readonly leaseMs?: number | undefined;
    }
  /** `refusal` is the reason if no cohort was created. */
  | { readonly kind: "found-anew"; readonly refusal: string | undefined };

export interface FleetInput {
  readonly kind: "fleet";
  readonly alive: readonly NodeId[];
  readonly dead: readonly NodeId[];
  /** The dead nodes that have left, were forgotten, or are confirmed to be off. */
  readonly off?: readonly NodeId[];
  /** Voters that the member list lacks. They count as dead, but only for their own cohorts. */
  readonly unlisted?: readonly NodeId[];
  /** This node's Raft members of deployments that are not deleted. */
  readonly members: readonly (CohortAddress & Configuration & { readonly learners: readonly NodeId[] })[];
  /** This node's cohort records with a voter that is not alive, each with its directory nodes, nearest first. */
  readonly stored: readonly { readonly record: CohortRecord; readonly directoryNodes: readonly NodeId[] }[];
}

/** All members and promises on this node, collected without network requests. */
export interface Survey {
  readonly kind: "surveyed";
  readonly members: readonly (KeptMember & Pick<Member, "serial">)[];
  /**
   * One entry for each cohort with a promise on this node. `stored` is the deployment's cohort record, if
   * this node stores it.
   */
  readonly promised: readonly { readonly cohortRef: CohortRef; readonly stored: CohortRecord | undefined }[];
}

export type RecoveryInput =
  /** The node has joined its fleet, so the periodic scans for stale state can start. */
  | { readonly kind: "start" }
  | FleetInput
  /** The response to `survey`. */
  | Survey
  /** A member restored from an earlier agent run was elected. The response is `may-lead`. */
  | { readonly kind: "elected"; readonly request: number; readonly group: GroupId; readonly serial: number }
  /** The directory's record (`holding`) names another cohort, which outranks `group`. */
  | { readonly kind: "deposed"; readonly group: GroupId; readonly holding: CohortRecord }
  /** Most voters have lost state that the local member had in this epoch. */
  | { readonly kind: "overruled"; readonly cohort: CohortAddress; readonly epoch: number }
  /**
   * A leader has older state than this node has seen of the leader's cohort. Either the leader was deposed,
   * or most voters' disks were rolled back.
   */
  | { readonly kind: "outranked"; readonly leader: NodeId; readonly cohort: CohortRef }
  /** The cohort's voters seem to have lost its state (rule A9). */
  | { readonly kind: "forgotten"; readonly deployment: DeploymentId; readonly group: GroupId }
  /** A user ran `muster recover`. The response is `refuse`, or the outcome of `found-anew`. */
  | {
      readonly kind: "recover";
      readonly request: number;
      readonly record: CohortRecord;
      readonly mayRunTwice: boolean;
    }
  | {
      readonly kind: "answer";
      readonly ticket: number;
      readonly response: RecoveryResponse;
      readonly here: LocalCohortState;
    }
  /** A request failed, for example because this node's disk is too slow. */
  | { readonly kind: "failed"; readonly ticket: number; readonly error: string }
  | { readonly kind: "timeout" };

/** The reason why a manual recovery was refused. */
export type RecoveryRefusal =
  | { readonly kind: "led" | "unanswered" | "nothing-left" | "exclusive" }
  | { readonly kind: "failed"; readonly error: string };

export type RecoveryEvent =
  | { readonly kind: "unlinked" }
  | { readonly kind: "exclusive-waits" | "nothing-left" | "reminded"; readonly record: CohortRecord }
  | { readonly kind: "not-founded"; readonly record: CohortRecord; readonly reason: string }
  | { readonly kind: "holds" | "deleted-elsewhere"; readonly record: CohortRecord; readonly other: GroupId }
  | { readonly kind: "yielded"; readonly group: GroupId; readonly holding: GroupId }
  /**
   * A spec was discarded, because it was applied in this lineage after the deployment was deleted in another.
   */
  /** `lostId` identifies a change that the deletion of its own cohort did not know. */
  | { readonly kind: "declared-in-vain"; readonly spec: DeploymentSpec; readonly lostId?: string }
  /** F9: a creation was discarded although it may have been acknowledged. */
  | { readonly kind: "creation-dropped"; readonly spec: DeploymentSpec; readonly lostId: string }
  | {
      readonly kind: "failed";
      readonly at: "founding" | "yielding" | "confirming" | "leftovers";
      readonly group: GroupId;
      readonly error: string;
    };

export type RecoveryEffect =
  /**
   * Respond with the input `answer` or `failed`, which must carry `ticket`. Only the first response counts.
   */
  | {
      readonly kind: "ask";
      readonly ticket: number;
      readonly group: GroupId;
      readonly request: RecoveryRequest;
    }
  | { readonly kind: "survey" }
  /**
   * Set whether the group's local member yields to another lineage (`yields`) or stops yielding (`holds`).
   */
  | { readonly kind: "stand"; readonly group: GroupId; readonly news: "yields" | "holds" }
  /** Release all promises to the group. */
  | { readonly kind: "release"; readonly group: GroupId; readonly reason: Cause }
  /** Send the change once, to the node `leader` only, without waiting for a response. */
  | {
      readonly kind: "tell-leader";
      readonly leader: NodeId;
      readonly group: GroupId;
      readonly requestId: string;
      readonly change: LineageChange;
    }
  /** Probe the gateways in advance, so that `check-link` has a result. */
  | { readonly kind: "probe-gateways" }
  | { readonly kind: "may-lead"; readonly request: number; readonly mayLead: boolean }
  | {
      readonly kind: "refuse";
      readonly request: number;
      readonly record: CohortRecord;
      readonly refusal: RecoveryRefusal;
    }
  | { readonly kind: "event"; readonly event: RecoveryEvent };
