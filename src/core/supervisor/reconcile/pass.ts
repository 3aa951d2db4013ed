/**
 * One reconciliation pass over the promise table. The pass derives each promise's next steps from the
 * current state, and skips promises that are unchanged and have no timer due.
 */
import { causeText, type Cause } from "../../../model/causes/cause.ts";
import { probeTimeoutOf } from "../../../model/runtimes/vm.ts";
import { isPlannedEnd } from "../../../model/cohort/promise.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Instant } from "../../machine.ts";
import type { PromiseTable } from "../promises/promise-table.ts";
import type { Effects } from "../effects.ts";
import { beginStop, abandonUnkillable, renewAttempt, applyRestartPolicy } from "../containers/exits.ts";
import { entryOf, pinOf, replacedIdOf, runIdOf, setMessage, type Instance } from "../promises/instance.ts";
import { awaitsThaw, excuseFreeze } from "../containers/freeze.ts";
import { haltNext } from "../containers/halt.ts";
import type { ContainerRun, RoleOf, SupervisorEffect } from "../protocol.ts";
import { stopIfLeaseExpiring, leaseDueAt, mayStart, noteWaiting, takeDueRequest } from "../promises/lease.ts";
import { lacksNetwork, laneOf, networkMove, partMove, type Move, type StartConditions } from "./next-step.ts";
import type { SupervisorOptions } from "../options.ts";
import type { Lane, Part, StepInFlight } from "../containers/part.ts";
import { activeProbes, probeBegun } from "../health/probes.ts";
import { networkStepBegun, partStepBegun } from "./step-transitions.ts";
import { updateReport, takeDueReport } from "../promises/report.ts";
import { beginJointStop, stopSidecars } from "../containers/sidecars.ts";
import { enforceTimeLimit } from "../containers/time-limit.ts";
import { precedesSnapshot, snapshotWaitEnd } from "../containers/warm-start.ts";
import { advanceStage } from "../sleep/stages.ts";
import { beginSleepStep, nextSleepStep } from "../sleep/steps.ts";
import { advanceMounts, settleMounts, type MountPass } from "../mounts/steps.ts";
import { awaitsUnmounts } from "../mounts/csi-order.ts";
import { awaitsUsers, usersOf, volumeStopOf } from "../mounts/volume-users.ts";
import { explainRestore, stopForRestore } from "../containers/restore-hold.ts";
import { awaitsStart, inStartOrder } from "./start-order.ts";
import { StepLimits } from "./step-limits.ts";

export interface PassPorts {
  readonly table: PromiseTable;
  /**
   * Increments and returns the supervisor's step counter, which shows whether a container list is outdated.
   */
  readonly nextSerial: () => number;
}

export class ReconcilePass {
  readonly #ports: PassPorts;
  readonly #options: SupervisorOptions;
  readonly #limits: StepLimits;
  /** The number of probes in flight, including probes of containers that are gone. */
  #probes = 0;
  #now: Instant = 0;
  #roleInFreeze: RoleOf = () => undefined;

  constructor(ports: PassPorts, options: SupervisorOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#limits = new StepLimits(options);
  }

  stepEnded(step: StepInFlight): void {
    this.#limits.end(step);
  }

  /** Returns whether the concurrency limit of probes had been reached. */
  probeEnded(): boolean {
    return this.#probes-- >= this.#options.probesMax;
  }

  /** Starts the probes that wait for the concurrency limit, in the same order as a pass would. */
  startQueuedProbes(effects: Effects, now: Instant): void {
    this.#now = now;
    for (const instance of this.#ports.table.instances.values()) {
      if (!instance.hasQueuedProbe || this.#roleInFreeze(instance.entry.terms) === "writer") continue;
      if (this.#probes >= this.#options.probesMax) return;
      instance.hasQueuedProbe = false;
      for (const part of instance.parts) this.#probe(instance, part, effects);
    }
  }

  freeze(roleOf: RoleOf, now: Instant): void {
    for (const instance of this.#ports.table.instances.values()) {
      const [before, after] = [this.#roleInFreeze(instance.entry.terms), roleOf(instance.entry.terms)];
      if (before === after) continue;
      instance.needsVisit = true;
      if (before === "writer" || after === "writer") excuseFreeze(instance, now);
    }
    this.#roleInFreeze = roleOf;
  }

  /** Runs a pass. Returns the time at which the next pass is due if no input arrives. */
  run(effects: Effects, now: Instant): Instant | undefined {
    this.#now = now;
    let next: Instant | undefined;
    const { table } = this.#ports;
    const isDue = ({ needsVisit, wakeAt: at = Infinity }: Instance): boolean => needsVisit || at <= now;
    for (const instance of table.instances.values())
      if (isDue(instance)) for (const user of usersOf(instance, table)) user.needsVisit = true;
    const mustVisit = (instance: Instance): boolean => isDue(instance) || this.#canProceed(instance);
    const starting: Instance[] = [];
    for (const instance of table.instances.values()) {
      if (!mustVisit(instance)) continue;
      if (awaitsStart(instance)) starting.push(instance);
      else this.#visit(instance, effects);
    }
    for (const instance of inStartOrder(starting, table.instances.values(), now))
      if (mustVisit(instance)) this.#visit(instance, effects);
    const slowAt = this.#limits.deadline(now) ?? Infinity;
    for (const { wakeAt: at = Infinity, isQueued } of table.instances.values()) {
      const dueAt = isQueued ? Math.min(at, slowAt) : at;
      if (dueAt < (next ?? Infinity)) next = dueAt;
    }
    return next;
  }

  /**
   * Returns true if a queued instance may be able to proceed. The check avoids reconciling every instance on
   * every input while all instances wait for the same concurrency limit.
   */
  #canProceed({ isQueued, queuedFor, hasQueuedProbe, entry }: Instance): boolean {
    if (hasQueuedProbe && this.#probes < this.#options.probesMax) return true;
    if (!isQueued) return false;
    return queuedFor === undefined || this.#limits.allows(queuedFor, entry.terms.deployment, this.#now);
  }

  #visit(instance: Instance, effects: Effects): void {
    const { table } = this.#ports;
    instance.needsVisit = false;
    instance.isQueued = false;
    instance.queuedFor = undefined;
    instance.hasQueuedProbe = false;
    instance.wakeAt = undefined;
    this.#settle(instance, effects);
    this.#lease(instance, effects);
    wakeAt(instance, enforceTimeLimit(instance, this.#now, table.wallMs(this.#now)));
    const halt = this.#haltCauseOf(instance, effects);
    if (awaitsUnmounts(instance, table) || awaitsUsers(instance, table, this.#now)) {
      enqueue(instance, undefined);
      return this.#report(instance, effects);
    }
    if (halt !== undefined) haltNext(instance, halt, this.#now);
    const isRestoring = table.isHeld("restore", instance);
    stopForRestore(instance, isRestoring, this.#now);
    const blocker = table.blockerOf(instance);
    const pass: MountPass & StartConditions = {
      now: this.#now,
      options: this.#options,
      effects,
      wakeAt: (when) => wakeAt(instance, when),
      isHalted: halt !== undefined,
      isBlocked: blocker !== undefined,
      blocker: blocker === undefined ? undefined : table.instances.get(blocker),
      isRestoring,
      mayStart:
        halt === undefined && !isRestoring && instance.awaitsLeader !== true && mayStart(instance, this.#now),
    };
    const { mounts } = instance;
    if (mounts !== undefined) settleMounts(instance, mounts, pass);
    const role = this.#roleInFreeze(instance.entry.terms);
    wakeAt(instance, advanceStage(instance, pass.isHalted || isRestoring, this.#now));
    if (role !== "writer") this.#sleep(instance, effects);
    beginJointStop(instance, this.#now);
    for (const part of instance.parts) {
      const move = partMove(instance, part, this.#now, pass);
      if (!awaitsThaw(role, move)) this.#executeMove(instance, part, move, effects);
      if (role !== "writer") this.#probe(instance, part, effects);
      if (move.kind === "blocked")
        setMessage(instance, causeText("awaiting-previous", { promise: `${blocker}` }));
    }
    this.#executeMove(instance, undefined, networkMove(instance, this.#now, blocker !== undefined), effects);
    if (mounts !== undefined) advanceMounts(instance, mounts, pass);
    if (!instance.isQueued && !instance.inFlight && !instance.parts.some(({ inFlight }) => inFlight))
      instance.queuedSince = undefined;
    explainRestore(instance, isRestoring);
    this.#report(instance, effects);
    if (instance.entry.phase === "stopped")
      wakeAt(instance, table.forgetStopped(instance, effects, this.#now));
  }

  /** Also gives back a replica whose shared replicated volume has left this node. */
  #haltCauseOf(instance: Instance, effects: Effects): Cause | undefined {
    const { table } = this.#ports;
    const stop = volumeStopOf(instance, table, this.#now);
    if (stop?.leaves !== true) return table.haltCauseOf(instance) ?? stop?.cause;
    table.release(instance.entry.terms.id, { reason: stop.cause }, effects, this.#now);
    setMessage(instance, stop.cause);
    return table.haltCauseOf(instance);
  }

  #lease(instance: Instance, effects: Effects): void {
    if (instance.lease === undefined) return;
    const now = this.#now;
    const { terms, cohort } = instance.entry;
    const cause = stopIfLeaseExpiring(instance, now, this.#options);
    if (cause !== undefined)
      for (const { name, ending } of instance.parts)
        if (ending?.cause === cause)
          effects.event({ name: "ending", promise: terms.id, container: name, cause });
    if (takeDueRequest(instance, now, this.#options))
      effects.beforePersist({ kind: "ask-lease", terms, cohort, requestedAt: now });
    noteWaiting(instance, now, this.#options);
    wakeAt(instance, leaseDueAt(instance, now));
  }

  #sleep(instance: Instance, effects: Effects): void {
    const next = nextSleepStep(instance, this.#now);
    if (instance.sleep === undefined || next === undefined) return;
    if (this.#now < next.at) wakeAt(instance, next.at);
    else emitStep(instance, beginSleepStep(instance, instance.sleep, next.step), effects);
  }

  /** Applies expired timers and pending exits. */
  #settle(instance: Instance, effects: Effects): void {
    const now = this.#now;
    const promise = instance.entry.terms.id;
    if (instance.retryAt !== undefined && now >= instance.retryAt) instance.retryAt = undefined;
    for (const part of instance.parts) {
      if (part.retryAt !== undefined && now >= part.retryAt) part.retryAt = undefined;
      abandonUnkillable(instance, part, now);
      const cause = applyRestartPolicy(instance, part, now, this.#options);
      if (cause !== undefined) {
        const { isDone, exitCode } = entryOf(instance, part);
        const of = { promise, container: part.name };
        effects.event({ name: "container-ended", ...of, cause });
        if ((!isDone || exitCode !== 0) && !isPlannedEnd(cause))
          effects.event({ name: "run-failed", ...of, containerId: runIdOf(instance, part) });
      }
      renewAttempt(instance, part);
    }
    stopSidecars(instance, now);
    if (instance.entry.desired === "released" || !lacksNetwork(instance)) return;
    for (const part of instance.parts) {
      if (part.state.kind !== "running" || part.ending !== undefined) continue;
      const cause = causeText("network-gone");
      beginStop(part, cause, now);
      effects.event({ name: "ending", promise, container: part.name, cause });
    }
  }

  /** Executes the next action for a container, or for the replica's network if `part` is undefined. */
  #executeMove(instance: Instance, part: Part | undefined, move: Move, effects: Effects): void {
    switch (move.kind) {
      case "rest":
        return;
      case "wait":
        wakeAt(instance, move.until);
        return;
      case "blocked":
        enqueue(instance, undefined);
        return;
      case "abort":
        if (part === undefined) return;
        part.isAborting = true;
        effects.beforePersist({ kind: "abort", promise: instance.entry.terms.id, container: part.name });
        return;
      case "step": {
        if (move.step === "create" && part !== undefined && this.#awaitsSnapshot(instance, part)) return;
        const lane = laneOf(instance, move.step);
        if (!this.#limits.allows(lane, instance.entry.terms.deployment, this.#now) && !isUrgent(instance)) {
          instance.queuedSince ??= this.#now;
          enqueue(instance, lane);
          return;
        }
        this.#begin(instance, part, { step: move.step, lane }, effects);
      }
    }
  }

  #awaitsSnapshot(instance: Instance, part: Part): boolean {
    const until = snapshotWaitEnd(instance, part, this.#ports.table.instances.values(), this.#now);
    if (until === undefined) return false;
    setMessage(instance, causeText("awaiting-snapshot"));
    enqueue(instance, undefined);
    wakeAt(instance, until);
    return true;
  }

  #begin(instance: Instance, part: Part | undefined, inFlight: StepInFlight, effects: Effects): void {
    this.#limits.begin(inFlight, instance.entry.terms.deployment, this.#now);
    if (part === undefined) networkStepBegun(instance, inFlight);
    else partStepBegun(instance, part, inFlight, this.#now);
    const serial = this.#ports.nextSerial();
    if (part !== undefined) part.touched = serial;
    const { entry, networkNamespace } = instance;
    const effect: SupervisorEffect = {
      kind: "step",
      step: inFlight.step,
      promise: entry.terms.id,
      terms: entry.terms,
      endpointId: instance.endpointId,
      ...(part === undefined ? {} : { container: runOf(instance, part) }),
      ...(inFlight.step === "create" && networkNamespace !== undefined ? { networkNamespace } : {}),
    };
    emitStep(instance, effect, effects);
  }

  #probe(instance: Instance, part: Part, effects: Effects): void {
    for (const run of activeProbes(instance, part)) {
      if (run.isInFlight) continue;
      if (this.#now < run.nextAt) {
        wakeAt(instance, run.nextAt);
        continue;
      }
      if (this.#probes >= this.#options.probesMax && !isUrgent(instance)) {
        instance.hasQueuedProbe = true;
        continue;
      }
      this.#probes++;
      probeBegun(instance, part, run, this.#now);
      effects.beforePersist({
        kind: "probe",
        promise: instance.entry.terms.id,
        container: part.name,
        containerId: runIdOf(instance, part),
        endpointId: instance.endpointId,
        purpose: run.purpose,
        action: run.probe.action,
        timeoutMs: probeTimeoutOf(instance.entry.terms.template, run.probe),
        ...(precedesSnapshot(instance, part, run) ? { takesSnapshot: true } : {}),
      });
    }
  }

  #report(instance: Instance, effects: Effects): void {
    const now = this.#now;
    updateReport(instance, now, this.#ports.table.wallMs(now), this.#options);
    wakeAt(instance, instance.startingReportAt);
    const report = takeDueReport(instance, now, this.#options);
    wakeAt(instance, instance.resendAt);
    if (report === undefined) return;
    effects.afterPersist({ kind: "report", report, cohort: instance.entry.cohort });
    if (instance.isDirty) effects.event({ name: "phase", report });
  }
}

/** Clients are waiting for a waking replica, so its steps and probes do not queue behind those of others. */
function isUrgent({ sleep }: Instance): boolean {
  return sleep?.stage === "waking";
}

/**
 * Emits a step. If the entry has no pending changes, an earlier `persist` has already covered it, so the step
 * need not wait for the current input's `persist`.
 */
function emitStep(instance: Instance, effect: SupervisorEffect, effects: Effects): void {
  if (instance.isDirty) effects.afterPersist(effect);
  else effects.beforePersist(effect);
}

function runOf(instance: Instance, part: Part): ContainerRun {
  const { state, template } = part;
  const attempt = state.kind === "none" ? entryOf(instance, part).attempt : state.attempt;
  const replaces = replacedIdOf(instance, part);
  const pin = pinOf(instance, part);
  const { imageDigest, unnamedData } = entryOf(instance, part);
  return {
    id: runIdOf(instance, part),
    attempt,
    template,
    ...omitUndefined({ pin, imageDigest, unnamedData, replaces, stopTimeoutMs: part.ending?.timeoutMs }),
  };
}

/**
 * Marks an instance as waiting for `lane`, or for something else if `lane` is undefined. An instance that
 * waits for several things is reconciled in every pass.
 */
function enqueue(instance: Instance, lane: Lane | undefined): void {
  instance.queuedFor = instance.isQueued && instance.queuedFor !== lane ? undefined : lane;
  instance.isQueued = true;
}

function wakeAt(instance: Instance, when: Instant | undefined): void {
  if (when === undefined) return;
  if (instance.wakeAt === undefined || when < instance.wakeAt) instance.wakeAt = when;
}
