/**
 * The deployment's leader: the one Raft member that reconciles during a term. The leader acts only after its
 * own `steward` log entry is committed, because the applied state then includes everything that earlier
 * leaders wrote. Nothing in this class is persisted: losing its fields only causes messages to be resent.
 */
import { LockManager } from "../locks/lock-manager.ts";
import type { Calendar } from "../../../model/jobs/job.ts";
import type { NodeId, PromiseId } from "../../../model/ids.ts";
import { absentSeq, type InstanceReport } from "../../../model/cohort/promise.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import { keepsData } from "../../../model/deployment/template.ts";
import { parallelOf } from "../../../model/deployment/update-policy.ts";
import { isEverywhere, placeText } from "../../../model/scheduling/constraints.ts";
import type { Instant } from "../../machine.ts";
import { Balance } from "../scheduling/balance.ts";
import { Scheduler } from "../scheduling/scheduler.ts";
import { charterWithDeclaration, versionWithDeclaration } from "../charter.ts";
import type { CohortCommand } from "../log/commands.ts";
import { PendingCalls, nodesToReload } from "./pending-calls.ts";
import { slotsEverywhere } from "../scheduling/everywhere.ts";
import { lossOf, nodeName, type KnownFleet } from "../fleet.ts";
import { JobController } from "../jobs/job-controller.ts";
import { Leases } from "./leases.ts";
import { nextFilling } from "../scheduling/filling.ts";
import { ForgottenHomes } from "../scheduling/forgotten-data-nodes.ts";
import { Reinstatement } from "../scheduling/reinstatement.ts";
import { bootstrapTerm } from "../bootstrap.ts";
import type { CohortInput, VoterChange } from "../messages.ts";
import { Evictions, isFull } from "../scheduling/misplaced.ts";
import type { CohortOptions } from "../options.ts";
import { isWaiting, DependencyTracker } from "../dependencies.ts";
import type { PlacementPolicy } from "../scheduling/placement-policy.ts";
import { Preparation } from "../scheduling/preparation.ts";
import type { Proposals } from "./proposals.ts";
import { isSpent } from "../run-once.ts";
import { reconcile } from "./reconcile.ts";
import { observationsOf, type Observations } from "../versions/observations.ts";
import { ReplacementController } from "../versions/replacement-controller.ts";
import { successorSlot } from "../versions/replacements.ts";
import { ReportBatcher } from "./report-batcher.ts";
import { ReturningNodes } from "./returning-nodes.ts";
import { isAvailable, isOccupying, isServing, type CohortState, type PromiseRecord } from "../state.ts";
import { Trial } from "../versions/trial.ts";
import { earlier, type StewardStep } from "./steward-step.ts";
import { watchVersion } from "../versions/version-watch.ts";
import { VoterController, type GroupConfig } from "./voter-controller.ts";
import { HeldUpdateController } from "../versions/held-update-controller.ts";
import { Autoscaler } from "../load/autoscaler.ts";
import { OneOffExpiry } from "./one-off-expiry.ts";
import { UnknownNodes } from "./unknown-nodes.ts";

type Input<Kind extends CohortInput["kind"]> = Extract<CohortInput, { readonly kind: Kind }>;

export class Steward {
  readonly self: NodeId;
  readonly term: number;
  readonly load = new Autoscaler();
  readonly jobs: JobController;
  readonly #options: CohortOptions;
  readonly #proposals: Proposals;
  readonly #proposeChange: (change: VoterChange) => number;
  readonly #scheduler: Scheduler;
  readonly #dependencies = new DependencyTracker();
  readonly #hold = new HeldUpdateController();
  readonly #pendingCalls = new PendingCalls();
  readonly #reports = new ReportBatcher();
  readonly #group: VoterController;
  readonly #trial: Trial;
  readonly #preparation = new Preparation();
  readonly #succession = new ReplacementController();
  readonly balance = new Balance();
  readonly #evictions = new Evictions();
  #observations: Observations = new Map();
  readonly #leases = new Leases();
  readonly #locks = new LockManager();
  readonly #returns = new ReturningNodes();
  readonly #reinstatement = new Reinstatement();
  readonly #forgottenHomes = new ForgottenHomes();
  readonly #expiry = new OneOffExpiry();
  readonly #unknown = new UnknownNodes();
  #isSettled = false;
  #inquiriesEndAt: Instant | undefined;
  #publishedVersion = 0;
  #pausedUntil: Instant | undefined;
  #deadline: Instant | undefined;

  constructor(
    who: { readonly self: NodeId; readonly term: number },
    ports: {
      readonly policy: PlacementPolicy;
      readonly calendar: Calendar;
      readonly proposals: Proposals;
      readonly proposeChange: (change: VoterChange) => number;
    },
    options: CohortOptions,
  ) {
    this.self = who.self;
    this.term = who.term;
    this.#options = options;
    this.#proposals = ports.proposals;
    this.#proposeChange = ports.proposeChange;
    this.#group = new VoterController(who.self);
    this.#scheduler = new Scheduler(ports.policy, options);
    this.jobs = new JobController(ports.calendar);
    this.#trial = new Trial(options.trialMs);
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

  handlePrepareResponse({ node, replaces, response }: Input<"prepare-answer">): void {
    this.#preparation.handleResponse(node, replaces, response);
  }

  handleOfferResponse(input: Input<"call-answer">, now: Instant): void {
    this.#scheduler.handleResponse(input.callId, input.node, input.response, now);
  }

  handleAwardResponse(step: StewardStep, input: Input<"award-answer">): void {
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

  handleReleaseResponse(step: StewardStep, input: Input<"release-answer">): void {
    for (const id of input.accepted)
      this.#pendingCalls.releaseAccepted(id, step.now + this.#options.releaseCheckMs);
    this.#proposeReleased(step, input.node, input.unknown);
  }

  report(step: StewardStep, input: Input<"report">): void {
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
    for (const id of gone) if (step.isLeased(id)) this.#leases.missing(id);
    const lost = gone.filter((id) => !step.isLeased(id));
    if (lost.length > 0)
      step.propose({
        kind: "break",
        promises: lost,
        reason: `${nodeName(step.fleet, input.node)} no longer has it`,
      });
  }

  /**
   * Returns whether the replica may still be running under a lease, so that its slot must not be reassigned
   * yet.
   */
  isLeased(state: CohortState, promise: PromiseId, now: Instant): boolean {
    return this.#leases.isLeased(state, promise, now);
  }

  handleLeaseRequest(step: StewardStep, { request, node, promises }: Input<"lease-asked">): void {
    this.#leases.begin(step, this.term);
    const granted = this.#leases.grant(step, { node, promises }, (id) => this.#proposals.isGivenUp(id));
    step.emit({ kind: "leases-granted", request, promises: granted });
  }

  handleLockRequest(step: StewardStep, input: Input<"lock-claimed" | "lock-left">): void {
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

  fleetChanged(before: KnownFleet | undefined, step: StewardStep): void {
    this.#scheduler.fleetChanged(before, step);
    for (const node of this.#returns.check(step.state, before, step.fleet)) this.#pendingCalls.inquire(node);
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
    step: StewardStep,
    command: CohortCommand,
    entry: { readonly isOwn: boolean; readonly before: CohortState },
  ): void {
    const { before } = entry;
    if (command.kind === "report" && entry.isOwn) this.#reports.committed(step, command.batches);
    const isFreed =
      (command.kind === "report" || command.kind === "released") &&
      step.state.promises.size < before.promises.size;
    if (isFreed || step.state.specVersion !== before.specVersion) this.#scheduler.retryNow(step.now);
    if ("requestId" in command) {
      this.#scheduler.reconsider(step.now);
      this.#preparation.reconsider(step.now);
    }
    // Query the node, so that each of the node's replicas is adopted by this cohort or released.
    if (command.kind === "met") {
      this.#pendingCalls.inquire(command.node);
      this.#returns.met(command.node, step.fleet);
    }
    for (const node of nodesToReload(step.state, command)) this.#pendingCalls.inquire(node);
    // Query the node, because its reports were not logged while the promise was broken.
    if (command.kind === "gone-on") this.#pendingCalls.inquire(command.node);
    const isMoved = placeText(before.spec.place) !== placeText(step.state.spec.place);
    if ((command.kind === "voters-changed" || isMoved) && this.#isSettled) this.#inquireAll(step);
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
  advanceReports(step: StewardStep): void {
    const isPaused = this.#pausedUntil !== undefined && step.now < this.#pausedUntil;
    if (this.#isSettled && !isPaused) this.#reports.advance(step);
  }

  /** Runs one reconciliation pass. */
  advance(step: StewardStep, config: GroupConfig | undefined): void {
    this.#deadline = undefined;
    if (this.#pausedUntil !== undefined && step.now < this.#pausedUntil) {
      this.#deadline = this.#pausedUntil;
      return;
    }
    this.#pausedUntil = undefined;
    if (!this.isActive(step.state)) {
      if (!step.isInFlight("steward")) step.propose({ kind: "steward", node: this.self, term: this.term });
      return;
    }
    this.#leases.begin(step, this.term);
    // No node can hold a promise before the first leader's term.
    const isFirst = this.term === bootstrapTerm && step.state.relations === undefined;
    if (!this.#isSettled && !isFirst) {
      this.#inquireAll(step);
      this.#inquiriesEndAt = step.now + this.#options.briefingMs;
    }
    this.#isSettled = true;
    this.#unknown.check(step, this.self, config?.voters ?? []);
    this.#waitFor(this.#unknown);
    this.#reports.advance(step);
    const back = this.#reinstatement.candidates(step);
    for (const node of this.#reinstatement.unreported(back))
      if (!this.#pendingCalls.isInquiring(node)) this.#pendingCalls.inquire(node);
    this.#deadline = earlier(this.#deadline, this.#hold.advance(step, this.#dependencies.versions));
    this.#reconcile(step, back);
    this.#forgottenHomes.advance(step);
    this.load.advance(step);
    this.#waitFor(this.load);
    this.#expiry.advance(step);
    const locks = this.#locks.advance(step, step.isInFlight("locks"));
    if (locks !== undefined) step.propose(locks);
    this.#waitFor(this.#locks);
    const settling = this.#proposals.settling();
    this.#pendingCalls.advance(step, {
      isSettling: (promise) => settling.has(promise) || back.some(({ id }) => id === promise),
      makesRoom: (promise) => this.#scheduler.makesRoom(step.state, promise),
    });
    if (!this.#pendingCalls.hasOpenInquiries && this.#reports.isIdle) this.#inquiriesEndAt = undefined;
    this.#group.advance(step, config, this.#proposeChange);
    this.#publish(step);
    this.#waitFor(this.#pendingCalls, this.#group, this.#expiry, this.#forgottenHomes);
  }

  /**
   * Merges the components' deadlines into the leader's. Pass only components that advanced in this step. A
   * skipped component's deadline may already be in the past, and would fire repeatedly.
   */
  #waitFor(...parts: readonly { deadline(): Instant | undefined }[]): void {
    for (const part of parts) this.#deadline = earlier(this.#deadline, part.deadline());
  }

  /** Proposes the changes that move the deployment toward its desired state. */
  #reconcile(step: StewardStep, back: readonly PromiseRecord[]): void {
    if (isWaiting(step.state)) {
      this.#deadline = earlier(this.#deadline, this.#dependencies.advance(step));
      return;
    }
    if (step.state.job !== undefined) {
      this.jobs.advance(step, step.state.job, { scheduler: this.#scheduler, leases: this.#leases });
      return this.#waitFor(this.jobs);
    }
    const toGo = this.#evictions.check(step);
    this.#waitFor(this.#evictions);
    const slots = slotsEverywhere(step, toGo, back);
    if (slots !== undefined) {
      if (!step.isInFlight("fitted")) step.propose({ kind: "fitted", slots });
      return;
    }
    const kept = this.#reinstatement.advance(step, back);
    this.#observations = observationsOf(step.state, this.#observations, step.now);
    const trial = this.#trial.check(step.state, this.#observations, step.now);
    this.#deadline = earlier(this.#deadline, trial.dueAt);
    this.#deadline = earlier(this.#deadline, watchVersion(step, this.#observations));
    const { spec, rollout } = step.state;
    const about = { replicas: spec.replicas, keepsData: keepsData(spec.template) };
    const pace = {
      isTried: trial.isOver,
      parallel: trial.isProven ? parallelOf(spec.update ?? {}, about) : 1,
      isWatched: trial.isWatched,
      isLeased: step.isLeased,
    };
    const wanted = reconcile(step.state, step.isLost, pace);
    if (!step.isInFlight("break"))
      for (const [node, promises] of wanted.breaks)
        step.propose({ kind: "break", promises, ...lossOf(step.fleet, node) });
    const forgotten = this.#leases.advance(step);
    this.#waitFor(this.#leases);
    if (forgotten.length > 0 && !step.isInFlight("break"))
      step.propose({ kind: "break", promises: forgotten, reason: "its node no longer has it" });
    const isInVain = this.#scheduler.hasFailed;
    const move = this.balance.check(step);
    this.#waitFor(this.balance);
    if (move !== undefined && step.state.replacements.size === 0)
      this.#scheduler.expect(successorSlot(step.state), move.to);
    const leaving = move === undefined ? toGo : new Map([...toGo, [move.promise, move.reason] as const]);
    this.#succession.advance(step, pace, { isInVain, toGo: leaving });
    if (!step.isInFlight("release")) {
      for (const { promises, reason } of wanted.releases) step.propose({ kind: "release", promises, reason });
      this.#update(step, rollout?.isPaused === true ? undefined : wanted.outdated);
      this.#waitFor(this.#preparation);
    }
    const isDecided = trial.isProven || this.#scheduler.hasFailed;
    const empty = wanted.missing.filter((slot) => !kept.has(slot));
    const filling = nextFilling(step.state, empty, {
      isDecided,
      isEmptied: (slot) => this.#scheduler.isExpected(slot),
    });
    const { template, templateHash } = filling.version;
    const filled = { ...step, state: { ...step.state, templateHash, spec: { ...spec, template } } };
    this.#scheduler.advance(filled, filling.slots, this.#preparation.reasons(step));
    this.#waitFor(this.#scheduler);
  }

  /**
   * Advances a rolling update. A serving replica keeps running until a node is prepared for its replacement.
   */
  #update(step: StewardStep, outdated: PromiseRecord | undefined): void {
    if (outdated === undefined || step.isInFlight("replace")) return this.#preparation.cancel();
    // A replica that is still starting is also kept until the new image has been pulled.
    const isWorthKeeping = isAvailable(outdated) || !["backoff", "completed"].includes(outdated.phase);
    const node = isWorthKeeping ? this.#preparation.check(step, outdated) : outdated.node;
    if (node === undefined) return;
    this.#preparation.cancel();
    const reason = `replaced by version ${step.state.specVersion} of the spec`;
    const { update, place } = step.state.spec;
    const hasPlace =
      node !== outdated.node ||
      !isFull(step.state, node) ||
      (update?.order === "start-first" && !isEverywhere(place));
    if (isAvailable(outdated) && hasPlace && this.#succession.canBegin(step, outdated)) {
      this.#scheduler.expect(successorSlot(step.state), node);
      return step.propose({ kind: "replace", replicas: [outdated.replica], reason });
    }
    this.#scheduler.expect(outdated.replica, node);
    step.propose({ kind: "release", promises: [outdated.id], reason });
  }

  #proposeReleased(step: StewardStep, node: NodeId, ids: readonly PromiseId[]): void {
    const settling = this.#proposals.settling();
    const promises = ids.filter((id) => {
      const promise = step.state.promises.get(id);
      if (promise === undefined || (isOccupying(promise) && step.isLeased(id))) return false;
      return promise.node === node && !isServing(promise) && !settling.has(id);
    });
    if (promises.length > 0)
      step.propose({
        kind: "released",
        promises,
        reason: `${nodeName(step.fleet, node)} has nothing of it`,
      });
  }

  #inquireAll(step: StewardStep): void {
    const nodes = new Set<NodeId>();
    for (const promise of step.state.promises.values()) nodes.add(promise.node);
    for (const node of nodes) this.#pendingCalls.inquire(node);
  }

  #publish(step: StewardStep): void {
    const version = versionWithDeclaration(step.state);
    if (version === this.#publishedVersion) return;
    this.#publishedVersion = version;
    step.emit({ kind: "publish-charter", charter: charterWithDeclaration(step.state) });
  }
}
