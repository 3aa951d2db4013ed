/** The records of the promise table, as the supervisor stores them on disk. */
import type { Cause } from "../../../model/causes/cause.ts";
import type { ReplicaNetwork } from "../../../model/network/endpoints.ts";
import type { PromiseId } from "../../../model/ids.ts";
import type { LimitHits } from "../../../model/problems/limit-hits.ts";
import type { Pin } from "../../../model/images/pin.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type {
  CohortRef,
  ContainerPhase,
  InstancePhase,
  PromiseTerms,
} from "../../../model/cohort/promise.ts";
import type { ReportedProblem } from "../../../model/problems/reported-problems.ts";
import type { PortSpec } from "../../../model/deployment/spec.ts";
import type { SleepStatus } from "../../../model/deployment/sleep.ts";
import type { ListeningPort } from "../sleep/protocol.ts";
import type { VmStart } from "../../../model/runtimes/vm.ts";
import type { ResourceWarning } from "../../../model/usage/warnings.ts";

/** The stored state of one container of a promise. */
export interface ContainerEntry extends VmStart {
  /** The highest attempt for which a container may have been created. Each run is a new attempt. */
  readonly attempt: number;
  /** The last attempt that is known to have started; -1 before the first. */
  readonly startedAttempt: number;
  /** Successful starts; all but the first are restarts. */
  readonly starts: number;
  /**
   * Restarts that count towards `restartLimit`, since a user last requested a restart. Undefined if there are
   * none or no limit applies.
   */
  readonly retries?: number;
  /**
   * True if the container has exited and will not restart, either because it is a successful init container
   * or because the restart policy forbids a restart.
   */
  readonly isDone: boolean;
  /** True if the latest run passed its startup probe, or has none. */
  readonly hasStartedUp: boolean;
  /** True until the latest run's `postStart` hook has succeeded. A restarted agent runs the hook again. */
  readonly awaitsHook?: boolean;
  /**
   * True if the wait for the container to listen on its port timed out, and the port has not opened since.
   * While the flag is set, a restarted container is ready without waiting again.
   */
  readonly isPortSilent?: boolean;
  /** True from the decision to stop the container for a sleep or a restore until its next start, which is no restart. */
  readonly awaitsWake?: boolean;
  readonly phase: ContainerPhase;
  readonly ready: boolean;
  readonly exitCode?: number;
  readonly oomKilled?: boolean;
  readonly limitHits?: LimitHits;
  readonly lastEnd?: Cause;
  readonly exitMessage?: Cause;
  readonly message?: Cause;
  /** Set if `message` describes a problem that only a change of the spec can fix. */
  readonly needsChange?: true;
  readonly imageDigest?: string;
  /** The image that the tag resolved to for the first run. All later runs use the same image. */
  readonly pin?: Pin;
  /** The image's health check, if the template asks for it. */
  readonly imageProbe?: Probe;
  /** The image's `VOLUME` paths at which the node mounts a volume that the template lacks. */
  readonly unnamedData?: readonly string[];
}

/** A promise as stored in the promise table on disk. */
export interface PromiseEntry {
  readonly kind: "promise";
  readonly terms: PromiseTerms;
  /** The cohort that receives the status reports. */
  readonly cohort: CohortRef;
  /** Position in the order of admission; older promises are started first. */
  readonly order: number;
  readonly desired: "running" | "released";
  readonly releaseReason?: Cause;
  /** Init containers first, as in the template. */
  readonly containers: readonly ContainerEntry[];
  readonly phase: InstancePhase;
  readonly ready: boolean;
  /** The sequence number of the latest report. */
  readonly seq: number;
  /** The exit code of the last container that exited. A successful init container does not count. */
  readonly exitCode?: number;
  /** The replica's status message: the reason why the replica is waiting or has failed. */
  readonly message?: Cause;
  /** The host ports chosen for the replica's network endpoint. `network` has the endpoint's addresses. */
  readonly chosenPorts?: readonly PortSpec[];
  readonly network?: ReplicaNetwork;
  /** The problems that the replica reports about itself through the API. Absent if there are none. */
  readonly reported?: { readonly problems: readonly ReportedProblem[]; readonly ttlMs: number };
  readonly warnings?: readonly ResourceWarning[];
  /** The own configs whose files may differ from `terms`, because a reload has begun. */
  readonly reloading?: readonly string[];
  readonly sleep?: SleepStatus;
  /** Set while a step of scale to zero keeps failing. A restarted agent drops the field, and tries again. */
  readonly sleepProblem?: ReportedProblem;
  /** The ports on which the replica listened when it last fell asleep. */
  readonly portsBeforeSleep?: readonly ListeningPort[];
  /** The TCP ports that were open only on a loopback address. */
  readonly loopbackPorts?: readonly number[];
  /** As in `InstanceReport`. */
  readonly openPorts?: readonly number[];
  /** The time from the first to the last new port in the last run. If absent, a wake waits for every port. */
  readonly lastPortMs?: number;
  /** The number of wakes in a row in which an awaited port opened only after the clients had passed. */
  readonly missedWakes?: number;
  /** Set for a job's try from its admission, and durably cleared before the first step `start`. */
  readonly isUnstarted?: true;
  /** With a time limit: the wall clock when the first container began to run. */
  readonly startedMs?: number;
  /** Wall clock, milliseconds since 1970, when the phase began. */
  readonly sinceMs: number;
}

/** The marker of a released promise, kept so that a late duplicate of the promise's award is refused. */
export interface Tombstone {
  readonly kind: "tombstone";
  readonly promise: PromiseId;
  /** Wall clock, milliseconds since 1970. */
  readonly atMs: number;
}

/** The promise table stores an entry or a tombstone under each promise ID. */
export type PromiseTableRecord = PromiseEntry | Tombstone;
