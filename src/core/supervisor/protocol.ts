/**
 * The inputs and effects of the supervisor, the state machine that runs a node's containers.
 * A "step" is one operation on a container or its network (see `StepName`). A "report" is a replica's status
 * report to its deployment's leader.
 */
import type { Cause } from "../../model/causes/cause.ts";
import type { AddressFamily, ReplicaNetwork } from "../../model/network/endpoints.ts";
import type { DeploymentId, GroupId, NodeId, PromiseId } from "../../model/ids.ts";
import type { LimitCounts } from "../../model/problems/limit-hits.ts";
import type { Pin } from "../../model/images/pin.ts";
import { placeText } from "../../model/scheduling/constraints.ts";
import type { Probe, ProbeAction } from "../../model/container/probe.ts";
import type { CohortRef, InstancePhase, InstanceReport, PromiseTerms } from "../../model/cohort/promise.ts";
import type { ProblemReport } from "../../model/problems/reported-problems.ts";
import type { Instant } from "../machine.ts";
import type { ContainerTemplate, PortSpec, Resources } from "../../model/deployment/spec.ts";
import { formatSleep } from "../../model/deployment/sleep.ts";
import type { ListeningPort, Uses, SleepInput, SleepStepEffect } from "./sleep/protocol.ts";
import type { VmStart } from "../../model/runtimes/vm.ts";
import type { MountEffect, MountInput, MountStepName } from "./mounts/protocol.ts";
import type { Place } from "../../model/scheduling/place.ts";
import type { EmbeddedConfig, OwnConfig } from "../../model/storage/sources.ts";
import type { PortNeeds } from "../../model/scheduling/offers.ts";
import type { ResourceWarning } from "../../model/usage/warnings.ts";
import type { SetValues } from "../../model/storage/config-set.ts";
import type { PromiseTableRecord } from "./promises/records.ts";

/** The container fields that the supervisor reads. A subset of the runtime port's `ContainerStatus`. */
export interface ObservedContainer {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly phase: "created" | "running" | "exited" | "unknown";
  /**
   * In phase `unknown`, a container with a pid is still running but has lost its monitor process. A container
   * without a pid has exited.
   */
  readonly pid?: number;
  /**
   * True if the container's main process never started, because the process that created the container died
   * first.
   */
  readonly isUnbegun?: boolean;
  readonly exitCode?: number;
  readonly oomKilled?: boolean;
  readonly exitMessage?: string;
  /** The guard has stopped or killed the container, because its lease ran out. */
  readonly isStoppedByGuard?: true;
  /** A human-readable reason why the node stopped the container. */
  readonly message?: Cause;
}

/**
 * The fields of a replica's network endpoint that the supervisor reads. A subset of the fabric port's
 * `Endpoint`.
 */
export interface ObservedEndpoint {
  readonly id: string;
  readonly networkNamespace: string;
  /** The template's `anyPort` ports, with the host ports that were chosen for them. */
  readonly chosenPorts?: readonly PortSpec[];
  /** The address at which other machines reach the endpoint. */
  readonly network?: ReplicaNetwork;
  readonly hasHold?: true;
}

export type StepName =
  /**
   * Ensure that the container's image is on the node: the pinned digest if there is one, or else the tag
   * according to the pull policy. `abort` cancels this step.
   */
  | "ensure-image"
  /** Create the replica's network endpoint. */
  | "attach"
  /** Create the container in the endpoint's network namespace. */
  | "create"
  | "start"
  /** Run the container's post-start hook. `abort` cancels this step. */
  | "post-start"
  /** Run the container's pre-stop hook, for at most the stop timeout. */
  | "pre-stop"
  /** Send the stop signal to the container's main process. */
  | "stop"
  /** Send SIGKILL to the container's main process. */
  | "kill"
  | "remove"
  | "detach";

export interface StepFailure {
  /**
   * The error code from the container runtime, image store or fabric. The supervisor handles
   * `no-such-container` and `not-running` specially.
   */
  readonly code: string;
  /** A human-readable description. */
  readonly message: string;
  /** True if an early retry cannot help, as with `bad-command` or a digest mismatch. */
  readonly permanent: boolean;
  /**
   * The source of the failure.
   * - `machine`: another machine may succeed, as with a full disk, a missing path or a failing runtime.
   * - `spec`: no machine can succeed until the spec changes.
   */
  readonly owner: "machine" | "spec";
}

export type SupervisorInput =
  | SleepInput
  | MountInput
  /**
   * New contents of configs whose mounted files all have `reload` set, so that the containers need no
   * restart.
   */
  | {
      readonly kind: "reloaded";
      readonly promise: PromiseId;
      readonly copies: readonly EmbeddedConfig[];
      readonly ownConfigs: readonly OwnConfig[];
      readonly sets?: SetValues;
      /** Replaces the field of the same name in `PromiseEntry`. */
      readonly reloading?: readonly string[];
    }
  /** The first input, sent once: the stored promise table, and the node's containers and endpoints. */
  | {
      readonly kind: "start";
      readonly records: readonly PromiseTableRecord[];
      readonly containers: readonly ObservedContainer[];
      readonly endpoints: readonly ObservedEndpoint[];
      readonly wallMs: number;
      /** The time that is left of the previous agent's leases, where that is more than `leaseMs`. */
      readonly leasesLeftMs?: ReadonlyMap<PromiseId, number>;
    }
  /** The wall clock was set. Adding the offset to an `Instant` gives its time. */
  | { readonly kind: "wall-clock"; readonly offsetMs: number }
  /** New promises for which the placement core found capacity. The response is an `admission` effect. */
  | {
      readonly kind: "admit";
      readonly terms: readonly PromiseTerms[];
      readonly cohort: CohortRef;
      readonly wallMs: number;
    }
  /**
   * Release the listed promises. If a listed promise is not in the promise table, any later award of that
   * promise is refused.
   */
  | {
      readonly kind: "release";
      readonly promises: readonly PromiseId[];
      readonly reason: Cause;
      /**
       * The cohort that gets a `stopped` report for promises that are not in the promise table. If undefined,
       * no such report is sent.
       */
      readonly cohort?: CohortRef;
    }
  /**
   * The cohort's members changed, or the cohort was recovered. All reports are resent to the new cohort
   * members.
   */
  | { readonly kind: "cohort-changed"; readonly cohort: CohortRef }
  /**
   * A leader requests reports for all promises of its Raft group. With `isAnew`, the reports get higher
   * sequence numbers.
   */
  | { readonly kind: "inquired"; readonly group: GroupId; readonly isAnew: boolean }
  /**
   * A clone of this node has sent reports under the same identity, so all reports are resent with higher
   * sequence numbers.
   */
  | { readonly kind: "number-anew" }
  /**
   * The leader has received the listed reports. A promise that was reported as stopped may be removed from
   * the promise table.
   */
  | {
      readonly kind: "acked";
      readonly acks: readonly {
        readonly promise: PromiseId;
        readonly seq: number;
      }[];
    }
  /**
   * A user requests a restart of one container, or of all except the init containers. Running containers are
   * stopped, and containers in backoff start immediately.
   */
  | {
      readonly kind: "restart";
      readonly promise: PromiseId;
      readonly container?: string;
      readonly cause: Cause;
    }
  | {
      readonly kind: "step-done";
      readonly promise: PromiseId;
      readonly step: StepName;
      /** Name of the container that the step was for; undefined for `attach` and `detach`. */
      readonly container?: string;
      /** Set by `ensure-image`. */
      readonly imageDigest?: string;
      readonly pin?: Pin;
      /** Set by `ensure-image`, unless empty. See `ContainerEntry`. */
      readonly unnamedData?: readonly string[];
      /** Set by `ensure-image` if the template asks for the image's health check and the image has one. */
      readonly imageProbe?: Probe;
      /** Set with `imageProbe`. See `Part.startGraceMs`. */
      readonly startGraceMs?: number;
      /** Set by `create` and `start` for a VM. */
      readonly vm?: VmStart;
      /** Set by `attach`. */
      readonly networkNamespace?: string;
      readonly chosenPorts?: readonly PortSpec[];
      readonly network?: ReplicaNetwork;
    }
  | {
      readonly kind: "step-failed";
      readonly promise: PromiseId;
      readonly step: StepName;
      readonly container?: string;
      readonly error: StepFailure;
    }
  | {
      readonly kind: "sweep-ended";
      readonly target: SweepTarget;
      /** Undefined if the target was removed. */
      readonly error?: StepFailure;
    }
  /** The leader has granted a lease, which counts from `requestedAt`. */
  | {
      readonly kind: "leased";
      readonly promise: PromiseId;
      readonly requestedAt: Instant;
      readonly durationMs: number;
    }
  /** Requests the next renewal now. */
  | { readonly kind: "renew-lease"; readonly promise: PromiseId }
  /** The leader has granted a lease, but the node cannot pass it to the guard process. */
  | { readonly kind: "lease-failed"; readonly promise: PromiseId; readonly message: string }
  /** A client has attached to this container of a one-off run, so the container may start. */
  | { readonly kind: "attended"; readonly promise: PromiseId; readonly containerId: string }
  /** The result of a `probe` effect. Ignored if the container is gone. */
  | {
      readonly kind: "probed";
      readonly promise: PromiseId;
      readonly container: string;
      readonly containerId: string;
      readonly purpose: ProbePurpose;
      readonly isHealthy: boolean;
      /** A human-readable description of the result. */
      readonly detail: Cause;
      /** The reason why the snapshot after this probe failed, or why an earlier snapshot was unusable. */
      readonly snapshotFailure?: string;
    }
  /** Endpoint addresses have changed. The supervisor responds with an immediate `observe` effect. */
  | { readonly kind: "endpoints-changed" }
  /** The address families on which the replica's processes listen, as far as the node can tell. */
  | {
      readonly kind: "families-seen";
      readonly promise: PromiseId;
      readonly families: readonly AddressFamily[];
    }
  /** The replica's processes listen on these TCP ports. */
  | { readonly kind: "ports-seen"; readonly promise: PromiseId; readonly ports: readonly ListeningPort[] }
  /** The problems that the replica reports about itself have changed or expired. */
  | { readonly kind: "problems-reported"; readonly promise: PromiseId; readonly report: ProblemReport }
  | {
      readonly kind: "warnings-changed";
      readonly promise: PromiseId;
      readonly warnings: readonly ResourceWarning[];
    }
  /**
   * The kernel's counts of how often a container hit its resource limits. Ignored if the container has
   * exited.
   */
  | {
      readonly kind: "limits-counted";
      readonly promise: PromiseId;
      readonly containerId: string;
      readonly counts: LimitCounts;
    }
  /**
   * The runtime reports an exit. Duplicates and unknown containers are ignored. May arrive before `start`.
   */
  | { readonly kind: "container-ended"; readonly status: ObservedContainer }
  /** The response to `observe`. The driver retries until listing succeeds. */
  | {
      readonly kind: "observed";
      readonly observation: number;
      readonly containers: readonly ObservedContainer[];
      /**
       * If omitted, endpoints left by an agent that died during `attach` are not removed until the next agent
       * start.
       */
      readonly endpoints?: readonly ObservedEndpoint[];
    }
  | { readonly kind: "timeout" }
  /**
   * The replicas of the listed promises are about to stop. The replicas keep running but must get no new
   * connections. Without `promises`, the input applies to all promises, because the node is about to leave.
   */
  | { readonly kind: "withdraw"; readonly promises?: readonly PromiseId[]; readonly reason: Cause }
  /** The node returns these promises to their cohorts, which schedule the replicas elsewhere. */
  | { readonly kind: "give-back"; readonly promises: readonly PromiseId[]; readonly reason: Cause }
  /**
   * The machine is shutting down. Containers are stopped, and nothing more is started or admitted. The
   * promises are kept, and run again after the reboot.
   */
  | { readonly kind: "halt" }
  /**
   * Stops the containers of the matching promises, including promises admitted later, while their volumes are
   * moved or restored. The promises stay in the promise table. The hold applies until the next `hold` input
   * with the same reason. This input may arrive before `start`.
   */
  | { readonly kind: "hold"; readonly reason: HoldReason; readonly isHeld: (terms: PromiseTerms) => boolean }
  /**
   * Names the users of the volumes that snapshots are reading, including promises admitted later. Applies until
   * the next `freeze` input.
   */
  | { readonly kind: "freeze"; readonly roleOf: RoleOf }
  /** The node is leaving the fleet. All promises are released, and no more are admitted. */
  | { readonly kind: "stop-all"; readonly reason: Cause };

export type HoldReason = "move" | "restore" | "install";

/** A reader has only read-only mounts of the volumes. */
export type VolumeRole = "writer" | "reader";
export type RoleOf = (terms: PromiseTerms) => VolumeRole | undefined;

export interface SweepTarget {
  readonly what: "container" | "endpoint";
  readonly id: string;
}

/**
 * The supervisor's effects. The driver executes effects in array order, and the effects of an earlier input
 * first. Effects after a `persist` wait until that write is durable. The driver starts `step`, `sweep` and
 * `observe` effects in order without waiting for them to finish; their results come back as inputs.
 */
export type SupervisorEffect =
  /** Write all changes in one commit. A record replaces the existing record of the same promise. */
  | {
      readonly kind: "persist";
      readonly records: readonly PromiseTableRecord[];
      readonly removed: readonly PromiseId[];
    }
  /**
   * The response to `admit`, executed after the promises are durable. A promise is refused if it was already
   * released, if a different promise has the same ID, or if the node is leaving or shutting down.
   */
  | {
      readonly kind: "admission";
      readonly admitted: readonly PromiseId[];
      readonly refused: readonly PromiseId[];
    }
  /**
   * Start a step. Each container has at most one step in flight. The result is `step-done` or `step-failed`.
   */
  | StepEffect
  /**
   * Cancel the `ensure-image`, `create` or hook step in flight. The cancelled step still results in `step-done`
   * or `step-failed`.
   */
  | { readonly kind: "abort"; readonly promise: PromiseId; readonly container: string }
  | ProbeEffect
  | SleepStepEffect
  | MountEffect
  /** Request a lease from the cohort's leader. A grant comes back as `leased`. */
  | {
      readonly kind: "ask-lease";
      readonly terms: PromiseTerms;
      readonly cohort: CohortRef;
      readonly requestedAt: Instant;
    }
  /** Remove a container or endpoint that belongs to no promise. The result is `sweep-ended`. */
  | { readonly kind: "sweep"; readonly target: SweepTarget }
  /** List the containers and endpoints. The result is `observed`. */
  | { readonly kind: "observe"; readonly observation: number }
  /** Send a report to the cohort's leader. The supervisor repeats this effect until the report is acked. */
  | {
      readonly kind: "report";
      readonly report: InstanceReport;
      readonly cohort: CohortRef;
    }
  | { readonly kind: "event"; readonly event: SupervisorEvent };

export interface StepEffect {
  readonly kind: "step";
  readonly step: StepName;
  readonly promise: PromiseId;
  readonly terms: PromiseTerms;
  readonly endpointId: string;
  /** The container that the step applies to. Undefined for `attach` and `detach`. */
  readonly container?: ContainerRun;
  /** The network namespace that the container joins. Set for `create`. */
  readonly networkNamespace?: string;
}

/** One run of one container of a replica. */
export interface ContainerRun {
  readonly id: string;
  readonly attempt: number;
  /** The container's template. The template's name is unique within the replica. */
  readonly template: ContainerTemplate;
  /** The image that the tag must resolve to. Undefined if it is not pinned yet. */
  readonly pin?: Pin;
  /** The digest of the image that was pulled for the container. */
  readonly imageDigest?: string;
  /** See `ContainerEntry`. */
  readonly unnamedData?: readonly string[];
  /**
   * For `create`: the ID of the previous, exited container. The new container inherits the previous
   * container's output, and the previous container is removed once the new one is created.
   */
  readonly replaces?: string;
  /** For `pre-stop`: replaces the template's stop timeout. */
  readonly stopTimeoutMs?: number;
}

/** `port` checks whether a container without a probe is listening yet. */
export type ProbePurpose = "startup" | "readiness" | "liveness" | "port";

/** Probe a running container. The result is `probed`, after `timeoutMs` at the latest. */
export interface ProbeEffect {
  readonly kind: "probe";
  readonly promise: PromiseId;
  readonly container: string;
  readonly containerId: string;
  readonly endpointId: string;
  readonly purpose: ProbePurpose;
  readonly action: ProbeAction;
  readonly timeoutMs: number;
  /** If the probe succeeds, take a snapshot before reporting the result. `timeoutMs` does not cover that. */
  readonly takesSnapshot?: true;
}

/** Events for logs and event streams. */
export type SupervisorEvent =
  | { readonly name: "admitted"; readonly promise: PromiseId }
  | {
      readonly name: "adopted";
      readonly promise: PromiseId;
      readonly phase: InstancePhase;
    }
  | { readonly name: "phase"; readonly report: InstanceReport }
  | {
      readonly name: "releasing";
      readonly promise: PromiseId;
      readonly reason: Cause;
    }
  /** The promise was removed from the table. */
  | {
      readonly name: "forgotten";
      readonly promise: PromiseId;
      readonly deployment: DeploymentId;
      readonly endpointId: string;
      readonly isAcked: boolean;
    }
  | {
      readonly name: "step-failed";
      readonly promise: PromiseId;
      readonly step: StepName;
      readonly container?: string;
      readonly code: string;
      readonly message: string;
    }
  /**
   * This node cannot run the replica. The promise is given back, so that the leader can schedule the replica
   * on another node.
   */
  | {
      readonly name: "gave-up";
      readonly promise: PromiseId;
      readonly template: PromiseTerms["template"];
      readonly deployment: DeploymentId;
      readonly reason: Cause;
    }
  | {
      readonly name: "container-ended";
      readonly promise: PromiseId;
      readonly container: string;
      readonly cause: Cause;
    }
  /**
   * A run has failed, or was released before it became ready. Emitted before any step removes the container.
   */
  | {
      readonly name: "run-failed";
      readonly promise: PromiseId;
      readonly container: string;
      readonly containerId: string;
    }
  /** A container's readiness has changed. */
  | {
      readonly name: "readiness";
      readonly promise: PromiseId;
      readonly container: string;
      readonly ready: boolean;
      readonly cause: Cause;
    }
  /**
   * A running container is about to be stopped. After the exit, the restart policy decides whether the
   * container runs again.
   */
  | {
      readonly name: "ending";
      readonly promise: PromiseId;
      readonly container: string;
      readonly cause: Cause;
    }
  /** Not repeated while the step keeps failing with the same message. */
  | {
      readonly name: "mount-failed";
      readonly promise: PromiseId;
      readonly step: MountStepName;
      readonly message: string;
    }
  | { readonly name: "sweeping"; readonly target: SweepTarget }
  | {
      readonly name: "sweep-failed";
      readonly target: SweepTarget;
      readonly message: string;
    }
  /** A container that should be running is missing or stopped in the runtime's list. */
  | {
      readonly name: "vanished";
      readonly promise: PromiseId;
      readonly containerId: string;
    };

/** A read-only view of a promise in the table. */
export interface PromiseEntryView {
  readonly terms: PromiseTerms;
  readonly cohort: CohortRef;
  readonly desired: "running" | "released";
  /** In template order, init containers first. */
  readonly containers: readonly HeldContainer[];
  readonly releaseReason?: Cause;
  readonly reported?: ProblemReport;
  readonly reloading?: readonly string[];
  readonly isUnstarted?: true;
  /** Set while a replica that may sleep is awake: the last time of each use that the supervisor measures. */
  readonly uses?: Uses;
  readonly hasSession?: boolean;
  /** The newest state, which may not have been reported yet. */
  readonly report: InstanceReport;
}

/** A container of a promise, including one that is being stopped. */
export interface HeldContainer {
  readonly name: string;
  readonly isInit: boolean;
  /** The id of the latest container that was created. */
  readonly id: string;
  /** The digest of the image that was pulled for the container. */
  readonly imageDigest?: string;
  /** See `ContainerEntry`. */
  readonly unnamedData?: readonly string[];
  /** The container runs, and its startup probe has not succeeded yet. */
  readonly isStartingUp?: true;
}

/** The facts that the scheduler needs about one promise that has not stopped. */
export interface HeldPromise extends PortNeeds {
  readonly promise: PromiseId;
  readonly group: GroupId;
  readonly deployment: string;
  readonly epoch: number;
  readonly replica: number;
  /** The deployment's `namespace/name`. */
  readonly holder: string;
  readonly resources: Resources;
  readonly place?: Place;
  /** Set if the replica cannot run on two nodes at the same time. */
  readonly isBound?: true;
  /** Set if the promise was released but has not stopped yet. */
  readonly isGoing?: true;
}

/**
 * Returns true if two references describe the same cohort. The leader and the order of the voters are
 * ignored.
 */
export function sameCohort(a: CohortRef, b: CohortRef): boolean {
  const voters = (ref: CohortRef): readonly NodeId[] => ref.voters.toSorted();
  const theirs = voters(b);
  return (
    a.group === b.group &&
    a.epoch === b.epoch &&
    a.founder === b.founder &&
    placeText(a.place) === placeText(b.place) &&
    a.hasBudget === b.hasBudget &&
    a.isSingleWriter === b.isSingleWriter &&
    JSON.stringify(a.exposure) === JSON.stringify(b.exposure) &&
    formatSleep(a.sleep) === formatSleep(b.sleep) &&
    a.voters.length === b.voters.length &&
    voters(a).every((voter, i) => voter === theirs[i])
  );
}
