/**
 * The driver of the supervisor. Persists the promise table, and executes the supervisor's steps through the
 * container runtime, the image store and the fabric. The driver knows nothing about cohorts except where to
 * send the replicas' status reports.
 */
import type { ListeningPort } from "../../core/supervisor/sleep/protocol.ts";
import { causeText, type Cause } from "../../model/causes/cause.ts";
import type {
  HeldPromise,
  HoldReason,
  SupervisorEffect,
  SupervisorEvent,
  SupervisorInput,
  ProbeEffect,
  StepEffect,
} from "../../core/supervisor/protocol.ts";
import { SupervisorMachine } from "../../core/supervisor/machine.ts";
import type { PromiseRow, PromiseTableSummary, TakenPort } from "../../core/placement/promise-table.ts";
import type { AddressFamily } from "../../model/network/endpoints.ts";
import type { GroupId, PromiseId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { CohortRef, InstanceReport, PromiseTerms } from "../../model/cohort/promise.ts";
import { ApiSockets } from "./instances/api-sockets.ts";
import { Freezes } from "./instances/freezes.ts";
import { Inventory } from "./instances/inventory.ts";
import { GuardedStops, withGuardStop } from "./leases/guarded-stops.ts";
import { CrashOutput } from "./output/crash-output.ts";
import { RunOutputs } from "./output/run-outputs.ts";
import { hasOutput, withOutput } from "./output/output-tails.ts";
import { LimitWatch } from "./instances/limit-watch.ts";
import { logSupervisor } from "./supervisor-log.ts";
import { InstanceLeases } from "./leases/instance-leases.ts";
import { InstanceProbes } from "./instances/probes.ts";
import { failureOf, InstanceSteps } from "./instances/steps.ts";
import { Awards } from "./admission/awards.ts";
import { FailedDeployments } from "./admission/failed-deployments.ts";
import { Reservations } from "./admission/reservations.ts";
import { MachineLane } from "../turn/machine-lane.ts";
import type { Work } from "../turn/turn.ts";
import { ProblemLeases } from "./leases/problem-leases.ts";
import { Reloads } from "./instances/config-reloads.ts";
import type {
  PromiseTableDriverOptions,
  PromiseTableDriverPorts,
  ReplicaNetwork,
} from "./promise-table-ports.ts";
import { isAsleepOrWaking } from "../../model/deployment/sleep.ts";
import type { ProbeResult } from "../../ports/prober.ts";
import { SleepSteps } from "./instances/sleep-steps.ts";
import { MountSteps } from "./mounts/mount-steps.ts";
import { loadRecords, writesOf } from "./stored-promises.ts";
import { replaceIfScratchFull, ScratchDirectories } from "./instances/scratch-directories.ts";
import { OwnOutages } from "./own-outages.ts";
import { nodeAttributesOf } from "./admission/node-attributes.ts";
import { isGuest } from "../../model/storage/guest.ts";
import type { ResourceWarning } from "../../model/usage/warnings.ts";
import { cdiDevicesOf } from "../../model/container/cdi.ts";
import { missingDevice } from "./admission/missing-device.ts";
import { registerStored } from "./admission/other-data.ts";

export class PromiseTableDriver {
  readonly awards: Awards;
  readonly crashOutput: CrashOutput;
  readonly outputs: RunOutputs;
  readonly sockets: ApiSockets;
  readonly reloads: Reloads;
  readonly problems: ProblemLeases;
  readonly mounts: MountSteps;
  readonly outages: OwnOutages;
  readonly leases: InstanceLeases;
  readonly freezes = new Freezes({
    termsOf: (promise) => this.get(promise)?.terms,
    users: (roleOf) => this.#machine.volumeUsers(roleOf),
    apply: (roleOf) => {
      this.#lane.feed({ kind: "freeze", roleOf });
      return this.#lane.processed();
    },
  });
  readonly #ports: PromiseTableDriverPorts;
  readonly #options: PromiseTableDriverOptions;
  readonly #machine: SupervisorMachine;
  readonly #lane: MachineLane<SupervisorInput, SupervisorEffect>;
  readonly #steps: InstanceSteps;
  readonly #sleepSteps: SleepSteps;
  readonly #inventory: Inventory;
  readonly #scratch: ScratchDirectories;
  readonly #limits: LimitWatch;
  readonly #probes: InstanceProbes;
  readonly #guardedStops: GuardedStops;
  #unwatch: (() => void) | undefined;
  #unwatchHolds: (() => void) | undefined;
  readonly failed = new FailedDeployments();
  readonly #reservations: Reservations;
  readonly #reportListeners: ((report: InstanceReport, cohort: CohortRef) => void)[] = [];
  #network: ReplicaNetwork | undefined;
  #isStopping = false;
  #changeWaiters: (() => void)[] = [];
  #emptyWaiters: (() => void)[] = [];

  constructor(ports: PromiseTableDriverPorts, options: PromiseTableDriverOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#machine = new SupervisorMachine(options.supervisor);
    this.crashOutput = new CrashOutput(ports);
    this.outages = new OwnOutages(ports);
    this.outputs = new RunOutputs(ports);
    const feed = (input: SupervisorInput): void => this.#lane.feed(input);
    this.#inventory = new Inventory(ports, feed);
    const entries = this.entries.bind(this);
    this.#limits = new LimitWatch({ ...ports, entries, feed });
    this.problems = new ProblemLeases(ports, { entries, get: (id) => this.get(id), feed });
    this.reloads = new Reloads({
      ...ports,
      entries,
      processed: () => this.#lane.processed(),
      keepAwake: (promise) => this.keepAwake(promise),
      refreshSets: (terms) => this.#steps.refreshSets(terms),
      keep: (promise, contents) => {
        feed({ kind: "reloaded", promise, ...contents });
        return this.#lane.readDurable(() => undefined);
      },
    });
    this.#probes = new InstanceProbes(ports);
    this.sockets = new ApiSockets(
      { all: () => this.#lane.readDurable(() => this.entries()), get: (promise) => this.get(promise) },
      options.awaitsEdge === true,
    );
    this.mounts = new MountSteps({ ...ports, feed, get: (promise) => this.get(promise) });
    const { sockets, mounts } = this;
    this.#scratch = new ScratchDirectories(ports);
    const namesAt = async (): Promise<string | undefined> => this.#network?.dnsServerAddress();
    this.#steps = new InstanceSteps(
      {
        ...ports,
        probes: this.#probes,
        scratchDirectories: this.#scratch,
        sockets,
        mounts,
        namesAt,
        capacity: options.capacity,
        currentTerms: (terms) => this.get(terms.id)?.terms ?? terms,
      },
      options,
    );
    this.#sleepSteps = new SleepSteps({ ...ports, probes: this.#probes, feed });
    this.leases = new InstanceLeases(ports, feed, () =>
      this.entries().flatMap(({ terms, report }) => (report.phase === "stopped" ? [] : terms)),
    );
    this.#guardedStops = new GuardedStops(ports.guard, (replica, run) =>
      this.#steps.stopSignal(replica, run),
    );
    this.#lane = new MachineLane(ports, {
      machine: this.#machine,
      timeout: { kind: "timeout" },
      wallClockSet: (offsetMs) => ({ kind: "wall-clock", offsetMs }) as const,
      work: (effect) => this.#work(effect),
    });
    this.#reservations = new Reservations({
      clock: ports.clock,
      withdraw: (promises, reason) => feed({ kind: "withdraw", promises, reason }),
      giveBack: (promises, reason) => this.giveBack(promises, reason),
      changed: ports.changed,
    });
    this.awards = new Awards(ports, {
      node: options.node,
      reservations: this.#reservations,
      has: (promise) => this.get(promise) !== undefined,
      summary: (taken) => this.summary(taken),
      feedWith: (make) => this.#lane.feedWith(make),
    });
    // A node with a replica's data gets the award without an offer.
    this.awards.addAdmissionCheck({
      refusal: async ({ template }) => missingDevice(ports.runtimes, options.node, cdiDevicesOf(template)),
    });
  }

  registerNetwork(network: ReplicaNetwork): void {
    this.#network = network;
  }

  setWarnings(promise: PromiseId, warnings: readonly ResourceWarning[]): void {
    this.#lane.feed({ kind: "warnings-changed", promise, warnings });
  }

  /** Calls `listener` with each status report that is due for a cohort's leader. */
  onReport(listener: (report: InstanceReport, cohort: CohortRef) => void): void {
    this.#reportListeners.push(listener);
  }

  /**
   * Loads the promise table, lists the existing containers and network endpoints, and starts the supervisor.
   */
  async start(): Promise<void> {
    const { store, runtime, fabric, clock } = this.#ports;
    await this.crashOutput.start();
    await this.outputs.start();
    const records = await loadRecords(store, this.#ports.images);
    const live = records.flatMap((one) =>
      one.kind === "promise" && one.phase !== "stopped" ? one.terms : [],
    );
    await this.#scratch.sweep(live);
    this.#unwatch = runtime.watch((status) => {
      this.#lane.feed({ kind: "container-ended", status: withGuardStop(this.#ports.guard, status) });
      replaceIfScratchFull(this, status);
    });
    const found = await this.#inventory.first();
    this.outages.detectReboot({ records, ...found });
    const running = records.flatMap((one) =>
      one.kind === "promise" && one.phase === "running" ? one.terms : [],
    );
    this.mounts.start(live, running);
    for (const one of records)
      if (one.kind === "promise" && one.phase !== "stopped")
        registerStored(this.#ports, this.summary().node, one);
    const leasesLeftMs = this.leases.inherit(live);
    this.#lane.feed({ kind: "start", records, ...found, leasesLeftMs, wallMs: clock.wallMs() });
    this.#unwatchHolds = fabric.holds?.watch((endpointId) =>
      this.#lane.feed({ kind: "client-held", endpointId }),
    );
  }

  close(): void {
    this.#reservations.close();
    this.#limits.close();
    this.problems.close();
    this.outages.close();
    this.crashOutput.close();
    this.#lane.close();
    this.#unwatch?.();
    this.#unwatchHolds?.();
    this.#steps.close();
    this.mounts.close();
  }

  /** Returns all promises that are not stopped. */
  held(): readonly HeldPromise[] {
    return this.#machine.summary();
  }

  /** Returns every promise in the table with its latest status report. */
  entries(): ReturnType<SupervisorMachine["entries"]> {
    return this.#machine.entries();
  }

  /** Returns one entry, or undefined if the promise is not in the table. */
  get(promise: PromiseId): ReturnType<SupervisorMachine["get"]> {
    return this.#machine.get(promise);
  }

  summary(takenPorts: readonly TakenPort[] = []): PromiseTableSummary {
    const { node, capacity, policy } = this.#options;
    const lines = this.held().map(({ group: _group, replica: _replica, ...held }): PromiseRow => ({
      ...held,
      ...(this.#reservations.isGoing(held.promise) ? { isGoing: true } : {}),
    }));
    return {
      node,
      attributes: nodeAttributesOf(this.#ports, this.#options),
      ...omitUndefined({ policy, promisesMax: this.#ports.promisesMax }),
      capacity,
      lines,
      kept: this.#reservations.all,
      preemptedFor: this.#reservations.preemptedBy(lines),
      takenPorts,
      sharesPorts: this.#network?.block !== undefined,
      isClosed: this.#ports.isClosed(),
      hasDisk: this.#ports.store.hasFreeSpace(),
      isUnreliable: this.outages.isUnreliable,
      unable: this.failed.reasons(this.#ports.clock.now()),
      isStopping: this.#isStopping,
      released: this.#machine.released(),
    };
  }

  /** Resolves at the next change to the promise table, or when the signal aborts. */
  async nextChange(signal?: AbortSignal): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#changeWaiters.push(resolve);
      signal?.addEventListener("abort", () => resolve(), { once: true });
    });
  }

  /**
   * Releases promises. `unknown` lists the promises that are not in the table. These are also remembered as
   * released, so that a delayed award for them is refused.
   */
  release(
    promises: readonly PromiseId[],
    reason: Cause,
    cohort?: CohortRef,
  ): { accepted: PromiseId[]; unknown: PromiseId[] } {
    const known = new Set(promises.filter((id) => this.get(id) !== undefined));
    for (const promise of promises) this.#reservations.end(promise);
    this.#lane.feed({ kind: "release", promises, reason, ...(cohort === undefined ? {} : { cohort }) });
    return {
      accepted: promises.filter((id) => known.has(id)),
      unknown: promises.filter((id) => !known.has(id)),
    };
  }

  /**
   * Returns whether the leader described by `cohort` has authority over the promise. Returns false for a
   * leader from an earlier Raft term, because it does not know what its successor has awarded.
   */
  hasAuthority(cohort: CohortRef, promise: PromiseId): boolean {
    const entry = this.get(promise);
    return entry === undefined || entry.cohort.epoch !== cohort.epoch || entry.cohort.term <= cohort.term;
  }

  /** Releases all promises of a Raft group that no longer exists. */
  releaseGroup(group: GroupId, reason: Cause): void {
    const entries = this.#machine.entries().filter(({ terms }) => terms.group === group);
    const promises = entries.filter(({ report }) => report.phase !== "stopped").map(({ terms }) => terms.id);
    if (promises.length > 0) this.#lane.feed({ kind: "release", promises, reason });
    // No leader is left to acknowledge the stopped promises, so acknowledge them here.
    const acks = entries
      .filter(({ report }) => report.phase === "stopped")
      .map(({ report }) => ({ promise: report.promise, seq: report.seq }));
    if (acks.length > 0) this.#lane.feed({ kind: "acked", acks });
  }

  /**
   * Restarts one or all containers of a promise in place. Returns false if the promise is not on this node.
   */
  restart(promise: PromiseId, container: string | undefined, cause: Cause): boolean {
    const entry = this.#machine.get(promise);
    if (entry === undefined) return false;
    this.mounts.resetBackoff(entry.terms);
    this.#lane.feed({ kind: "restart", promise, cause, ...(container === undefined ? {} : { container }) });
    return true;
  }

  /** Records that a client has attached to the container, which allows a one-off to start. */
  attended(promise: PromiseId, containerId: string): void {
    this.#lane.feed({ kind: "attended", promise, containerId });
  }

  /**
   * Wakes the replica if it sleeps, and keeps it awake until the returned function is called. Resolves when
   * the wake has finished or timed out.
   */
  async keepAwake(promise: PromiseId): Promise<() => void> {
    const entry = this.get(promise);
    if (entry === undefined) return () => {};
    this.#lane.feed({ kind: "session", promise, isOpen: true });
    // Other replicas do not wait for a turn, so that `exec` works while the local database is stalled.
    if (entry.cohort.sleep !== undefined) await this.#lane.processed();
    while (isAsleepOrWaking(this.get(promise)?.report ?? {})) await this.nextChange();
    return () => this.#lane.feed({ kind: "session", promise, isOpen: false });
  }

  /** Notifies the supervisor that the addresses of this node's replicas have changed. */
  endpointsChanged(): void {
    this.#lane.feed({ kind: "endpoints-changed" });
  }

  /** Records the address families that a replica listens on. */
  familiesSeen(promise: PromiseId, families: readonly AddressFamily[]): void {
    this.#lane.feed({ kind: "families-seen", promise, families });
  }

  portsSeen(promise: PromiseId, ports: readonly ListeningPort[]): void {
    this.#lane.feed({ kind: "ports-seen", promise, ports });
  }

  cohortChanged(cohort: CohortRef): void {
    this.#lane.feed({ kind: "cohort-changed", cohort });
  }

  /**
   * Returns the latest status report for each promise of a Raft group, in response to a leader's inquiry. The
   * supervisor also resends unacknowledged reports, with higher sequence numbers if `isAnew` is set.
   */
  async reportsOf(group: GroupId, isAnew: boolean): Promise<readonly InstanceReport[]> {
    this.#lane.feed({ kind: "inquired", group, isAnew });
    return (await this.#ofGroup(group)).map(({ report }) => report);
  }

  /**
   * Returns a Raft group's entries in the promise table once they are durable. A status report sent before
   * that could have its sequence number reused after a power loss, and the leader would ignore the second
   * report with that number.
   */
  async #ofGroup(group: GroupId): Promise<ReturnType<SupervisorMachine["entries"]>> {
    return this.#lane.readDurable(() => this.#machine.entries().filter(({ terms }) => terms.group === group));
  }

  acknowledged(acks: readonly { readonly promise: PromiseId; readonly seq: number }[]): void {
    this.#lane.feed({ kind: "acked", acks });
  }

  /**
   * Resends all status reports with higher sequence numbers. Called after a clone of this machine has sent
   * reports under this node's identity, because the clone's reports would otherwise take precedence.
   */
  renumberReports(): void {
    this.#lane.feed({ kind: "number-anew" });
  }

  /** Resends the status reports for a Raft group, because the group's leader may have lost them. */
  async reportAgain(group: GroupId): Promise<void> {
    for (const { report, cohort } of await this.#ofGroup(group)) this.#report(report, cohort);
  }

  /** Reports all replicas as not ready so that traffic moves away from them. The replicas keep running. */
  withdraw(reason: Cause): void {
    this.#lane.feed({ kind: "withdraw", reason });
  }

  /** Releases all promises and stops admitting new ones. Resolves when nothing is running. */
  async stopAll(reason: Cause): Promise<void> {
    this.#isStopping = true;
    this.#lane.feed({ kind: "stop-all", reason });
    await new Promise<void>((resolve) => {
      this.#emptyWaiters.push(resolve);
      this.#lane.feedWith(() => {
        this.#checkEmpty();
        return undefined;
      });
    });
  }

  /**
   * Stops all containers, and from now on starts no containers and admits no promises. The existing promises
   * are kept.
   */
  halt(): void {
    this.#isStopping = true;
    this.#lane.feed({ kind: "halt" });
  }

  /** Resolves with whether all containers have stopped after `halt`. Waits until that state is durable. */
  isHalted(): Promise<boolean> {
    return this.#lane.readDurable(() => this.#machine.isHalted());
  }

  /**
   * Stops the containers of the promises that match `isHeld`. Promises that were held by the previous call
   * with this reason but no longer match are resumed.
   */
  hold(reason: HoldReason, isHeld: (terms: PromiseTerms) => boolean): void {
    this.#lane.feed({ kind: "hold", reason, isHeld });
  }

  /**
   * Resolves with whether the containers of the matching promises have stopped and can no longer write. Waits
   * until that state is durable.
   */
  isStill(reason: HoldReason, matches: (terms: PromiseTerms) => boolean): Promise<boolean> {
    return this.#lane.readDurable(() => this.#machine.isQuiesced(reason, matches));
  }

  /** Returns promises to their cohorts, which reschedule the replicas. */
  giveBack(promises: readonly PromiseId[], reason: Cause): void {
    this.#lane.feed({ kind: "give-back", promises, reason });
  }

  #work(effect: SupervisorEffect): Work {
    if (effect.kind === "persist")
      return { kind: "write", writes: writesOf(effect), done: () => this.#settled() };
    return { kind: "do", run: () => this.#execute(effect) };
  }

  #execute(effect: Exclude<SupervisorEffect, { kind: "persist" }>): void {
    switch (effect.kind) {
      case "admission":
        return this.awards.admitted(effect.admitted);
      case "step":
        void this.#step(effect);
        return;
      case "sleep-step":
        void this.#sleepSteps.run(effect);
        return;
      case "mounts":
        void this.mounts.run(effect);
        return;
      case "abort":
        this.#steps.abort(effect.promise, effect.container);
        return;
      case "probe":
        void this.#probe(effect);
        return;
      case "ask-lease":
        return this.leases.request(effect);
      case "sweep":
        void this.#inventory.sweep(effect.target);
        return;
      case "observe":
        void this.#inventory.observe(effect.observation);
        return;
      case "report":
        this.#report(effect.report, effect.cohort);
        this.#settled();
        return;
      case "event":
        return this.#handleEvent(effect.event);
    }
  }

  #handleEvent(event: SupervisorEvent): void {
    const { clock, logger } = this.#ports;
    if (event.name === "admitted" || event.name === "adopted") this.#limits.wake();
    if (event.name === "adopted") this.problems.adopt(event.promise);
    if (event.name === "gave-up")
      this.failed.add({ ...event, isJob: this.get(event.promise)?.terms.run !== undefined }, clock.now());
    if (event.name === "forgotten") {
      this.leases.forget(event.promise, event.endpointId);
      this.#sleepSteps.forget(event.endpointId);
      // An instance that lost its network in a reboot ends without the step `detach`.
      void this.#scratch.remove(event.endpointId);
      void this.crashOutput.sweep(event.deployment);
    }
    if (event.name === "run-failed") {
      const view = this.get(event.promise);
      if (view !== undefined) this.crashOutput.keep(view, { name: event.container, id: event.containerId });
    }
    logSupervisor(logger, event);
  }

  /** Attaches the tail of the output to the status report of a finished job attempt. */
  readonly withOutput = (report: InstanceReport): Promise<InstanceReport> =>
    withOutput(this.#ports, report, this.get(report.promise));

  #report(report: InstanceReport, cohort: CohortRef): void {
    const send = (complete: InstanceReport): void => {
      for (const listener of this.#reportListeners) listener(complete, cohort);
    };
    if (!hasOutput(report, this.get(report.promise))) return send(report);
    void this.withOutput(report).then(send);
  }

  #settled(): void {
    this.sockets.promiseTableChanged();
    this.#ports.changed();
    const waiters = this.#changeWaiters;
    this.#changeWaiters = [];
    for (const resolve of waiters) resolve();
    this.#checkEmpty();
  }

  #checkEmpty(): void {
    if (this.#emptyWaiters.length === 0 || this.#machine.summary().length > 0) return;
    for (const resolve of this.#emptyWaiters) resolve();
    this.#emptyWaiters = [];
  }

  async #step(effect: StepEffect): Promise<void> {
    const { promise, step, container } = effect;
    const target = { promise, step, ...omitUndefined({ container: container?.template.name }) };
    const reading = this.crashOutput.reading(promise);
    if (reading !== undefined && (step === "create" || step === "remove")) await reading;
    if (step === "remove" && container !== undefined && effect.terms.run !== undefined)
      await this.outputs.keep(effect.terms, container.template.name, container.id);
    try {
      if (step === "create" && isGuest(effect.terms.template)) await this.leases.guardUser(effect.terms);
      const perform = () => {
        if ((step === "create" || step === "start") && !this.leases.mayRun(effect.terms))
          throw new Error(causeText("lease-over"));
        this.#guardedStops.beforeStep(effect);
        return this.#steps.perform(effect);
      };
      const isStart = step === "start" && container !== undefined;
      const result = await (isStart ? this.reloads.starting(effect.terms, container, perform) : perform());
      this.#lane.feed({ kind: "step-done", ...target, ...result });
    } catch (error) {
      this.#lane.feed({ kind: "step-failed", ...target, error: failureOf(error) });
    }
  }

  async #probe(effect: ProbeEffect): Promise<void> {
    const { promise, container, containerId, purpose } = effect;
    const probe = (): Promise<ProbeResult> => this.#steps.probe(effect, this.get(promise)?.terms);
    const result = await this.#sleepSteps.withoutUsage(effect.endpointId, probe);
    const snapshot =
      effect.takesSnapshot === true && result.isHealthy ? await this.#probes.snapshot(containerId) : {};
    this.#lane.feed({ kind: "probed", promise, container, containerId, purpose, ...result, ...snapshot });
  }
}
