/**
 * The content and timing of the status reports that a node sends to a deployment's leader about each replica.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import type { Instant } from "../../machine.ts";
import type { PromiseId } from "../../../model/ids.ts";
import { absentSeq, type ContainerReport, type InstanceReport } from "../../../model/cohort/promise.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import {
  updateEntry,
  updateContainerEntry,
  entryOf,
  phaseOf,
  replacedIdOf,
  runIdOf,
  type Instance,
} from "./instance.ts";
import type { PromiseEntryView, HeldContainer } from "../protocol.ts";
import type { PromiseEntry, ContainerEntry } from "./records.ts";
import type { SupervisorOptions } from "../options.ts";
import { partPhaseOf, type Part } from "../containers/part.ts";
import { isAsleepOrWaking } from "../../../model/deployment/sleep.ts";
import { timeoutReason } from "../sleep/listening.ts";
import { awaitsPorts } from "../sleep/stages.ts";
import { updateSleepStatus } from "../sleep/status.ts";
import { isStoppedForRestore } from "../containers/restore-hold.ts";

/** The limit of the report's schema. */
const unnamedPathsMax = 64;

function reportOf(entry: PromiseEntry): InstanceReport {
  const problems = (entry.reported?.problems ?? []).concat(entry.sleepProblem ?? []);
  const { chosenPorts, network, containers, phase, ready, sinceMs, sleep, warnings = [] } = entry;
  const isStopping = phase === "stopping";
  // Omit the exit code while the replica is stopping. The final status report includes the exit code.
  const exitCode = isStopping ? undefined : entry.exitCode;
  const message =
    entry.message ?? containerMessageOf(entry) ?? (sleep === "timed-out" ? timeoutReason(entry) : undefined);
  const imageDigest = containers[entry.terms.template.initContainers.length]?.imageDigest;
  const unnamedData = unnamedPathsOf(entry);
  return {
    promise: entry.terms.id,
    seq: entry.seq,
    phase,
    ready,
    restarts: restartsOf(entry),
    ...omitUndefined({ exitCode, message }),
    sinceMs,
    ...omitUndefined({ imageDigest, chosenPorts, network, sleep, openPorts: entry.openPorts }),
    ...(problems.length === 0 || entry.desired === "released" ? {} : { problems }),
    ...(warnings.length > 0 && { warnings }),
    ...(unnamedData.length > 0 && { unnamedData }),
    ...(phase === "stopped" && omitUndefined({ isUnstarted: entry.isUnstarted })),
    containers: isStopping || phase === "stopped" ? [] : containerReports(entry),
  };
}

/** A container that has never started has written nothing, so its replica may still go to another node. */
function unnamedPathsOf({ containers }: PromiseEntry): readonly string[] {
  const paths = containers.flatMap(({ unnamedData = [], starts }) => (starts > 0 ? unnamedData : []));
  return [...new Set(paths)].toSorted().slice(0, unnamedPathsMax);
}

function restartsOf({ containers }: PromiseEntry): number {
  return containers.reduce((sum, { starts }) => sum + Math.max(0, starts - 1), 0);
}

function namesOf({ terms: { template } }: PromiseEntry): readonly string[] {
  return [...template.initContainers, ...template.containers].map(({ name }) => name);
}

function containerReports(entry: PromiseEntry): readonly ContainerReport[] {
  const names = namesOf(entry);
  return entry.containers.map((container, index) => ({
    name: names[index] ?? "",
    isInit: index < entry.terms.template.initContainers.length,
    ...(isAsleepOrWaking(entry) && !container.isDone
      ? { phase: "running", ready: true }
      : { phase: container.phase, ready: container.ready }),
    restarts: Math.max(0, container.starts - 1),
    ...omitUndefined({
      exitCode: container.exitCode,
      oomKilled: container.oomKilled,
      limitHits: container.limitHits,
      acceleration: container.acceleration,
      fromSnapshot: container.fromSnapshot,
      exitMessage: container.exitMessage,
      lastEnd: container.lastEnd,
      message: container.message,
      needsChange: container.needsChange,
      imageDigest: container.imageDigest,
      pin: container.pin,
    }),
  }));
}

/**
 * Returns the first relevant container message, prefixed with the container's name if the replica has several
 * containers.
 */
function containerMessageOf(entry: PromiseEntry): Cause | undefined {
  const names = namesOf(entry);
  const isRelevant = ({ isDone, exitCode, message }: ContainerEntry): boolean =>
    message !== undefined && (!isDone || exitCode !== 0 || entry.phase === "completed");
  const index = entry.containers.findIndex(isRelevant);
  const message = entry.containers[index]?.message;
  return message === undefined || names.length === 1
    ? message
    : causeText("named", { name: `${names[index]}`, cause: message });
}

/** Serializes a report without its sequence number. Equal content needs no new report. */
function contentOf(entry: PromiseEntry): string {
  return JSON.stringify({ ...reportOf(entry), seq: 0 });
}

/** The last view of each entry, with the container states that it shows. Entries and states are immutable. */
const views = new WeakMap<PromiseEntry, { view: PromiseEntryView; states: readonly Part["state"][] }>();

/** Returns a read-only view of a promise. */
export function viewOf(instance: Instance): PromiseEntryView {
  const { entry, parts, sleep, sessions } = instance;
  let last = views.get(entry);
  if (last === undefined || last.states.some((state, index) => state !== parts[index]?.state)) {
    last = { view: createView(instance), states: parts.map(({ state }) => state) };
    views.set(entry, last);
  }
  return sleep?.stage === "awake" ? { ...last.view, uses: sleep.uses, hasSession: sessions > 0 } : last.view;
}

/** While a container is being restarted, the view has the ID of the exited container, which has the logs. */
function createView(instance: Instance): PromiseEntryView {
  const { entry, parts } = instance;
  const { terms, cohort, desired, releaseReason, reported, reloading, isUnstarted } = entry;
  const containers = parts.map((part): HeldContainer => {
    const { imageDigest, unnamedData, hasStartedUp } = entryOf(instance, part);
    const id = replacedIdOf(instance, part) ?? runIdOf(instance, part);
    const view = {
      name: part.name,
      isInit: part.isInit,
      id,
      ...(part.state.kind === "running" && !hasStartedUp ? { isStartingUp: true as const } : {}),
    };
    return { ...view, ...omitUndefined({ imageDigest, unnamedData }) };
  });
  const view = {
    terms,
    cohort,
    desired,
    containers,
    report: reportOf(entry),
    ...omitUndefined({ reported, reloading, isUnstarted }),
  };
  return releaseReason === undefined ? view : { ...view, releaseReason };
}

/** Marks the current state as reported. The response to an award counts as a status report. */
export function noteReported(instance: Instance): void {
  instance.reported = contentOf(instance.entry);
}

/** Returns the status report for a promise that is not in the promise table and will never be admitted. */
export function stoppedReport(promise: PromiseId, sinceMs: number): InstanceReport {
  return {
    promise,
    seq: absentSeq,
    phase: "stopped",
    ready: false,
    restarts: 0,
    message: causeText("not-on-node"),
    sinceMs,
    containers: [],
  };
}

/** Schedules the current report to be resent until it is acked. */
export function resend(instance: Instance, now: Instant): void {
  instance.ackedSeq = -1;
  instance.resendAt = now;
  instance.resendDelayMs = 0;
}

/**
 * Updates the entry's phase and readiness, and creates a new report if anything changed. The `starting` phase
 * is reported only after a delay, because most starts finish before anyone could see it.
 */
export function updateReport(
  instance: Instance,
  now: Instant,
  wallMs: number,
  options: SupervisorOptions,
): void {
  updateSleepStatus(instance, now, wallMs);
  const phase = phaseOf(instance);
  // A replica stays in the phase `running` if a container restarts during a sleep or a wake.
  const last = instance.reportedEntry;
  const hasRestarted =
    last !== undefined && isAsleepOrWaking(last) && restartsOf(last) !== restartsOf(instance.entry);
  if (phase !== instance.entry.phase || hasRestarted) updateEntry(instance, { phase, sinceMs: wallMs });
  for (const part of instance.parts) {
    const entry = entryOf(instance, part);
    const partPhase = partPhaseOf(part, entry, phase);
    if (partPhase !== entry.phase) updateContainerEntry(instance, part, { phase: partPhase });
  }
  const ready =
    !instance.isWithdrawn &&
    !isStoppedForRestore(instance) &&
    !awaitsPorts(instance) &&
    (isAsleepOrWaking(instance.entry) || isReady(instance.entry));
  if (ready !== instance.entry.ready) updateEntry(instance, { ready });
  if (isOnlyQueued(instance)) {
    instance.startingReportAt = undefined;
    return;
  }
  // Usually nothing has changed. Entries are immutable, so an identity check is enough.
  if (instance.entry === instance.reportedEntry) return;
  const content = contentOf(instance.entry);
  if (content === instance.reported) {
    instance.reportedEntry = instance.entry;
    instance.startingReportAt = undefined;
    return;
  }
  if (phase === "starting" && !isStoppedForRestore(instance)) {
    instance.startingReportAt ??= now + options.startingReportDelayMs;
    // If a report is due anyway, it must carry the current state under a new sequence number.
    if (now < instance.startingReportAt && !isReportDue(instance, now)) return;
  }
  instance.startingReportAt = undefined;
  instance.reported = content;
  updateEntry(instance, { seq: instance.entry.seq + 1 });
  instance.reportedEntry = instance.entry;
  instance.isDirty = true;
  instance.resendAt = now;
  instance.resendDelayMs = 0;
}

/**
 * Returns true if a new replica waits for its first start step, so that the reported `admitted` still holds.
 * The leader needs to know early about a newly resolved tag, and about a replica that may run only once.
 */
function isOnlyQueued({ entry, queuedFor, endpoint, ackedSeq }: Instance): boolean {
  const { terms, seq, phase, containers } = entry;
  if (seq !== 1 || ackedSeq !== 1 || phase !== "starting" || endpoint !== "none") return false;
  const isPinned = terms.pins !== undefined || containers.every(({ pin }) => pin === undefined);
  return isPinned && terms.template.restart !== "never" && queuedFor?.startsWith("start") === true;
}

function isReady({ phase, containers, terms: { template } }: PromiseEntry): boolean {
  const own = containers.slice(template.initContainers.length);
  // A container that has failed permanently makes the replica not ready.
  return phase === "running" && own.every(({ isDone, ready, exitCode }) => (isDone ? exitCode === 0 : ready));
}

function isReportDue({ ackedSeq, entry, resendAt }: Instance, now: Instant): boolean {
  return ackedSeq < entry.seq && resendAt !== undefined && now >= resendAt;
}

/**
 * Returns the report to send, if one is due. Schedules a retry with exponential backoff in case no ack
 * arrives.
 */
export function takeDueReport(
  instance: Instance,
  now: Instant,
  options: SupervisorOptions,
): InstanceReport | undefined {
  if (instance.ackedSeq >= instance.entry.seq) instance.resendAt = undefined;
  if (!isReportDue(instance, now)) return undefined;
  const { reportRetryMinMs, reportRetryMaxMs } = options;
  const delayMs = Math.min(reportRetryMaxMs, Math.max(reportRetryMinMs, instance.resendDelayMs * 2));
  instance.resendDelayMs = delayMs;
  instance.resendAt = now + delayMs;
  return reportOf(instance.entry);
}
