/**
 * The deployment's leader: the one Raft member that reconciles during a term. The leader acts only after its
 * own `steward` log entry is committed, because the applied state then includes everything that earlier
 * leaders wrote. Nothing in this class is persisted: losing its fields only causes messages to be resent.
 */
import { causeText } from "../../../model/causes/cause.ts";
import { withLockFlags } from "../log/entry-flags.ts";
import { LockManager } from "../locks/lock-manager.ts";
import type { Calendar } from "../../../model/jobs/job.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { absentSeq, type InstanceReport } from "../../../model/cohort/promise.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import { isEverywhere, placeText } from "../../../model/scheduling/constraints.ts";
import type { Instant } from "../../machine.ts";
import { Balance } from "../scheduling/balance.ts";
import { Scheduler } from "../scheduling/scheduler.ts";
import { recordWithDeclaration, versionWithDeclaration } from "../cohort-record.ts";
import type { CohortCommand } from "../log/commands.ts";
import { PendingCalls, nodesToReload } from "./pending-calls.ts";
import { nodeName, type KnownFleet } from "../fleet.ts";
import { JobController } from "../jobs/job-controller.ts";
import type { RunTimers } from "../jobs/run-timers.ts";
import type { AwaitedNodes } from "./awaited-nodes.ts";
import { Leases } from "./leases.ts";
import { ForgottenDataNodes } from "../scheduling/forgotten-data-nodes.ts";
import { Reinstatement } from "../scheduling/reinstatement.ts";
import { bootstrapTerm } from "../bootstrap.ts";
import type { CohortInput, VoterChange } from "../messages.ts";
import type { CohortOptions } from "../options.ts";
import { DependencyTracker } from "../dependencies.ts";
import type { PlacementPolicy } from "../scheduling/placement-policy.ts";
import { Preparation } from "../scheduling/preparation.ts";
import type { Proposals } from "./proposals.ts";
import { isSpent } from "../run-once.ts";
import { SingleWriters } from "../scheduling/single-writers.ts";
import { ReplicaController } from "./replica-controller.ts";
import { ReportBatcher } from "./report-batcher.ts";
import { ReturningNodes } from "./returning-nodes.ts";
import { isServing, mayHoldLease, type CohortState, type PromiseRecord } from "../state.ts";
import { earlier, type Controller, type GroupConfig, type LeaderStep } from "./leader-step.ts";
import { VoterController } from "./voter-controller.ts";
import { HeldUpdateController } from "../versions/held-update-controller.ts";
import { Autoscaler } from "../load/autoscaler.ts";
import { gapField } from "../log/number-gap.ts";
import { OneOffExpiry } from "./one-off-expiry.ts";
import { UnknownNodes } from "./unknown-nodes.ts";
import type { DeploymentSpec } from "../../../model/deployment/spec.ts";
import { exposureForNodes } from "../../../model/network/exposure.ts";
import { formatSleep } from "../../../model/deployment/sleep.ts";
import { CopiesController } from "../storage/copies-controller.ts";
import { ChainStarter } from "./chain-starter.ts";
import { chainBase, chainHead } from "../log/history-chain.ts";
import { FleetSearch } from "../scheduling/fleet-search.ts";
import { StandbyController } from "../standby/standby-controller.ts";
import { deleteExportedHolder } from "../shared-volumes/exported-holder.ts";
import { hasMovableWriters } from "../../../model/storage/single-writer.ts";
import { Disruptions } from "../scheduling/disruptions.ts";
import { TrafficMeter } from "../traffic/traffic-meter.ts";
import { TrialStatus } from "../versions/trial-status.ts";

type Input<Kind extends CohortInput["kind"]> = Extract<CohortInput, { readonly kind: Kind }>;

export class CohortLeader {
  readonly self: NodeId;
  readonly term: number;
  readonly load = new Autoscaler();
  readonly traffic = new TrafficMeter();
  readonly search = new FleetSearch();
  readonly standby = new StandbyController();
  readonly jobs: JobController;
  readonly trials: TrialStatus;
  volumes: LeaderStep["volumes"] = new Map();
  readonly #options: CohortOptions;
  readonly #proposals: Proposals;
  readonly #scheduler: Scheduler;
  readonly #copies: CopiesController;
  readonly #dependencies = new DependencyTracker();
  readonly #pendingCalls = new PendingCalls();
  readonly #reports = new ReportBatcher();
  readonly #group: VoterController;
  readonly #preparation = new Preparation();
  readonly balance = new Balance();
  readonly #writers = new SingleWriters();
  readonly #leases = new Leases();
  readonly #locks = new LockManager();
  readonly #returns = new ReturningNodes();
  readonly #reinstatement = new Reinstatement();
  readonly #unknown: UnknownNodes;
  /** The order matters: a controller sees the proposals and queued calls of the controllers before it. */
  readonly #controllers: readonly Controller[];
  readonly #hasSentFirstAwards: boolean;
  readonly #isAfterOutage: boolean;
  #isSettled = false;
  #inquiriesEndAt: Instant | undefined;
  #publishedVersion = 0;
  #pausedUntil: Instant | undefined;
  #deadline: Instant | undefined;

  constructor(
    who: {
      readonly self: NodeId;
      readonly term: number;
      readonly hasSentFirstAwards: boolean;
      readonly isAfterOutage: boolean;
    },
    ports: {
      readonly policy: PlacementPolicy;
      readonly calendar: Calendar;
      readonly runTimers: RunTimers;
      readonly awaitedNodes: AwaitedNodes;
      readonly proposals: Proposals;
      readonly canHash: boolean;
      readonly proposeChange: (change: VoterChange) => number;
    },
    options: CohortOptions,
  ) {
    this.self = who.self;
    this.term = who.term;
    this.#hasSentFirstAwards = who.hasSentFirstAwards;
    this.#isAfterOutage = who.isAfterOutage && who.term > bootstrapTerm;
    this.#options = options;
    this.#proposals = ports.proposals;
    this.#unknown = new UnknownNodes(who.self);
    this.#group = new VoterController(who.self, ports.proposeChange);
    this.#scheduler = new Scheduler(ports.policy, options);
    const disruptions = new Disruptions();
    this.#copies = new CopiesController(ports.policy, this.#scheduler, disruptions);
    this.jobs = new JobController(ports.calendar, ports.runTimers);
    this.trials = new TrialStatus(options.testTrialMs ?? options.trialMs);
    this.#controllers = [
      ...(ports.canHash ? [new ChainStarter(who.self)] : []),
      this.#unknown,
      this.search,
      this.#reports,
      { advance: (step) => this.#inquireReturned(step) },
      new HeldUpdateController(this.#dependencies, (state) => this.trials.isUntried(state)),
      this.trials,
      new ReplicaController(options, {
        scheduler: this.#scheduler,
        dependencies: this.#dependencies,
        jobs: this.jobs,
        awaitedNodes: ports.awaitedNodes,
        leases: this.#leases,
        reinstatement: this.#reinstatement,
        balance: this.balance,
        preparation: this.#preparation,
        disruptions,
        trials: this.trials,
        writers: this.#writers,
      }),
      this.#copies,
      disruptions,
      this.standby,
      { advance: deleteExportedHolder },
      new ForgottenDataNodes(),
      this.load,
      this.traffic,
      new OneOffExpiry(),
      { advance: (step) => this.#proposeLocks(step), deadline: () => this.#locks.deadline() },
      { advance: (step) => this.#sendCalls(step), deadline: () => this.#pendingCalls.deadline() },
      this.#group,
      { advance: (step) => this.#publish(step) },
    ];
  }

  /**
   * Returns whether this leader's own `steward` log entry has been applied, so that the state is complete and
   * the leader may act.
   */
  isActive(state: CohortState): boolean {
    return state.steward === this.self && state.stewardTerm === this.term;
  }

  /**
   * Returns whether a new leader still waits for the nodes' reports. Until then the logged replica status may
   * be stale, for example from before a power cut.
   */
  isAwaitingInquiries(now: Instant): boolean {
    return this.#inquiriesEndAt !== undefined && now < this.#inquiriesEndAt;
  }

  isLost(fleet: KnownFleet, node: NodeId, now: Instant): boolean {
    if (node === this.self || fleet.alive.has(node)) return false;
    return fleet.dead.has(node) || this.#unknown.isLost(node, now);
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  dependencyChanged(input: Input<"other">, now: Instant): void {
    this.#dependencies.reported(input, now);
  }

  volumesChanged({ volumes }: Input<"volumes">, now: Instant): void {
    this.volumes = volumes;
    this.#scheduler.restart(now);
    this.#preparation.cancel();
  }

  handlePrepareResponse({ node, replaces, templateHash, response }: Input<"prepare-answer">): void {
    this.#preparation.handleResponse(node, replaces, templateHash, response);
    this.#copies.handlePrepareResponse(node, replaces, templateHash, response);
  }

  handleOfferResponse(input: Input<"call-answer">, now: Instant): void {
    this.#scheduler.handleResponse(input.callId, input.node, input.response, now);
    this.#copies.handleOfferResponse(input.callId, input.node, input.response);
  }

  handleAwardResponse(step: LeaderStep, input: Input<"award-answer">): void {
    const settling = this.#proposals.settling();
    const promised: PromiseId[] = [];
    const refused: { promise: PromiseId; refusal: Refusal }[] = [];
    for (const { promise: id, refusal } of input.results) {
      const promise = step.state.promises.get(id);
      if (promise?.node !== input.node || settling.has(id)) continue;
      if (refusal?.isMakingRoom === true) {
        this.#pendingCalls.preemptionStarted(id, step.now);
        continue;
      }
      if (refusal === undefined) {
        this.#scheduler.awardAccepted(input.node);
        if (promise.stage === "awarded") promised.push(id);
      } else if (promise.stage !== "promised" && !step.isLeased(id)) {
        if (refused.length === 0) this.#scheduler.awardRefused(input.node, refusal, step.now);
        refused.push({ promise: id, refusal });
      }
    }
    if (promised.length > 0 || refused.length > 0) step.propose({ kind: "answer", promised, refused });
  }

  handleReleaseResponse(step: LeaderStep, input: Input<"release-answer">): void {
    for (const id of input.accepted)
      this.#pendingCalls.releaseAccepted(id, step.now + this.#options.releaseCheckMs);
    this.#proposeReleased(step, input.node, input.unknown);
  }

  report(step: LeaderStep, input: Input<"report">): void {
    // A node whose disk was restored to an older state reports the promise as absent, although the container
    // may still run. Ignore that report while the lease lasts. The node is queried again later.
    const isKnown = ({ promise, seq }: InstanceReport): boolean => seq < absentSeq || !step.isLeased(promise);
    this.#reports.receive(step, input.node, input.reports.filter(isKnown));
    if (input.inquiry === undefined) return;
    const expected = this.#pendingCalls.completeInquiry(input.node, input.inquiry);
    if (expected === undefined) return;
    this.#reinstatement.reported(step.state, input.node, input.reports);
    const named = new Set(input.reports.map((report) => report.promise));
    const missing = [...expected].filter((id) => !named.has(id));
    this.#proposeReleased(step, input.node, missing);
    const serving = missing
      .flatMap((id) => step.state.promises.get(id) ?? [])
      .filter((promise) => isServing(promise));
    const isOver = (promise: PromiseRecord): boolean => isSpent(step.state, promise);
    this.#reports.endedUnseen(
      input.node,
      serving.filter((promise) => isOver(promise) && promise.phase !== "completed"),
    );
    const gone = serving.filter((promise) => !isOver(promise)).map(({ id }) => id);
    // Another lineage may have the result of a job's attempt, so the job controller decides.
    const lost = step.state.job === undefined ? gone.filter((id) => !step.isLeased(id)) : [];
    for (const id of gone) if (!lost.includes(id)) this.#leases.missing(id);
    if (lost.length > 0)
      step.propose({
        kind: "break",
        promises: lost,
        reason: causeText("gone-from-node", { node: nodeName(step.fleet, input.node) }),
      });
  }

  /**
   * Returns whether the replica may still be running under a lease, so that its slot must not be reassigned
   * yet.
   */
  isLeased(state: CohortState, promise: PromiseId, now: Instant): boolean {
    return this.#leases.isLeased(state, promise, now);
  }

  handleLeaseRequest(step: LeaderStep, input: Input<"lease-asked">): void {
    this.#leases.begin(step, this.term);
    const grant = this.#leases.grant(step, input, (id) => this.#proposals.isGivenUp(id));
    step.emit({ kind: "leases-granted", request: input.request, ...grant });
  }

  handleLockRequest(step: LeaderStep, input: Input<"lock-claimed" | "lock-left">): void {
    if (input.kind === "lock-left") this.#locks.leave(step, input.leaving);
    else
      step.emit({
        kind: "lock-answered",
        request: input.request,
        response: this.#locks.claim(step, input.claim),
      });
  }

  get isSearching(): boolean {
    return this.#scheduler.isSearching || this.balance.isWatching || this.#group.isWatching;
  }

  fleetChanged(before: KnownFleet | undefined, step: LeaderStep): void {
    this.#scheduler.fleetChanged(before, step);
    this.#copies.fleetChanged(before, step.fleet);
    for (const node of this.#returns.check(step.state, before, step.fleet)) this.#pendingCalls.inquire(node);
  }

  searched(step: LeaderStep, coverage: number): void {
    this.search.finished(step, coverage);
    this.#scheduler.retryNow(step.now);
  }

  configChanged(config: GroupConfig): void {
    this.#group.configChanged(config);
  }

  progress(node: NodeId, caughtUp: boolean): void {
    this.#group.progress(node, caughtUp);
  }

  /** Handles a voter that lost part of its log. The node may have lost its promises as well as its votes. */
  forgot(node: NodeId): void {
    this.#group.forgot(node);
    this.#pendingCalls.inquire(node);
  }

  /** Reacts to an applied entry. `isOwn` is true if this leader proposed it. */
  applied(
    step: LeaderStep,
    command: CohortCommand,
    entry: { readonly isOwn: boolean; readonly before: CohortState },
  ): void {
    const { before } = entry;
    if (command.kind === "report" && entry.isOwn) this.#reports.committed(step, command.batches);
    const isFreed =
      (command.kind === "report" || command.kind === "released") &&
      step.state.promises.size < before.promises.size;
    if (isFreed || step.state.specVersion !== before.specVersion) this.#scheduler.retryNow(step.now);
    const isProgress =
      command.kind === "answer" && command.promised.length > 0 && !isEverywhere(before.spec.place);
    if (isProgress || command.actor === "user" || step.state.specVersion !== before.specVersion)
      this.search.resetBackoff();
    if ("requestId" in command) {
      this.#scheduler.reconsider(step.now);
      this.#preparation.reconsider(step.now);
    }
    // Query the node, so that each of the node's replicas is adopted by this cohort or released.
    if (command.kind === "met") {
      this.#pendingCalls.inquire(command.node);
      this.#returns.met(command.node, step.fleet);
    }
    for (const node of nodesToReload(step.state, command, before)) this.#pendingCalls.inquire(node);
    // Query the node, because its reports were not logged while the promise was broken.
    if (command.kind === "gone-on") this.#pendingCalls.inquire(command.node);
    const isMoved = placeText(before.spec.place) !== placeText(step.state.spec.place);
    if ((command.kind === "voters-changed" || isMoved) && this.#isSettled) this.#inquireAll(step);
    // A node that knows only the old epoch would give its promises to the losing lineage during an election.
    if (step.state.epoch !== before.epoch) this.#inquireAll(step);
    // An inquiry also delivers `hasBudget`, `isSingleWriter`, `exposure` and the sleep policy.
    if (before.spec !== step.state.spec && hasMovableWriters(before) !== hasMovableWriters(step.state))
      this.#inquireAll(step);
    if (!before.spec.disruption !== !step.state.spec.disruption) this.#inquireAll(step);
    if (before.spec !== step.state.spec && exposureText(before.spec) !== exposureText(step.state.spec))
      this.#inquireAll(step);
    if (formatSleep(before.spec.sleep) !== formatSleep(step.state.spec.sleep)) this.#inquireAll(step);
  }

  /** Handles a proposal that Raft dropped. `command` is undefined for a voter change. */
  dropped(proposal: number, command: CohortCommand | undefined, now: Instant): void {
    this.#pausedUntil = now + this.#options.proposePauseMs;
    if (this.#group.dropped(proposal)) return;
    if (command?.kind === "report") this.#reports.dropped(command.batches);
  }

  /**
   * Fast path for a report: only the report batch advances, because the desired state cannot change until the
   * report is committed.
   */
  advanceReports(step: LeaderStep): void {
    const isPaused = this.#pausedUntil !== undefined && step.now < this.#pausedUntil;
    if (this.#isSettled && !isPaused) this.#reports.advance(step);
  }

  /** Runs one reconciliation pass. */
  advance(step: LeaderStep): void {
    this.#deadline = undefined;
    if (this.#pausedUntil !== undefined && step.now < this.#pausedUntil) {
      this.#deadline = this.#pausedUntil;
      return;
    }
    this.#pausedUntil = undefined;
    if (!this.isActive(step.state)) {
      const chain = chainHead(step.state) && { chain: chainBase(step.state) };
      if (!step.isInFlight("steward"))
        step.propose({
          kind: "steward",
          node: this.self,
          term: this.term,
          ...chain,
          ...(this.#isAfterOutage && gapField(step.state, step.fleet, step.config?.learners)),
        });
      return;
    }
    this.#leases.begin(step, this.term);
    // No node can hold a promise before the first leader's term.
    const isFirst = this.term === bootstrapTerm && step.state.relations === undefined;
    if (!this.#isSettled && isFirst && this.#hasSentFirstAwards) this.#pendingCalls.firstAwardsSent(step);
    if (!this.#isSettled && !isFirst) {
      this.#inquireAll(step);
      this.#inquiriesEndAt = step.now + this.#options.briefingMs;
    }
    this.#isSettled = true;
    for (const controller of this.#controllers) {
      controller.advance(step);
      this.#deadline = earlier(this.#deadline, controller.deadline?.());
    }
  }

  /** Queries the nodes whose broken promises may be reinstated. */
  #inquireReturned(step: LeaderStep): void {
    this.#reinstatement.findCandidates(step);
    for (const node of this.#reinstatement.unreported())
      if (!this.#pendingCalls.isInquiring(node)) this.#pendingCalls.inquire(node);
  }

  #proposeLocks(step: LeaderStep): void {
    const change = this.#locks.advance(step, step.isInFlight("locks"));
    if (change !== undefined) step.propose(withLockFlags(change, step.state));
  }

  #sendCalls(step: LeaderStep): void {
    const settling = this.#proposals.settling();
    const { candidates } = this.#reinstatement;
    this.#pendingCalls.advance(step, {
      isSettling: (promise) =>
        settling.has(promise) ||
        candidates.some(({ id }) => id === promise) ||
        this.#writers.withholds(step, promise),
      makesRoom: (promise) => this.#scheduler.makesRoom(step.state, promise),
    });
    if (!this.#pendingCalls.hasOpenInquiries && this.#reports.isIdle) this.#inquiriesEndAt = undefined;
  }

  #proposeReleased(step: LeaderStep, node: NodeId, ids: readonly PromiseId[]): void {
    const settling = this.#proposals.settling();
    const promises = ids.filter((id) => {
      const promise = step.state.promises.get(id);
      if (promise === undefined || (mayHoldLease(promise) && step.isLeased(id))) return false;
      return promise.node === node && !isServing(promise) && !settling.has(id);
    });
    if (promises.length > 0)
      step.propose({
        kind: "released",
        promises,
        reason: causeText("unknown-to-node", { node: nodeName(step.fleet, node) }),
      });
  }

  #inquireAll(step: LeaderStep): void {
    const nodes = new Set<NodeId>();
    for (const promise of step.state.promises.values()) nodes.add(promise.node);
    for (const node of nodes) this.#pendingCalls.inquire(node);
  }

  #publish(step: LeaderStep): void {
    const version = versionWithDeclaration(step.state);
    if (version === this.#publishedVersion) return;
    this.#publishedVersion = version;
    step.emit({ kind: "publish-record", record: recordWithDeclaration(step.state) });
  }
}

function exposureText(spec: DeploymentSpec): string | undefined {
  return JSON.stringify(exposureForNodes(spec));
}
