/** A promise: a node's durable commitment to run one replica of one template. */
import type { Cause } from "../causes/cause.ts";
import { isCause } from "../causes/parse.ts";
import type { RunTerms } from "../jobs/job.ts";
import type { Lineage } from "./cohort-record.ts";
import type { ReplicaNetwork } from "../network/endpoints.ts";
import type { Exposure } from "../network/reach.ts";
import type { DeploymentId, GroupId, NodeId, PromiseId } from "../ids.ts";
import type { LimitHits } from "../problems/limit-hits.ts";
import type { Pin } from "../images/pin.ts";
import type { ReportedProblem } from "../problems/reported-problems.ts";
import type { PortSpec, ReplicaTemplate } from "../deployment/spec.ts";
import type { SleepPolicy, SleepStatus } from "../deployment/sleep.ts";
import type { VmStart } from "../runtimes/vm.ts";
import type { Place } from "../scheduling/place.ts";
import type { ResourceWarning } from "../usage/warnings.ts";

/** The terms that a leader awards and a node records in its promise table. */
export interface PromiseTerms {
  readonly id: PromiseId;
  readonly group: GroupId;
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  /**
   * The cohort's epoch. A node refuses an award if it has already admitted one with a higher epoch for the
   * same deployment.
   */
  readonly epoch: number;
  /** The replica's slot number, from 0. */
  readonly replica: number;
  readonly templateHash: string;
  readonly template: ReplicaTemplate;
  /** The digests of the template's image tags that have been resolved so far. */
  readonly pins?: readonly Pin[];
  /** The images of the deployment's other versions. The node does not garbage-collect them. */
  readonly keptImages?: readonly string[];
  /** The template has no `copies`, but the slot's data may be in a copy, which must be exported first. */
  readonly mustExport?: true;
  /** The replica may run only while it has a lease. */
  readonly guarantee?: "exclusive";
  /**
   * Set if the replica replaces an older replica. A container without a probe then becomes ready when its
   * port accepts connections, or at the latest after this time.
   */
  readonly portWaitMs?: number;
  /** The TCP ports that must all have opened before a container without a probe is ready, without a time limit. */
  readonly requiredPorts?: readonly number[];
  /** Any one of `requiredPorts` is enough. */
  readonly needsOnePort?: true;
  /** At the award, another replica was running or about to start, so other services may start first. */
  readonly isRedundant?: true;
  /** For jobs: the run and attempt that this promise executes. */
  readonly run?: RunTerms;
}

/**
 * The lifecycle phases of a promise's instance, as its node reports them.
 * - `admitted`: nothing has started yet.
 * - `starting`: the image, network or container is being set up.
 * - `backoff`: the instance exited or failed to start, and will be retried.
 * - `completed`: the instance exited, and the restart policy does not restart it.
 * - `stopped`: nothing of the instance remains on the node.
 */
export const instancePhases = [
  "admitted",
  "starting",
  "running",
  "backoff",
  "completed",
  "stopping",
  "stopped",
] as const;
export type InstancePhase = (typeof instancePhases)[number];

/**
 * The phases of one container.
 * - `waiting`: the container waits for its image, or for earlier containers.
 * - `backoff`: the container exited or failed to start, and will be retried.
 * - `completed`: the container exited and is not restarted.
 * - `stopping`: the node is stopping the container.
 */
export const containerPhases = [
  "waiting",
  "starting",
  "running",
  "backoff",
  "completed",
  "stopping",
] as const;
export type ContainerPhase = (typeof containerPhases)[number];

/** Returns whether the replica is a job's try or has the restart policy `never`, so that its work is never resumed. */
export function runsOnce({ template, run }: Pick<PromiseTerms, "template" | "run">): boolean {
  return template.restart === "never" || run !== undefined;
}

/** Returns whether the node stopped the container for a reason that is unrelated to its process. */
export function isPlannedEnd(cause: string | undefined): boolean {
  return isCause(cause, "machine-shutdown", "stopped-for-move", "volume-unavailable", "sidecar-stopped");
}

export interface ContainerReport extends VmStart {
  /** The container's name in the template. */
  readonly name: string;
  /** Whether this is an init container, which runs to completion before the others start. */
  readonly isInit: boolean;
  readonly phase: ContainerPhase;
  /** Whether the container is running and passes its startup and readiness probes, if it has any. */
  readonly ready: boolean;
  /** The number of starts after the first. */
  readonly restarts: number;
  /** The last exit code. Also absent if the exit was not observed. */
  readonly exitCode?: number;
  /** Whether the last exit was an OOM kill. */
  readonly oomKilled?: boolean;
  /** The resource limits that the container has hit since it last started. */
  readonly limitHits?: LimitHits;
  /** The human-readable reason for the last exit. The field is kept after a restart. */
  readonly lastEnd?: Cause;
  /** The last run's `exitMessageFile`, as the cause `exit-message`. */
  readonly exitMessage?: string;
  /** The human-readable reason for the current phase. */
  readonly message?: Cause;
  /**
   * Set if the spec itself prevents the start. The container would fail on any node, so only a new spec
   * helps.
   */
  readonly needsChange?: true;
  /** Digest of the image that runs. */
  readonly imageDigest?: string;
  /** The digest that the container's tag resolved to. */
  readonly pin?: Pin;
}

/**
 * Returns the first container of a completed replica that did not succeed. An unknown exit code, as after a
 * power cut, counts as a failure.
 */
export function failedContainer<Container extends Pick<ContainerReport, "exitCode">>(
  containers: readonly Container[],
): Container | undefined {
  return containers.find(({ exitCode }) => exitCode !== 0);
}

/** Returns whether a replica is ready or has succeeded. An unknown exit code counts as a failure. */
export function isReadyOrDone(replica: {
  readonly ready: boolean;
  readonly phase: string;
  readonly containers: readonly Pick<ContainerReport, "exitCode">[];
}): boolean {
  return (
    replica.ready || (replica.phase === "completed" && failedContainer(replica.containers) === undefined)
  );
}

export const openPortsMax = 64;

/** A node's latest report on one of its promises. A higher `seq` supersedes a lower one. */
export interface InstanceReport {
  readonly promise: PromiseId;
  readonly seq: number;
  readonly phase: InstancePhase;
  /** Whether the replica is running and every running container is ready, so that it can receive traffic. */
  readonly ready: boolean;
  /** The sum over all containers. */
  readonly restarts: number;
  /** The exit code of the most recent container exit. */
  readonly exitCode?: number;
  /** A human-readable reason: what failed, or what the node is waiting for. */
  readonly message?: Cause;
  /** When this phase began on the node, in wall-clock milliseconds since the Unix epoch. */
  readonly sinceMs: number;
  /** Digest of the image that the first container runs. */
  readonly imageDigest?: string;
  /**
   * The host ports that the node chose for the template's automatic ports (`anyPort`). Absent if the template
   * has none.
   */
  readonly chosenPorts?: readonly PortSpec[];
  /** The encrypted tail of the output, set when a job's attempt has finished. */
  readonly sealedOutput?: string;
  /** Set in the last report of a job's try that never started a container, so that the try is not counted. */
  readonly isUnstarted?: true;
  /** The image's `VOLUME` paths that the template does not mount. Their files tie the replica to its node. */
  readonly unnamedData?: readonly string[];
  /** The TCP ports on which the replica has listened at some time. */
  readonly openPorts?: readonly number[];
  /** The replica's network details. */
  readonly network?: ReplicaNetwork;
  /** The problems that the replica reports through the API. Absent if there are none. */
  readonly problems?: readonly ReportedProblem[];
  readonly warnings?: readonly ResourceWarning[];
  /** Absent while the replica is awake. */
  readonly sleep?: SleepStatus;
  /** The containers in template order, init containers first. Empty once the replica is being stopped. */
  readonly containers: readonly ContainerReport[];
}

/**
 * The `seq` of a report that says that a promise is not in the node's promise table. The value exceeds any
 * real sequence number, because no later report may supersede such a report.
 */
export const absentSeq = 2 ** 40;

/** Identifies a cohort and its members, so that a replica's node knows where to send reports. */
export interface CohortRef {
  readonly group: GroupId;
  readonly deployment: DeploymentId;
  readonly epoch: number;
  /**
   * The node that created the Raft group. With `first`, lets the receiver rank this lineage against others
   * (see `Rank`).
   */
  readonly founder?: NodeId;
  readonly first?: Lineage;
  /** The Raft term of the leader that sent this reference. */
  readonly term: number;
  readonly voters: readonly NodeId[];
  /**
   * The latest log index that this reference reflects. Lets the receiver detect reordered messages. Undefined
   * if unknown.
   */
  readonly asOf?: number;
  /** The placement rules, including affinity to other deployments. Each replica's node enforces the rules. */
  readonly place?: Place;
  /** The spec's sleep policy. The policy is not part of a promise's terms, so a change replaces no replica. */
  readonly sleep?: SleepPolicy;
  /** The spec has a disruption budget. A node cannot evaluate it, and therefore does not preempt the replica. */
  readonly hasBudget?: true;
  /** The replica is a single writer, which another node may have taken over while this one was off. */
  readonly isSingleWriter?: true;
  /** Lets a node with a partial view protect a replica before the deployment's endpoints arrive. */
  readonly private?: true;
  /**
   * The spec's public ports on every address. All others are private, including an old replica's port that the spec
   * has lost. Undefined if the spec has none. A node stores it with the promise, and so has it at boot.
   */
  readonly exposure?: Exposure;
  /** The earlier lineages whose promises the cohort has inherited. Undefined if there are none. */
  readonly groupsBefore?: readonly GroupId[];
}
