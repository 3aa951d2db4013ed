/**
 * The replicated state that every Raft member of a cohort holds. The state is immutable: each command
 * produces a new value, so a snapshot can be taken at any time.
 */
import type { Cause } from "../../model/causes/cause.ts";
import { type LeaseDuration, leaseMs } from "../../model/cohort/lease.ts";
import type { Conflict } from "../../model/cohort/conflict.ts";
import type { WriteResponse } from "../../model/cohort/write-response.ts";
import type { Locks } from "../../model/storage/lock.ts";
import { activeRuns, type JobState } from "../../model/jobs/job-state.ts";
import type { Advice } from "../../model/problems/advice.ts";
import type { ReplicaNetwork } from "../../model/network/endpoints.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { DeploymentId, GroupId, NodeId, PromiseId } from "../../model/ids.ts";
import type { Obstacle } from "../../model/scheduling/unschedulable.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { Dependencies } from "../../model/deployment/start-order.ts";
import type { Pin } from "../../model/images/pin.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { failedContainer, type ContainerReport, type InstancePhase } from "../../model/cohort/promise.ts";
import { protocolOfJob, protocolOfSpec, protocolOfTemplate } from "../../model/fleet/protocol.ts";
import type { ReportedProblem } from "../../model/problems/reported-problems.ts";
import type { DeploymentSpec, PortSpec, ReplicaTemplate } from "../../model/deployment/spec.ts";
import type { Relations } from "../../model/cohort/ancestry.ts";
import type { Rollout } from "./versions/versions.ts";
import type { AwaitedVersions } from "../../model/deployment/update-order.ts";
import type { StoreState } from "./store/state.ts";
import type { SleepStatus } from "../../model/deployment/sleep.ts";
import type { SlotCopies } from "../../model/storage/replication.ts";
import type { HistoryOrigin } from "../../model/history/chain.ts";
import type { ResourceWarning } from "../../model/usage/warnings.ts";
import type { StopReservation } from "../../model/deployment/disruption.ts";

/**
 * The stage of a promise:
 * - `awarded`: logged, but the node has not responded.
 * - `promised`: stored in the node's promise table.
 * - `releasing`: to be stopped.
 * - `broken`: the node is dead or no longer has the replica. The promise is kept so that the replica can be
 *   released if the node returns.
 */
export type PromiseStage = "awarded" | "promised" | "releasing" | "broken";

export interface PromiseRecord {
  readonly id: PromiseId;
  readonly replica: number;
  readonly node: NodeId;
  readonly templateHash: string;
  readonly stage: PromiseStage;
  /** The last reported phase, or `admitted` before the first report. */
  readonly phase: InstancePhase;
  /** Whether all containers were running and healthy in the last report. */
  readonly ready: boolean;
  /** Sequence number of the latest logged report, or 0 before the first. */
  readonly seq: number;
  readonly restarts: number;
  readonly exitCode?: number;
  readonly message?: Cause;
  readonly imageDigest?: string;
  readonly chosenPorts?: readonly PortSpec[];
  readonly network?: ReplicaNetwork;
  readonly problems?: readonly ReportedProblem[];
  readonly warnings?: readonly ResourceWarning[];
  readonly sleep?: SleepStatus;
  /**
   * The replica had completed when its data moved to another node, so the replica's status reports do not
   * show where the data is.
   */
  readonly isLeftBehind?: true;
  /** Undefined means `leaseMs`. */
  readonly leaseDuration?: LeaseDuration;
  /** `failover: fast` broke the promise while its lease lasted. */
  readonly isBrokenEarly?: true;
  /** A job's attempt from a merged lineage. No active run has it, and it runs to its end. */
  readonly isDetached?: true;
  readonly stop?: StopReservation;
  /** Wall clock when this stage or phase began. */
  readonly sinceMs: number;
  /** Container status from the latest logged report. Empty before the first. */
  readonly containers: readonly ContainerReport[];
}

/** `notes` is empty in the replicated state. The leader adds notes when it replies. */
export interface WriteReceipt extends WriteResponse {
  /** For a store, the version of the value. */
  readonly version?: number;
}

export type RequestOutcome = Outcome<WriteReceipt, Problem>;

export interface HeldUpdate {
  readonly spec: DeploymentSpec;
  readonly templateHash: string;
  readonly pins: readonly Pin[];
  /** Wall clock when the update was requested. */
  readonly declaredMs: number;
  readonly isConfined?: true;
  /** Readable reasons for the wait. */
  readonly reasons: readonly Cause[];
  /**
   * Set if the update was cancelled. The `HeldUpdate` is then kept only to report the failure, until the next
   * spec is applied.
   */
  readonly failure?: { readonly version: number; readonly cause: Cause };
}

export interface VersionPorts {
  readonly templateHash: string;
  readonly ports: readonly number[];
  /** The version's aliases and hosts, as they were when another version replaced it. */
  readonly routes?: readonly PortRoute[];
}

export interface PortRoute {
  readonly name: string;
  /** The container port. */
  readonly port: number;
  readonly protocol: "tcp" | "udp";
}

export interface CohortState {
  readonly group: GroupId;
  readonly deployment: DeploymentId;
  readonly epoch: number;
  readonly founder: NodeId;
  /** Wall clock when the deployment was created. */
  readonly declaredMs: number;
  /** Index of the last applied entry. */
  readonly index: number;
  readonly status: "active" | "deleting" | "deleted";
  readonly spec: DeploymentSpec;
  /** Hash of the desired template, including any suffix from `restartedHash`. */
  readonly templateHash: string;
  /** The load needs more replicas than `scale.max`. */
  readonly isOverloaded?: true;
  /** Counts changes of the spec. */
  readonly specVersion: number;
  readonly charterVersion: number;
  /** The voters as last logged. Raft's own configuration is authoritative. */
  readonly voters: readonly NodeId[];
  /** The last leader in the log and its term. Undefined and 0 before the first leader. */
  readonly steward: NodeId | undefined;
  readonly stewardTerm: number;
  readonly nextOrdinal: number;
  /**
   * Number of slots that are empty for a reason other than an update: they were never filled, or their node
   * died. An update proceeds even if these slots cannot be scheduled, and waits only for the slots that the
   * update itself emptied.
   */
  readonly emptyOtherwise: number;
  /** Promises by ID, in the order in which they were awarded. */
  readonly promises: ReadonlyMap<PromiseId, PromiseRecord>;
  /** Templates by hash, without documents: the desired template and the templates of occupied slots. */
  readonly templates: ReadonlyMap<string, ReplicaTemplate>;
  /** Image pins by template hash, for `templates` and for earlier versions. See `pins.ts`. */
  readonly pins: ReadonlyMap<string, readonly Pin[]>;
  /** Responses to the latest `requestsMax` user requests, oldest first. */
  readonly requests: ReadonlyMap<string, RequestOutcome>;
  /**
   * By slot, the node that has the slot's volume data. An entry outlives the promise and survives scaling
   * down.
   */
  readonly homes: ReadonlyMap<number, NodeId>;
  /** The `VOLUME` paths at which replicas without a mount have kept files (model/storage/replica-data.ts). */
  readonly unnamedData?: readonly string[];
  /** The TCP ports that the versions have opened. No entry depends on them, so an older voter may drop them. */
  readonly openPorts?: readonly VersionPorts[];
  /** By slot, the copies of its replicated volumes. A record lasts as long as an entry of `homes`. */
  readonly copies: ReadonlyMap<number, SlotCopies>;
  /** Set for good once copies are known to exist. A slot may then have copies although it has no record. */
  readonly hadCopies?: true;
  /** The `longestLeaseMs` of a deleted deployment of this name, until this cohort has waited for that lease. */
  readonly priorLeaseMs?: number;
  /** As in `CohortRecord`. */
  readonly series?: readonly GroupId[];
  /** As in `CohortRecord`. */
  readonly priorLine?: Relations["line"];
  /** With `ordinals: ordered`: the slots that have had their turn to start. See `ordered-slots.ts`. */
  readonly startedSlots?: readonly number[];
  /** With `update.partition`: the version of the slots below the partition. `templates` has its template. */
  readonly partitionHash?: string;
  /** Slots that stay empty although higher ones are filled. See `slots.ts`. */
  readonly closed: ReadonlySet<number>;
  /** Maps each slot that is being replaced to its successor's slot. See `replacements.ts`. */
  readonly replacements: ReadonlyMap<number, number>;
  /**
   * Rollout status of the desired version, and the version history. Undefined until there is a second
   * version.
   */
  readonly rollout: Rollout | undefined;
  /**
   * Conditions that dependencies must still meet before any replica is scheduled. Empty once the deployment
   * has started.
   */
  readonly awaits: Dependencies;
  /** The dependency versions that the first start or the held update still waits for. */
  readonly awaitedVersions: AwaitedVersions;
  /** A spec that is applied once `awaitedVersions` meet their conditions. See `held-update.ts`. */
  readonly heldUpdate: HeldUpdate | undefined;
  /** A job's runs and schedule. */
  readonly job: JobState | undefined;
  /** A store's contents, once it has been written to. */
  readonly store?: StoreState;
  /** A store's locks, once one has been acquired. */
  readonly locks?: Locks;
  /** Related lineages. Undefined for most cohorts, which were never recovered or merged. */
  readonly relations: Relations | undefined;
  /** The conflicts that no user has dealt with, oldest first. Undefined if there are none. */
  readonly conflicts?: readonly Conflict[];
  /** The last declaration, until every ingress has confirmed the restrictions of its hosts. */
  readonly unconfirmedIndex?: number;
  readonly unplaced: {
    readonly key: string;
    readonly reasons: readonly Cause[];
    /** The reasons in structured form, as found since the last user request. */
    readonly obstacles?: readonly Obstacle[];
    /** The commands that the reasons suggest, as data. */
    readonly helps?: readonly Advice[];
  };
  /** The newest `historyMax` events, oldest first. */
  readonly history: readonly HistoryEvent[];
  /** Total number of history events ever written. */
  readonly historyCount: number;
  /** Set if the deployment had an earlier history that is lost. */
  readonly historyOrigin?: HistoryOrigin;
}

/** Returns the protocol version that a Raft member must support to interpret this state correctly. */
export function protocolOfState(state: CohortState): number {
  const { spec, heldUpdate, templates, rollout } = state;
  return Math.max(
    protocolOfSpec(spec),
    rollout?.isRecovered === true ? 7 : 0,
    (state.unnamedData ?? state.conflicts ?? state.unconfirmedIndex) === undefined ? 0 : 7,
    ...activeRuns(state.job).map(({ settings }) => protocolOfJob(settings)),
    heldUpdate === undefined ? 0 : protocolOfSpec(heldUpdate.spec),
    ...templates.values().map(protocolOfTemplate),
    ...(rollout?.former ?? []).map(({ template }) => protocolOfTemplate(template)),
  );
}

export function mayHoldLease(promise: PromiseRecord): boolean {
  return isOccupying(promise) || promise.isBrokenEarly === true;
}

/** Returns the longest lease under which a replica may be running, if that is longer than `leaseMs`. */
export function longestLeaseMs(state: Pick<CohortState, "promises" | "priorLeaseMs">): number | undefined {
  let longest = state.priorLeaseMs ?? 0;
  for (const promise of state.promises.values())
    if (mayHoldLease(promise)) longest = Math.max(longest, promise.leaseDuration?.ms ?? 0);
  return longest > leaseMs ? longest : undefined;
}

/** Number of responses that are kept for retried requests. */
export const requestsMax = 256;
/** Number of history events kept in the state. */
export const historyMax = 1_000;
/**
 * Number of broken promises that are kept for release. The oldest are dropped, and a later status report on a
 * dropped promise gets the response `unknown`.
 */
export const brokenMax = 256;

/** Returns whether the promise occupies its slot, which it does unless it is broken. */
export function isOccupying(promise: PromiseRecord): boolean {
  return promise.stage !== "broken";
}

/** Returns whether the promise is awarded or promised, that is, neither being released nor broken. */
export function isServing(promise: PromiseRecord): boolean {
  return promise.stage === "awarded" || promise.stage === "promised";
}

/**
 * Returns whether the replica is running and ready for traffic. Only such replicas count toward the desired
 * number.
 */
export function isRunning(promise: PromiseRecord): boolean {
  return promise.stage === "promised" && promise.phase === "running" && promise.ready;
}

/** Returns whether the replica is running and ready, or has completed successfully. */
export function isAvailable(promise: PromiseRecord): boolean {
  return isRunning(promise) || (promise.stage === "promised" && isDone(promise));
}

/** Returns whether the replica has completed successfully. */
function isDone({ phase, containers }: PromiseRecord): boolean {
  return phase === "completed" && failedContainer(containers) === undefined;
}

/**
 * Returns whether the replica has completed with an unknown exit code, as after a power cut, and no container
 * is known to have failed.
 */
export function hasUnknownEnd(promise: PromiseRecord): boolean {
  const known = promise.containers.filter(({ exitCode }) => exitCode !== undefined);
  return promise.phase === "completed" && !isDone(promise) && failedContainer(known) === undefined;
}
