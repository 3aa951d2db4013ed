/**
 * The supervisor: the state machine that runs the replicas in one node's promise table. For each promise, the
 * supervisor decides the next step, which is one operation such as pulling an image or starting a container.
 * The supervisor sends status reports to cohorts, but needs no other node to keep replicas running.
 *
 * The supervisor is level-triggered: after every input, the next steps follow from the whole state, not from
 * the input. docs/internals/protocols/supervisor.md describes the state and the invariants.
 */
import { socketsSeen } from "./health/port-wait.ts";
import { causeText, type Cause } from "../../model/causes/cause.ts";
import { assert } from "../../model/assert.ts";
import type { PromiseId } from "../../model/ids.ts";
import { areSameCounts } from "../../model/problems/limit-hits.ts";
import type { Instant, Machine } from "../machine.ts";
import { adoptAll, noteNetworks, straysOf } from "./reconcile/adoption.ts";
import { PromiseTable, splitRecords } from "./promises/promise-table.ts";
import { ownerOf } from "./containers/container-ids.ts";
import { Effects } from "./effects.ts";
import { containerEnded, restartRun } from "./containers/exits.ts";
import { volumeUserOf, type VolumeUser } from "./containers/freeze.ts";
import { isHalted, isQuiesced } from "./containers/halt.ts";
import {
  countTry,
  updateEntry,
  updateContainerEntry,
  entryOf,
  phaseOf,
  runIdOf,
  setMessage,
  setProblems,
  type Instance,
} from "./promises/instance.ts";
import { applyGrant, applyLeaseFailure, initialLease, stopIfLeaseExpiring } from "./promises/lease.ts";
import type {
  PromiseEntryView,
  HeldPromise,
  HoldReason,
  SupervisorEffect,
  SupervisorInput,
  ObservedContainer,
  RoleOf,
  SweepTarget,
} from "./protocol.ts";
import type { SupervisorOptions } from "./options.ts";
import { isSidecar, type Part } from "./containers/part.ts";
import { ReconcilePass } from "./reconcile/pass.ts";
import { probed } from "./health/probes.ts";
import {
  networkStepDone,
  networkStepFailed,
  partStepDone,
  partStepFailed,
} from "./reconcile/step-transitions.ts";
import { viewOf } from "./promises/report.ts";
import { Sweeps } from "./reconcile/sweeps.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { markAttached } from "./containers/attach-wait.ts";
import { applySleepInput } from "./sleep/steps.ts";
import type { MountInput } from "./mounts/protocol.ts";
import { applyMountInput } from "./mounts/steps.ts";
import { hasBindMounts } from "./containers/restore-hold.ts";

type Input<Kind extends SupervisorInput["kind"]> = Extract<SupervisorInput, { readonly kind: Kind }>;

export class SupervisorMachine implements Machine<SupervisorInput, SupervisorEffect> {
  readonly #options: SupervisorOptions;
  readonly #table: PromiseTable;
  readonly #sweeps = new Sweeps();
  readonly #pass: ReconcilePass;
  #effects = new Effects();
  #isStarted = false;
  /** Container exits that arrived before the `start` input. */
  #early: ObservedContainer[] = [];
  /**
   * A counter that is incremented when a step starts or finishes, a container exits, or the runtime's
   * container list is requested. Comparing counter values shows whether a container has changed since a list
   * was requested.
   */
  #serial = 0;
  /** The value of `#serial` when the pending container list was requested. */
  #observation: number | undefined;
  /** The value of `#serial` when the last received container list was requested. */
  #lastObservation: number | undefined;
  #observeAt: Instant | undefined;
  #observesAgain = false;
  #deadline: Instant | undefined;

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.#table = new PromiseTable(options);
    this.#pass = new ReconcilePass({ table: this.#table, nextSerial: () => ++this.#serial }, options);
  }

  step(input: SupervisorInput, now: Instant): readonly SupervisorEffect[] {
    this.#effects = new Effects();
    // Before `start`, timeouts and endpoint changes can be ignored, because `start` provides the complete
    // state.
    if (!this.#isStarted && (input.kind === "timeout" || input.kind === "endpoints-changed")) return [];
    if (!this.#isStarted && input.kind === "container-ended") {
      // Keep the exit for later. The agent subscribes to exits before it lists the containers, so the list in
      // `start` may be older than this exit.
      this.#early.push(input.status);
      return [];
    }
    if (!this.#isStarted && input.kind === "hold") {
      this.#table.hold(input.reason, input.isHeld);
      return [];
    }
    assert(
      this.#isStarted !== (input.kind === "start"),
      "the supervisor's first input is start, and it is sent only once",
    );
    if (input.kind === "probed") return this.#probed(input, now);
    this.#apply(input, now);
    this.#advance(now);
    return this.#effects.inOrder();
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /**
   * Returns the promises that have not stopped yet. The placement core computes the node's free capacity from
   * this list.
   */
  summary(): readonly HeldPromise[] {
    return this.#table.summary();
  }

  /**
   * Returns all promises in order of admission, including stopped ones whose final status report the leader
   * has not acked yet.
   */
  entries(): readonly PromiseEntryView[] {
    return [...this.#table.instances.values()].map(viewOf);
  }

  get(promise: PromiseId): PromiseEntryView | undefined {
    const instance = this.#table.instances.get(promise);
    return instance === undefined ? undefined : viewOf(instance);
  }

  /** Returns true once all containers have stopped after `halt`. */
  isHalted(): boolean {
    return [...this.#table.instances.values()].every(isHalted);
  }

  /**
   * Returns true once the selected replicas, stopped by a `hold` input, can no longer write to their volumes.
   */
  isQuiesced(reason: HoldReason, isSelected: (terms: PromiseTerms) => boolean): boolean {
    return this.#table.instances
      .values()
      .every(
        (one) => !isSelected(one.entry.terms) || (reason === "move" ? isQuiesced(one) : !hasBindMounts(one)),
      );
  }

  /** Returns the replicas that have a role, and whose containers run or may yet start. */
  volumeUsers(roleOf: RoleOf): readonly VolumeUser[] {
    return [...this.#table.instances.values()].flatMap(
      (one) => volumeUserOf(one, roleOf(one.entry.terms)) ?? [],
    );
  }

  /**
   * Returns a live view of the released promises that are still known. An award for any of these promises is
   * a late duplicate.
   */
  released(): ReadonlySet<PromiseId> {
    return this.#table.released;
  }

  #apply(input: Exclude<SupervisorInput, Input<"probed">>, now: Instant): void {
    const effects = this.#effects;
    switch (input.kind) {
      case "start":
        return this.#start(input, now);
      case "wall-clock":
        return this.#table.wallClockStepped(now + input.offsetMs, now);
      case "admit":
        this.#table.setWallClock(input.wallMs, now);
        this.#table.admit(input, effects, now);
        return;
      case "release":
        for (const promise of input.promises) this.#table.release(promise, input, effects, now);
        return;
      case "cohort-changed":
        this.#table.changeCohort(input.cohort, now);
        return;
      case "inquired":
        return this.#table.inquired(input, now);
      case "reloaded":
        return this.#table.reloaded(input);
      case "number-anew":
        return this.#table.renumberReports(now);
      case "acked":
        for (const { promise, seq } of input.acks) this.#table.ack(promise, seq);
        return;
      case "restart":
        return this.#restart(input, now);
      case "step-done":
        return this.#stepDone(input, now);
      case "step-failed":
        return this.#stepFailed(input, now);
      case "leased":
        return this.#leased(input);
      case "renew-lease":
        return this.#renewLease(input, now);
      case "lease-failed":
        return this.#leaseFailed(input, now);
      case "sleep-step-done":
      case "sleep-step-failed":
      case "session":
        return applySleepInput(this.#table.instances.get(input.promise), input, now, this.#options);
      case "mount-step-done":
      case "mount-step-failed":
      case "mount-copying":
      case "mount-broken":
        return this.#mountInput(input, now);
      case "client-held": {
        const held = this.#table.instances.values().find(({ endpointId }) => endpointId === input.endpointId);
        return applySleepInput(held, input, now, this.#options);
      }
      case "attended":
        return markAttached(this.#table.instances.get(input.promise), input.containerId);
      case "endpoints-changed":
        this.#observeAt = now;
        // A pending list of containers and endpoints may predate the change, so request another list once the
        // pending one arrives.
        this.#observesAgain = this.#observation !== undefined;
        return;
      case "families-seen":
        return this.#familiesSeen(input);
      case "ports-seen":
        return this.#portsSeen(input);
      case "limits-counted":
        return this.#limitsCounted(input, now);
      case "problems-reported":
        return this.#problemsReported(input, now);
      case "warnings-changed":
        return this.#warningsChanged(input);
      case "sweep-ended":
        return this.#sweepEnded(input, now);
      case "container-ended":
        this.#containerEnded(input.status, now);
        return;
      case "observed":
        this.#observed(input, now);
        return;
      case "timeout":
        return;
      case "withdraw":
        return this.#table.withdraw(input);
      case "give-back":
        for (const promise of input.promises) this.#returnPromise(promise, input.reason, now);
        return;
      case "halt":
        return this.#table.halt();
      case "hold":
        return this.#table.hold(input.reason, input.isHeld);
      case "freeze":
        return this.#pass.freeze(input.roleOf, now);
      case "stop-all":
        this.#table.releaseAll(input.reason, effects, now);
    }
  }

  #start(input: Input<"start">, now: Instant): void {
    this.#isStarted = true;
    this.#table.setWallClock(input.wallMs, now);
    const { entries, tombstones } = splitRecords(input.records);
    const { containers, endpoints } = input;
    const adoption = adoptAll(entries, containers, endpoints, now);
    this.#table.load(adoption.instances, tombstones, now);
    for (const instance of adoption.instances) {
      const promise = instance.entry.terms.id;
      instance.lease &&= initialLease(now, input.leasesLeftMs?.get(promise));
      const phase = phaseOf(instance);
      this.#effects.event({ name: "adopted", promise, phase });
    }
    for (const target of adoption.strays) this.#sweep(target, now);
    for (const status of this.#early) this.#containerEnded(status, now);
    this.#early = [];
  }

  /**
   * Finds the instance and container that a finished step belongs to, and releases the step's share of the
   * concurrency limit. Returns undefined if no such step is in flight.
   */
  #takeInFlight({
    promise,
    step,
    container,
  }: Input<"step-done" | "step-failed">): { instance: Instance; part: Part | undefined } | undefined {
    const instance = this.#table.instances.get(promise);
    const part = instance?.parts.find(({ name }) => name === container);
    if (instance === undefined || (container !== undefined && part === undefined)) return undefined;
    const inFlight = part === undefined ? instance.inFlight : part.inFlight;
    if (inFlight?.step !== step) return undefined;
    instance.needsVisit = true;
    if (part !== undefined) part.touched = ++this.#serial;
    this.#pass.stepEnded(inFlight);
    return { instance, part };
  }

  #stepDone(input: Input<"step-done">, now: Instant): void {
    const found = this.#takeInFlight(input);
    if (found === undefined) return;
    const { instance, part } = found;
    if (part !== undefined && input.vm !== undefined) updateContainerEntry(instance, part, input.vm);
    if (part === undefined) networkStepDone(instance, input);
    else partStepDone(instance, part, input, now, this.#options);
  }

  #stepFailed(input: Input<"step-failed">, now: Instant): void {
    const found = this.#takeInFlight(input);
    if (found === undefined) return;
    const { instance, part } = found;
    const { promise, step, container, error } = input;
    if (part === undefined) networkStepFailed(instance, step, error, now, this.#options);
    else partStepFailed(instance, part, { step, error }, now, this.#options);
    if ((step === "post-start" || step === "pre-stop") && part?.isAborting === true) return;
    const { code, message } = error;
    const where = container === undefined ? { promise, step } : { promise, step, container };
    this.#effects.event({ name: "step-failed", ...where, code, message });
    const failures = part?.stepFailures ?? instance.networkFailures;
    const isLast = failures >= this.#options.ownFailuresMax || (error.permanent && failures > 0);
    // A container that waits for a mounted volume can be removed once its I/O is aborted.
    const awaitsIo = step === "remove" && instance.mounts !== undefined;
    if (error.owner === "machine" && isLast && !awaitsIo) this.#giveUp(instance, message, now);
  }

  #mountInput(input: MountInput, now: Instant): void {
    const instance = this.#table.instances.get(input.promise);
    if (instance === undefined) return;
    const reason = applyMountInput(instance, input, { now, options: this.#options, effects: this.#effects });
    if (reason !== undefined) this.#giveUp(instance, reason, now);
  }

  #giveUp(instance: Instance, message: string, now: Instant): void {
    if (instance.entry.desired === "released") return;
    const { id, deployment, template } = instance.entry.terms;
    const reason = causeText("cannot-run", { error: message });
    // Otherwise a run that no node can start would never end.
    countTry(instance);
    this.#returnPromise(id, reason, now);
    this.#effects.event({ name: "gave-up", promise: id, deployment, template, reason });
  }

  /**
   * Releases a promise on the node's own initiative. The leader receives a `stopped` status report with the
   * reason.
   */
  #returnPromise(promise: PromiseId, reason: Cause, now: Instant): void {
    const instance = this.#table.instances.get(promise);
    if (instance === undefined || instance.entry.desired === "released") return;
    this.#table.release(promise, { reason }, this.#effects, now);
    setMessage(instance, reason);
  }

  #restart({ promise, container, cause }: Input<"restart">, now: Instant): void {
    const instance = this.#table.instances.get(promise);
    if (instance === undefined || instance.entry.desired === "released") return;
    instance.needsVisit = true;
    for (const part of instance.parts) {
      const { isDone, retries, awaitsWake } = entryOf(instance, part);
      // Restarting one container also restarts the sidecars that were stopped when the replica's main
      // containers finished.
      const isSelected = container === undefined || part.name === container || (isDone && isSidecar(part));
      if (part.isInit || !isSelected) continue;
      if (isDone) updateContainerEntry(instance, part, { isDone: false });
      if (retries !== undefined) updateContainerEntry(instance, part, { retries: 0 });
      if (awaitsWake === true) {
        // The container is already stopped for a sleep. Its next start is the requested restart.
        updateContainerEntry(instance, part, { awaitsWake: false, lastEnd: cause });
        if (part.ending !== undefined) part.ending = { ...part.ending, cause };
      }
      restartRun(part, cause, now);
      if (part.ending?.cause === cause)
        this.#effects.event({ name: "ending", promise, container: part.name, cause });
    }
  }

  /** Runs a pass only if a replica or a timer is due. */
  #probed(input: Input<"probed">, now: Instant): readonly SupervisorEffect[] {
    const wasAtLimit = this.#pass.probeEnded();
    const instance = this.#table.instances.get(input.promise);
    const dueAt = instance === undefined ? now : probed(instance, input, this.#effects, now);
    if (instance !== undefined) instance.wakeAt = Math.min(instance.wakeAt ?? dueAt, dueAt);
    this.#wakeAt(dueAt);
    if ((this.#deadline ?? now) <= now) this.#advance(now);
    else if (wasAtLimit) this.#pass.startQueuedProbes(this.#effects, now);
    return this.#effects.inOrder();
  }

  #leased({ promise, ...grant }: Input<"leased">): void {
    const instance = this.#table.instances.get(promise);
    if (instance === undefined) return;
    applyGrant(instance, grant, this.#options);
    instance.needsVisit = true;
  }

  #renewLease({ promise }: Input<"renew-lease">, now: Instant): void {
    const instance = this.#table.instances.get(promise);
    if (instance?.lease === undefined) return;
    instance.lease = { ...instance.lease, requestAt: now };
    instance.needsVisit = true;
  }

  #leaseFailed({ promise, message }: Input<"lease-failed">, now: Instant): void {
    const instance = this.#table.instances.get(promise);
    if (instance === undefined) return;
    const reason = applyLeaseFailure(instance, message, now);
    if (reason !== undefined) this.#giveUp(instance, reason, now);
  }

  #familiesSeen({ promise, families }: Input<"families-seen">): void {
    const instance = this.#table.instances.get(promise);
    const network = instance?.entry.network;
    if (instance === undefined || network === undefined) return;
    updateEntry(instance, { network: { ...network, families } });
    instance.needsVisit = true;
  }

  #portsSeen({ promise, ports }: Input<"ports-seen">): void {
    const instance = this.#table.instances.get(promise);
    if (instance === undefined) return;
    socketsSeen(instance, ports);
    instance.needsVisit = true;
  }

  #limitsCounted({ promise, containerId, counts }: Input<"limits-counted">, now: Instant): void {
    const instance = this.#table.instances.get(promise);
    const part = instance?.parts.find((one) => runIdOf(instance, one) === containerId);
    if (instance === undefined || part?.state.kind !== "running") return;
    if (areSameCounts(counts, entryOf(instance, part).limitHits)) return;
    updateContainerEntry(instance, part, { limitHits: { ...counts, atMs: this.#table.wallMs(now) } });
    instance.needsVisit = true;
  }

  #problemsReported({ promise, report }: Input<"problems-reported">, now: Instant): void {
    const instance = this.#table.instances.get(promise);
    if (instance?.entry.desired === "running") setProblems(instance, report, this.#table.wallMs(now));
  }

  #warningsChanged({ promise, warnings }: Input<"warnings-changed">): void {
    const instance = this.#table.instances.get(promise);
    if (instance === undefined) return;
    updateEntry(instance, { warnings });
    instance.needsVisit = true;
  }

  #sweep(target: SweepTarget, now: Instant): void {
    if (this.#sweeps.add(target, now)) this.#effects.event({ name: "sweeping", target });
  }

  #sweepEnded({ target, error }: Input<"sweep-ended">, now: Instant): void {
    this.#sweeps.ended(target, error === undefined, now);
    if (error === undefined) return;
    const { message } = error;
    this.#effects.event({ name: "sweep-failed", target, message });
  }

  #containerEnded(status: ObservedContainer, now: Instant): void {
    const owner = ownerOf(status.labels);
    const instance = owner === undefined ? undefined : this.#table.instances.get(owner.promise);
    const part = instance?.parts.find(({ name }) => name === owner?.container);
    if (instance === undefined || part === undefined || part.state.kind === "none") return;
    if (part.state.attempt !== owner?.attempt) return;
    part.touched = ++this.#serial;
    instance.needsVisit = true;
    // The lease guard may have killed the container before the supervisor noticed the expiry.
    stopIfLeaseExpiring(instance, now, this.#options);
    containerEnded(instance, part, status, now);
  }

  /**
   * Reconciles the state with the runtime's container list. Containers that changed since the list was
   * requested are skipped until the next list.
   */
  #observed(input: Input<"observed">, now: Instant): void {
    if (input.observation !== this.#observation) return;
    this.#observation = undefined;
    this.#lastObservation = input.observation;
    this.#observeAt = this.#observesAgain ? now : now + this.#options.observeIntervalMs;
    this.#observesAgain = false;
    const { instances } = this.#table;
    const skips = (part: Part): boolean => part.inFlight !== undefined || part.touched > input.observation;
    for (const target of straysOf(instances, input.containers, skips)) this.#sweep(target, now);
    const wanted = new Set<string>();
    for (const { endpointId } of instances.values()) wanted.add(endpointId);
    for (const { id } of input.endpoints ?? [])
      if (!wanted.has(id)) this.#sweep({ what: "endpoint", id }, now);
    noteNetworks(instances, input.endpoints ?? []);
    const statusById = new Map(input.containers.map((one) => [one.id, one]));
    for (const instance of instances.values()) {
      const { entry, parts } = instance;
      for (const part of parts) {
        if (skips(part) || part.state.kind !== "running") continue;
        const containerId = runIdOf(instance, part);
        const status = statusById.get(containerId);
        if (status?.phase === "running") continue;
        instance.needsVisit = true;
        containerEnded(instance, part, status, now);
        this.#effects.event({ name: "vanished", promise: entry.terms.id, containerId });
      }
    }
  }

  /** Derives the next effects from the current state. */
  #advance(now: Instant): void {
    this.#deadline = this.#pass.run(this.#effects, now);
    this.#table.collectChanges(this.#effects, now);
    for (const target of this.#sweeps.begin(now)) this.#effects.beforePersist({ kind: "sweep", target });
    this.#wakeAt(this.#sweeps.deadline());
    this.#observe(now);
  }

  #observe(now: Instant): void {
    if (this.#observation !== undefined) return;
    // Stop polling the runtime only when the promise table is empty and a container list was requested after
    // the last change. The extra list is needed because an operation that a crashed agent started may still
    // create a container later.
    if (this.#table.instances.size === 0 && this.#lastObservation === this.#serial) {
      this.#observeAt = undefined;
      return;
    }
    this.#observeAt ??= now + this.#options.observeIntervalMs;
    if (now < this.#observeAt) {
      this.#wakeAt(this.#observeAt);
      return;
    }
    this.#observation = ++this.#serial;
    const observation = this.#observation;
    this.#effects.beforePersist({ kind: "observe", observation });
  }

  #wakeAt(when: Instant | undefined): void {
    if (when === undefined) return;
    if (this.#deadline === undefined || when < this.#deadline) this.#deadline = when;
  }
}
