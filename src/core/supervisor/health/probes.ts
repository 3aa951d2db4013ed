/**
 * Schedules health probes and applies their results. The startup probe runs first, and the other probes begin
 * after its first success. A container without a startup probe counts as started immediately. A container
 * without a readiness probe is ready as soon as it counts as started, unless `port-wait.ts` applies.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { isHealthCheck } from "../../../model/container/health-check.ts";
import type { Probe, Probes } from "../../../model/container/probe.ts";
import type { Instant } from "../../machine.ts";
import type { Effects } from "../effects.ts";
import { beginStop } from "../containers/exits.ts";
import {
  updateContainerEntry,
  entryOf,
  runIdOf,
  setPartMessage,
  type Instance,
} from "../promises/instance.ts";
import type { SupervisorInput, ProbePurpose } from "../protocol.ts";
import type { Part, ProbeRun } from "../containers/part.ts";
import { isWarm } from "../containers/warm-start.ts";
import { beginPortWait, portProbed } from "./port-wait.ts";
import { blocksContainers, wakePollMs } from "../sleep/state.ts";

type Probed = Extract<SupervisorInput, { readonly kind: "probed" }>;

const inStartPeriod = causeText("in-start-period");

const purposes = ["startup", "readiness", "liveness"] as const;

/** Sets up the probes of a new run, unless they must wait for the `postStart` hook. */
export function beginProbing(instance: Instance, part: Part, now: Instant): void {
  if (part.template.postStart === undefined) return startProbes(instance, part, now);
  updateContainerEntry(instance, part, { awaitsHook: true, hasStartedUp: false, ready: false });
  setPartMessage(instance, part, causeText("awaiting-hook"));
}

export function hookSucceeded(instance: Instance, part: Part, now: Instant): void {
  updateContainerEntry(instance, part, { awaitsHook: false });
  setPartMessage(instance, part, undefined);
  instance.isDirty = true;
  startProbes(instance, part, now);
}

function startProbes(instance: Instance, part: Part, now: Instant): void {
  const { startup, readiness } = probesFor(instance, part);
  updateContainerEntry(instance, part, {
    hasStartedUp: startup === undefined,
    ready: !part.isInit && startup === undefined && readiness === undefined,
  });
  part.probes = probeRuns(instance, part, now);
  if ((part.startGraceMs ?? 0) > 0 && !part.isInit) setPartMessage(instance, part, inStartPeriod);
  if (entryOf(instance, part).ready) beginPortWait(instance, part, now);
}

/**
 * Sets up the probes of a container that was started before the agent restarted, keeping the recorded probe
 * results.
 */
export function resumeProbing(instance: Instance, part: Part, now: Instant): void {
  if (entryOf(instance, part).awaitsHook === true) return;
  part.probes = probeRuns(instance, part, now);
  const { startup, readiness } = probesFor(instance, part);
  const hasStartedUp = entryOf(instance, part).hasStartedUp || startup === undefined;
  const { ready, isPortSilent } = entryOf(instance, part);
  if (part.isInit) return;
  // A stop that was in progress before the agent restarted is not resumed. If the container is still
  // unhealthy, the liveness probe fails again.
  updateContainerEntry(instance, part, { hasStartedUp });
  const mayNeedPortWait =
    startup === undefined && readiness === undefined && (!ready || isPortSilent === true);
  if (mayNeedPortWait && beginPortWait(instance, part, now)) return;
  if (ready || !hasStartedUp || readiness !== undefined) return;
  updateContainerEntry(instance, part, { ready: true });
  setPartMessage(instance, part, undefined);
}

/**
 * Returns the container's probes. If the template delegates readiness to the image and the image has no
 * health check, there is no readiness probe.
 */
function probesFor(instance: Instance, part: Part): Omit<Probes, "asksImage"> {
  if (part.isInit) return {};
  const { asksImage, ...probes } = part.template.probes;
  const { imageProbe } = entryOf(instance, part);
  return asksImage === true && imageProbe !== undefined ? { ...probes, readiness: imageProbe } : probes;
}

function probeRuns(instance: Instance, part: Part, now: Instant): ProbeRun[] {
  const probes = probesFor(instance, part);
  const keyOf = (probe?: Probe): string => JSON.stringify([probe?.action, probe?.periodMs, probe?.timeoutMs]);
  // The image's health check is never expanded, so the same text may be another command.
  const areEqual =
    part.template.probes.asksImage !== true && keyOf(probes.readiness) === keyOf(probes.liveness);
  return purposes.flatMap((purpose) => {
    const probe = probes[purpose];
    if (probe === undefined) return [];
    return [
      {
        purpose,
        probe,
        nextAt: now + (delaysWake(instance, purpose) ? 0 : probe.initialDelayMs),
        isInFlight: false,
        canShare: areEqual && purpose !== "startup",
        successes: 0,
        failures: 0,
      },
    ];
  });
}

/**
 * Returns true if clients are waiting for this probe. The probe then runs at once and often, and the sleep
 * policy's `waitMs` takes the place of its failure threshold.
 */
function delaysWake({ sleep }: Instance, purpose: ProbePurpose): boolean {
  return sleep?.stage === "waking" && purpose !== "liveness";
}

/** Returns the probes that should currently run. A stopping or sleeping container is not probed. */
export function activeProbes(instance: Instance, part: Part): readonly ProbeRun[] {
  if (part.probes.length === 0 || part.state.kind !== "running" || part.ending !== undefined) return [];
  if (instance.sleep?.stage === "asleep" || blocksContainers(instance)) return [];
  const { hasStartedUp } = entryOf(instance, part);
  const runs = part.probes.filter(({ purpose }) => (purpose === "startup") !== hasStartedUp);
  if (!isWarm(instance, part) || entryOf(instance, part).ready) return runs;
  // These probes take turns. A second probe would time out during the snapshot, and become part of it.
  return runs.some(({ isInFlight }) => isInFlight)
    ? []
    : runs.sort((a, b) => a.nextAt - b.nextAt).slice(0, 1);
}

/** Minimum probe interval, regardless of what a template from another node specifies. */
const periodMsMin = 100;

/**
 * Bounds of the readiness probe interval while a container is not ready. Probing more often than configured
 * avoids a wait of a full period when the container becomes ready just after a probe. Within the bounds, the
 * interval equals the container's uptime, so a container that becomes ready quickly is detected early.
 */
const unreadyPeriodMsMin = 1_000;
const unreadyPeriodMsMax = 5_000;

function periodOf(instance: Instance, part: Part, run: ProbeRun, now: Instant): number {
  const isAwaited = run.purpose === "readiness" && !entryOf(instance, part).ready;
  const ranMs = part.state.kind === "running" ? now - part.state.since : unreadyPeriodMsMax;
  const awaitedMs = Math.min(Math.max(ranMs, unreadyPeriodMsMin), unreadyPeriodMsMax);
  return Math.max(periodMsMin, Math.min(run.probe.periodMs, isAwaited ? awaitedMs : Infinity));
}

/** Marks the probe as in flight. Equal readiness and liveness probes run as one while both pass. */
export function probeBegun(instance: Instance, part: Part, run: ProbeRun, now: Instant): void {
  const equal = part.probes.filter(({ canShare }) => canShare === true);
  const isShared =
    equal.includes(run) &&
    equal.every(({ successes, isInFlight }) => successes > 0 && !isInFlight) &&
    entryOf(instance, part).ready &&
    instance.sleep?.stage !== "waking";
  for (const begun of isShared ? equal : [run]) {
    begun.isInFlight = true;
    begun.isShared = isShared;
    begun.isExcused = false;
    begun.nextAt = now + periodOf(instance, part, begun, now);
  }
}

/**
 * Applies a probe result, unless it belongs to an earlier run of the container. Returns the time at which the
 * instance must be reconciled. Most results change only a counter, so that time is usually the next probe's.
 */
export function probed(instance: Instance, result: Probed, effects: Effects, now: Instant): Instant {
  const part = instance.parts.find(({ name }) => name === result.container);
  if (part === undefined || part.state.kind === "none" || runIdOf(instance, part) !== result.containerId)
    return now;
  const isShared = part.probes.find(({ purpose }) => purpose === result.purpose)?.isShared === true;
  const counted: readonly ProbePurpose[] = isShared ? ["readiness", "liveness"] : [result.purpose];
  return Math.min(
    ...counted.map((purpose) => applyResult(instance, part, { ...result, purpose }, effects, now)),
  );
}

function applyResult(
  instance: Instance,
  part: Part,
  result: Probed,
  effects: Effects,
  now: Instant,
): Instant {
  const { promise, container } = result;
  const { entry } = instance;
  const wasReady = entryOf(instance, part).ready;
  const wasEnding = part.ending !== undefined;
  const run = part.probes.find(({ purpose }) => purpose === result.purpose);
  if (run === undefined || !run.isInFlight) return now;
  countResult(instance, part, run, result, now);
  // A sleep step, or another probe of a warm container, may be waiting for this probe to end.
  const isAwaited = instance.sleep !== undefined || (!wasReady && isWarm(instance, part));
  if (instance.entry === entry && part.ending === undefined && !isAwaited) return run.nextAt;
  const cause = causeText("probed", { purpose: result.purpose, result: result.detail });
  const { ready } = entryOf(instance, part);
  if (ready !== wasReady) effects.event({ name: "readiness", promise, container, ready, cause });
  if (part.ending !== undefined && !wasEnding) effects.event({ name: "ending", promise, container, cause });
  return now;
}

function countResult(instance: Instance, part: Part, run: ProbeRun, result: Probed, now: Instant): void {
  run.isInFlight = false;
  if (part.state.kind !== "running" || part.ending !== undefined) return;
  if (entryOf(instance, part).message === inStartPeriod && now - part.state.since >= (part.startGraceMs ?? 0))
    setPartMessage(instance, part, undefined);
  if (run.isExcused === true && !result.isHealthy) return;
  run.successes = result.isHealthy ? run.successes + 1 : 0;
  if (
    run.purpose !== "port" &&
    delaysWake(instance, run.purpose) &&
    run.successes < run.probe.successThreshold
  ) {
    run.nextAt = now + wakePollMs(part, now);
    return;
  }
  run.failures = result.isHealthy ? 0 : run.failures + 1;
  if (run.purpose === "port") portProbed(instance, part, run, now);
  else if (run.successes >= run.probe.successThreshold) succeeded(instance, part, run.purpose);
  else if (run.failures >= run.probe.failureThreshold) failed(instance, part, result, now);
  if (result.snapshotFailure !== undefined)
    setPartMessage(instance, part, causeText("warm-start-failed", { error: result.snapshotFailure }));
  if (isHealthCheck(run.purpose, run.probe) && run.isShared !== true)
    run.nextAt = now + periodOf(instance, part, run, now);
  else if (run.successes >= run.probe.successThreshold) run.nextAt = batchedAt(run);
}

const batchIntervalsMs = [2_000, 1_000, 500, 200, 100];

/**
 * Rounds the time of a passing network probe down, so that the node wakes once for several probes. The batch
 * interval divides the period, so only the first period is shorter, by less than a fifth. The interval also
 * divides the timeout, so hanging probes overlap no more than without batches. Commands are not
 * batched, because their processes would compete for the CPU.
 */
function batchedAt({ nextAt, probe: { action, periodMs, timeoutMs } }: ProbeRun): Instant {
  const intervalMs = batchIntervalsMs.find(
    (ms) => periodMs % ms === 0 && timeoutMs % ms === 0 && ms * 5 <= periodMs,
  );
  return intervalMs === undefined || action.kind === "exec" ? nextAt : nextAt - (nextAt % intervalMs);
}

function succeeded(instance: Instance, part: Part, purpose: ProbePurpose): void {
  const { hasStartedUp, ready } = entryOf(instance, part);
  if (purpose === "startup" && !hasStartedUp) {
    const isReady = probesFor(instance, part).readiness === undefined;
    updateContainerEntry(instance, part, { hasStartedUp: true, ready: isReady });
    setPartMessage(instance, part, undefined);
  }
  if (purpose === "readiness" && !ready) {
    updateContainerEntry(instance, part, { ready: true });
    setPartMessage(instance, part, undefined);
  }
}

function failed(instance: Instance, part: Part, { purpose, detail }: Probed, now: Instant): void {
  const cause = causeText("probe-failed", { purpose, result: detail });
  const { ready, message } = entryOf(instance, part);
  const timeoutMs = part.probes.find((run) => run.purpose === purpose)?.probe.stopTimeoutMs;
  if (purpose !== "readiness") beginStop(part, cause, now, timeoutMs);
  // Keep the first message while the readiness probe keeps failing. Otherwise, details that change with each
  // probe would cause a new status report each time.
  else if (!ready && message !== undefined) return;
  if (ready) updateContainerEntry(instance, part, { ready: false });
  setPartMessage(instance, part, cause);
}
