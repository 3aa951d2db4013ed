/**
 * The supervisor's in-memory state of one container of a replica, called a "part" in the code. A part has the
 * container's current run, and the operation ("step") in flight, such as an image pull, a start or a stop.
 */
import type { Cause } from "../../../model/causes/cause.ts";
import type { AdapterName } from "../../../model/runtimes/runtime-table.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type { ContainerPhase, InstancePhase } from "../../../model/cohort/promise.ts";
import type { ContainerTemplate, ReplicaTemplate } from "../../../model/deployment/spec.ts";
import type { Instant } from "../../machine.ts";
import type { ProbePurpose, StepName } from "../protocol.ts";
import type { ContainerEntry } from "../promises/records.ts";

/** The state of the container in the runtime. A part has at most one current run. */
export type RunState =
  | { readonly kind: "none" }
  /**
   * The container is being created, or an operation on the container failed. The container may not exist, or
   * may exist in any state.
   */
  | {
      readonly kind: "unsure";
      readonly attempt: number;
      /**
       * The attempt number of the exited run that this run replaces. The exited container may exist until the
       * new container is created.
       */
      readonly replaces: number | undefined;
    }
  | { readonly kind: "created"; readonly attempt: number }
  | {
      readonly kind: "running";
      readonly attempt: number;
      readonly since: Instant;
    }
  | {
      readonly kind: "ended";
      readonly attempt: number;
      /** Undefined if the exit status is unknown. */
      readonly exitCode: number | undefined;
      /** The duration of the run, or 0 if unknown. */
      readonly ranMs: number;
      /** True once the restart policy has been applied to this exit. */
      readonly isSettled: boolean;
      /**
       * The remains of the exited container. `logs`: the container is kept for its output. `nothing`: the
       * container was removed. `doubtful`: the container survived SIGKILL or lost its monitor process, and
       * may still be running. A `doubtful` container must be removed before the restart policy is applied.
       */
      readonly remains: "logs" | "doubtful" | "nothing";
    };

/** The progress of a stop that the node has initiated. */
export interface StopProgress {
  /** The last action taken to stop the container. */
  readonly sent: "nothing" | "hook" | "stop" | "kill";
  /** Earliest time for the next action. */
  readonly until: Instant;
  /** The time at which SIGKILL is due. Undefined before the first action. */
  readonly killAt: Instant | undefined;
  /**
   * The reason for stopping a container whose promise is still active. Undefined if the container stops
   * because its promise was released.
   */
  readonly cause: Cause | undefined;
  /** Replaces the template's stop timeout. */
  readonly timeoutMs?: number | undefined;
}

/**
 * A class of steps with its own concurrency limit. With separate limits, slow pulls do not delay starts,
 * starts do not delay stops, and hooks have no limit. Each runtime adapter has its own limits for starts
 * and stops, so that a hung daemon or a slow boot does not delay the replicas of other runtimes. So has
 * each deployment with mounted volumes, whose steps may wait for a dead server.
 */
export type Lane = "image" | "hook" | `${"start" | "stop"} ${AdapterName | `deployment ${string}`}`;

export interface StepInFlight {
  readonly step: StepName;
  readonly lane: Lane;
}

/** The state of one probe of the current run. */
export interface ProbeRun {
  readonly purpose: ProbePurpose;
  probe: Probe;
  nextAt: Instant;
  isInFlight: boolean;
  /** The readiness and liveness probes have the same action, period and timeout. */
  readonly canShare?: boolean;
  /** The result of the probe in flight counts for both readiness and liveness. */
  isShared?: boolean;
  /** The probe in flight overlaps a freeze for a snapshot, so its failure does not count. */
  isExcused?: boolean;
  /** The number of consecutive successes. `failures` is also consecutive. */
  successes: number;
  failures: number;
}

export interface Part {
  readonly name: string;
  /** The position in the template, counting init containers first. */
  readonly index: number;
  /** Containers start in the order of their stages, and then of their positions. */
  readonly stage: number;
  readonly isInit: boolean;
  readonly template: ContainerTemplate;
  state: RunState;
  hasImage: boolean;
  /**
   * For how long after a start the image's health check may fail before `readyWithin` begins. Not stored, so an
   * agent restart ends that time.
   */
  startGraceMs?: number | undefined;
  /**
   * True if the attempt number in the container's stored entry has not been used to create a container yet.
   */
  isAttemptFresh: boolean;
  /**
   * True if the container has started since the replica's network was created, so later containers may start.
   */
  hasStarted: boolean;
  /**
   * True once this agent process has begun to start the container, for example by pulling the container's
   * image.
   */
  isBegun: boolean;
  inFlight: StepInFlight | undefined;
  isAborting: boolean;
  /** Earliest time for the next step. */
  retryAt: Instant | undefined;
  /** The number of failed steps since the container last started. */
  stepFailures: number;
  /** The number of consecutive exits without a long run in between. */
  crashes: number;
  ending: StopProgress | undefined;
  /** The probes of the current run. Empty unless the container is running. */
  probes: ProbeRun[];
  /**
   * The value of the supervisor's step counter at the last change to this container. A container list that
   * was requested from the runtime at a lower counter value is outdated for this container.
   */
  touched: number;
}

export function isSidecar({ isInit, template }: Part): boolean {
  return !isInit && template.sidecar === true;
}

/** Returns whether `part` starts before `other`, and so stops after `other`. */
export function startsBefore(part: Part, other: Part): boolean {
  return (part.stage - other.stage || part.index - other.index) < 0;
}

/** Each init container has a stage, and the main containers share the last. Sidecars lie between these. */
function stageOf(container: ContainerTemplate, initContainers: readonly ContainerTemplate[]): number {
  const at = initContainers.findIndex(({ name }) => name === (container.startsBefore ?? container.name));
  return 2 * (at < 0 ? initContainers.length : at) + (container.sidecar === true ? 0 : 1);
}

export const noRun: RunState = { kind: "none" };

/** Returns the state of an exited run that is kept only for its logs. */
export function endedRun(attempt: number): RunState {
  return { kind: "ended", attempt, exitCode: undefined, ranMs: 0, isSettled: true, remains: "logs" };
}

export function partsOf({ initContainers, containers }: ReplicaTemplate): Part[] {
  return [...initContainers, ...containers].map((template, index) => ({
    name: template.name,
    index,
    stage: stageOf(template, initContainers),
    isInit: index < initContainers.length,
    template,
    state: noRun,
    hasImage: false,
    isAttemptFresh: false,
    hasStarted: false,
    isBegun: false,
    inFlight: undefined,
    isAborting: false,
    retryAt: undefined,
    stepFailures: 0,
    crashes: 0,
    ending: undefined,
    probes: [],
    touched: 0,
  }));
}

/** Returns the initial stored entry of every container in a template. */
export function freshEntries({ initContainers, containers }: ReplicaTemplate): readonly ContainerEntry[] {
  return [...initContainers, ...containers].map(() => ({
    attempt: 0,
    startedAttempt: -1,
    starts: 0,
    isDone: false,
    hasStartedUp: false,
    phase: "waiting",
    ready: false,
  }));
}

export function partPhaseOf(part: Part, entry: ContainerEntry, replica: InstancePhase): ContainerPhase {
  if (replica === "stopping" || replica === "stopped") return "stopping";
  if (part.state.kind === "running") return part.ending === undefined ? "running" : "stopping";
  if (entry.isDone) return "completed";
  if (part.retryAt !== undefined) return "backoff";
  return part.inFlight !== undefined || part.state.kind !== "none" ? "starting" : "waiting";
}
