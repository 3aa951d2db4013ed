/** The supervisor's in-memory state of one promise, that is, of one replica on this node. */
import type { Cause } from "../../../model/causes/cause.ts";
import { defined } from "../../../model/assert.ts";
import { pinFor, type Pin } from "../../../model/images/pin.ts";
import type { Probe } from "../../../model/container/probe.ts";
import type { InstancePhase } from "../../../model/cohort/promise.ts";
import { containerIdAt, endpointIdOf } from "../containers/container-ids.ts";
import type { ProblemReport } from "../../../model/problems/reported-problems.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Instant } from "../../machine.ts";
import type { ObservedEndpoint } from "../protocol.ts";
import type { PromiseEntry, ContainerEntry } from "./records.ts";
import { isSidecar, partsOf, type Lane, type Part, type StepInFlight } from "../containers/part.ts";
import { isAsleepOrWaking } from "../../../model/deployment/sleep.ts";
import { createMounts, type Mounts } from "../mounts/state.ts";
import type { ListeningPort, SleepStepName, SleepStepResult, Uses } from "../sleep/protocol.ts";

export interface Lease {
  /** Whether this agent process has been granted a lease. */
  readonly isGranted: boolean;
  /**
   * The time until which running containers may continue. After an agent restart, the initial value is at least
   * `leaseMs` away, because the previous agent process may have been granted a lease just before exiting.
   */
  readonly endsAt: Instant;
  /** The time at which running containers are asked to stop. */
  readonly stopsAt: Instant;
  readonly requestAt: Instant;
  /** The time of the first request since the last grant. */
  readonly requestingSince: Instant | undefined;
  /** Why the node could not use the last grant. */
  readonly failure?: Cause;
}

/**
 * - `starting`: the containers start for a reason other than a wake, such as a new promise or a crash.
 * - `asleep`: the hold is closed, and the containers are frozen or stopped, or about to be.
 * - `timed-out`: `starting` or `waking` has lasted longer than the policy's `waitMs`.
 */
export type SleepStage = "starting" | "awake" | "asleep" | "waking" | "timed-out";

export interface Sleep {
  stage: SleepStage;
  /** The time at which the stage began. Undefined while the replica is halted or has no network. */
  since: Instant | undefined;
  hold: "none" | "open" | "closed" | "unknown";
  freezer: "thawed" | "frozen" | "reclaimed" | "unknown";
  inFlight: SleepStepName | undefined;
  /** The last failed step, until the same step succeeds. Other steps do not wait for `retryAt`. */
  failure:
    | {
        readonly step: SleepStepName;
        readonly count: number;
        readonly message: string;
        readonly retryAt: Instant;
      }
    | undefined;
  /** The last time at which the replica is known to have been in use. */
  usedAt: Instant;
  uses: Uses;
  /** The last results of `read-usage` in this stage, newest first. */
  readings: readonly (SleepStepResult & { readonly at: Instant })[];
  /** How the current run opened its ports. Undefined until a port opens, and in an adopted run. */
  opening:
    | {
        readonly firstAt: Instant;
        lastAt: Instant;
        /** The ports that were open before any client was let through. */
        unprompted: readonly ListeningPort[];
      }
    | undefined;
  /** The last list of the replica's listening ports. Undefined if a container has stopped since. */
  listening: { readonly at: Instant; readonly ports: readonly ListeningPort[] } | undefined;
}

export interface Instance {
  /** The deadline of the time limit. Set once a container runs. */
  limitAt?: Instant;
  /** The promise table entry that is on disk or about to be written. */
  entry: PromiseEntry;
  /** True if the entry has changes that must be passed to `persist`. */
  isDirty: boolean;
  /** Identity of the replica slot on this node. */
  readonly slot: string;
  readonly endpointId: string;
  /** The replica's containers, init containers first. */
  readonly parts: readonly Part[];
  endpoint: "none" | "unsure" | "ready";
  networkNamespace: string | undefined;
  /** The network operation (`attach` or `detach`) in flight. */
  inFlight: StepInFlight | undefined;
  /** Earliest time for the next `attach` or `detach`. */
  retryAt: Instant | undefined;
  networkFailures: number;
  /** The lease that allows the instance to run. Undefined if the instance needs no lease. */
  lease: Lease | undefined;
  /** Set for a single writer that was not running when the agent started, until a leader acks one of its reports. */
  awaitsLeader?: boolean;
  /** Undefined if the replica never sleeps. */
  sleep: Sleep | undefined;
  /** Undefined if the replica has no volumes, or only plain directories. */
  mounts: Mounts | undefined;
  /** The listening TCP sockets at the last poll. */
  sockets?: readonly ListeningPort[];
  /** The number of open sessions, such as `exec` and `cp`. */
  sessions: number;
  /**
   * True if the instance is about to stop. Such an instance is reported as not ready, regardless of its
   * probes.
   */
  isWithdrawn: boolean;
  /** True if an input has affected the instance since the instance was last reconciled. */
  needsVisit: boolean;
  /**
   * For a one-off run: the container that a client has attached to. Not persisted, because the attachment
   * ends when the agent exits.
   */
  attendedId?: string;
  /** For a warm replica: the time at which it stops waiting for another replica's snapshot. */
  snapshotWaitEnd?: Instant;
  /**
   * True if the instance waits for other promises: either a concurrency limit is reached, or an earlier
   * instance of the same slot has not stopped.
   */
  isQueued: boolean;
  /**
   * Set if the instance waits only for the concurrency limit of this class of operations. Undefined if a
   * queued instance waits for anything else; such an instance is reconciled after every input.
   */
  queuedFor: Lane | undefined;
  /** Whether a probe is due, and waits for `probesMax`. */
  hasQueuedProbe: boolean;
  /** The time at which the current sequence of steps first waited for a concurrency limit. */
  queuedSince: Instant | undefined;
  /** The time at which the instance must be reconciled again. */
  wakeAt: Instant | undefined;
  /** The time at which the `starting` phase is reported to the leader, if the start is still in progress. */
  startingReportAt: Instant | undefined;
  /** The serialized content of the latest status report, used to detect changes. */
  reported: string;
  /**
   * The last entry whose status report matched `reported`. While `entry` is this same object, no comparison
   * is needed.
   */
  reportedEntry: PromiseEntry | undefined;
  ackedSeq: number;
  resendAt: Instant | undefined;
  resendDelayMs: number;
  /**
   * The time at which a stopped promise leaves the promise table, even if the leader has not acked its final
   * status report.
   */
  forgetAt: Instant | undefined;
}

export function createInstance(entry: PromiseEntry): Instance {
  return {
    entry,
    isDirty: false,
    slot: `${entry.terms.deployment}/${entry.terms.replica}`,
    endpointId: endpointIdOf(entry.terms),
    parts: partsOf(entry.terms.template),
    endpoint: "none",
    networkNamespace: undefined,
    inFlight: undefined,
    retryAt: undefined,
    networkFailures: 0,
    lease: undefined,
    sleep: undefined,
    mounts: createMounts(entry),
    sessions: 0,
    isWithdrawn: false,
    needsVisit: true,
    isQueued: false,
    queuedFor: undefined,
    hasQueuedProbe: false,
    queuedSince: undefined,
    wakeAt: undefined,
    startingReportAt: undefined,
    reported: "",
    reportedEntry: undefined,
    ackedSeq: -1,
    resendAt: undefined,
    resendDelayMs: 0,
    forgetAt: undefined,
  };
}

/** Returns the container id of the current run, or of the next run if none exists. */
export function runIdOf({ endpointId, entry }: Instance, { index, state }: Part): string {
  const attempt = state.kind === "none" ? (entry.containers[index]?.attempt ?? 0) : state.attempt;
  return containerIdAt(endpointId, index, attempt);
}

/** Returns the ID of the exited container that is being replaced, while its replacement is being created. */
export function replacedIdOf({ endpointId }: Instance, { index, state }: Part): string | undefined {
  if (state.kind !== "unsure" || state.replaces === undefined) return undefined;
  return containerIdAt(endpointId, index, state.replaces);
}

/** Changes the entry in memory. The change reaches the disk with the next change that must be persisted. */
export function updateEntry(instance: Instance, change: Partial<PromiseEntry>): void {
  instance.entry = { ...instance.entry, ...change };
}

/** Makes a job's try count from now on. */
export function countTry(instance: Instance): void {
  const { isUnstarted, ...entry } = instance.entry;
  if (isUnstarted === undefined) return;
  instance.entry = entry;
  instance.isDirty = true;
}

export function entryOf(instance: Instance, part: Part): ContainerEntry {
  return defined(instance.entry.containers[part.index], "the container's entry in the promise table");
}

export function updateContainerEntry(instance: Instance, part: Part, change: Partial<ContainerEntry>): void {
  replacePart(instance, part, { ...entryOf(instance, part), ...change });
}

function replacePart(instance: Instance, part: Part, entry: ContainerEntry): void {
  updateEntry(instance, { containers: instance.entry.containers.with(part.index, entry) });
}

export function stopTimeoutOf({ entry }: Instance, { ending }: Part): number {
  return ending?.timeoutMs ?? entry.terms.template.stopTimeoutMs;
}

export function pinOf(instance: Instance, part: Part): Pin | undefined {
  return entryOf(instance, part).pin ?? pinFor(instance.entry.terms.pins, part.template.image);
}

/**
 * Records the digest that the container's image tag resolved to. Unless the promise already specifies that
 * digest, the digest is persisted before the container is created, so that a restarted agent knows which
 * image runs.
 */
export function setPin(instance: Instance, part: Part, pin: Pin): void {
  if (pinOf(instance, part)?.digest !== pin.digest) instance.isDirty = true;
  updateContainerEntry(instance, part, { pin });
}

/**
 * Records the image's health check. The check is persisted before the container is created, so that a
 * restarted agent keeps running the check.
 */
export function setImageProbe(instance: Instance, part: Part, probe: Probe | undefined): void {
  const { imageProbe: before, ...entry } = entryOf(instance, part);
  if (before === undefined && probe === undefined) return;
  replacePart(instance, part, probe === undefined ? entry : { ...entry, imageProbe: probe });
  instance.isDirty = true;
}

/** Sets the replica's status message for the next status report. Undefined clears the message. */
export function setMessage(instance: Instance, message: Cause | undefined): void {
  if (instance.entry.message === message) return;
  const { message: _, ...entry } = instance.entry;
  instance.entry = message === undefined ? entry : { ...entry, message };
}

/**
 * Replaces the problems that the replica has reported about itself through the API. A problem with an
 * unchanged ID keeps its `sinceMs`.
 */
export function setProblems(instance: Instance, { problems, ttlMs }: ProblemReport, wallMs: number): void {
  const { reported: before, ...entry } = instance.entry;
  const dated = problems.map((problem) => ({
    ...problem,
    sinceMs: before?.problems.find(({ id }) => id === problem.id)?.sinceMs ?? wallMs,
  }));
  instance.entry = dated.length === 0 ? entry : { ...entry, reported: { problems: dated, ttlMs } };
  instance.isDirty = true;
  instance.needsVisit = true;
}

/**
 * Records the network endpoint's addresses and the host ports that the node chose. An empty port list is
 * omitted. The recorded address families on which the replica listens are kept, because they depend on the
 * replica's processes and not on the endpoint.
 */
export function setEndpoint(
  instance: Instance,
  { chosenPorts = [], network }: Pick<ObservedEndpoint, "chosenPorts" | "network">,
): void {
  const { chosenPorts: _ports, network: before, ...entry } = instance.entry;
  const known = before?.families === undefined ? {} : { families: before.families };
  instance.entry = {
    ...entry,
    ...(chosenPorts.length === 0 ? {} : { chosenPorts }),
    ...(network === undefined ? {} : { network: { ...known, ...network } }),
  };
}

/** Sets one container's status message for the next status report. Undefined clears the message. */
export function setPartMessage(
  instance: Instance,
  part: Part,
  message: Cause | undefined,
  needsChange = false,
): void {
  const { message: old, needsChange: _, ...entry } = entryOf(instance, part);
  if (old === message) return;
  if (message === undefined) replacePart(instance, part, entry);
  else replacePart(instance, part, { ...entry, message, ...(needsChange ? { needsChange } : {}) });
}

/** Records how a container's last run exited. `exitCode` is undefined if the exit code is unknown. */
export function setExit(
  instance: Instance,
  part: Part,
  end: { readonly exitCode: number | undefined; readonly oomKilled: boolean; readonly cause: Cause },
): void {
  const {
    exitCode: _code,
    oomKilled: _oom,
    limitHits: _hits,
    exitMessage: _text,
    ...entry
  } = entryOf(instance, part);
  replacePart(instance, part, {
    ...entry,
    lastEnd: end.cause,
    ...omitUndefined({ exitCode: end.exitCode }),
    ...(end.oomKilled ? { oomKilled: true } : {}),
  });
  if (isSidecar(part) || (part.isInit && end.exitCode === 0)) return;
  const { exitCode: _, ...rest } = instance.entry;
  instance.entry = end.exitCode === undefined ? rest : { ...rest, exitCode: end.exitCode };
}

/** Returns true if containers may be created and started. */
export function areVolumesReady({ mounts }: Instance): boolean {
  return mounts === undefined || (mounts.state === "ready" && !mounts.isClosing);
}

export function isUnmounted({ mounts }: Instance): boolean {
  return mounts === undefined || mounts.state === "none";
}

/** Returns true if the promise has no container, network endpoint, mount or pending operation left. */
function isGone(instance: Instance): boolean {
  return (
    instance.inFlight === undefined &&
    instance.endpoint === "none" &&
    isUnmounted(instance) &&
    instance.parts.every(({ inFlight, state }) => inFlight === undefined && state.kind === "none")
  );
}

/**
 * Returns true if an init container has failed and will not be retried. The other containers then never
 * start.
 */
export function hasFailedInit(instance: Instance): boolean {
  return instance.parts.some((part) => {
    if (!part.isInit) return false;
    const { isDone, exitCode } = entryOf(instance, part);
    return isDone && exitCode !== 0;
  });
}

/** Returns true if the restart policy will not start any more containers. */
export function isCompleted(instance: Instance): boolean {
  return (
    instance.parts.every((part) => part.isInit || entryOf(instance, part).isDone) || hasFailedInit(instance)
  );
}

export function phaseOf(instance: Instance): InstancePhase {
  const { entry, parts } = instance;
  if (entry.desired === "released") return isGone(instance) ? "stopped" : "stopping";
  // After a failed init container or a time limit, other containers may still be stopping.
  const isActive = ({ state, inFlight }: Part) => state.kind === "running" || inFlight?.step === "start";
  if (isCompleted(instance) && !parts.some(isActive)) return "completed";
  if (isAsleepOrWaking(entry)) return "running";
  const isWaiting = ({ retryAt, state }: Part): boolean => retryAt !== undefined && state.kind !== "running";
  if (instance.retryAt !== undefined || parts.some(isWaiting)) return "backoff";
  const isUp = (part: Part): boolean =>
    part.isInit || part.state.kind === "running" || entryOf(instance, part).isDone;
  if (parts.every(isUp)) return "running";
  if (instance.mounts?.failure !== undefined) return "backoff";
  return parts.some(({ isBegun }) => isBegun) || instance.inFlight !== undefined ? "starting" : "admitted";
}
