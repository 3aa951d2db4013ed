/**
 * The state machine of one deployment on one Raft member of its cohort. Raft is a separate core: committed
 * entries arrive as inputs, and new entries leave as proposals. Every Raft member applies entries, but only
 * the leader (`CohortLeader`) acts on them. The invariants are in docs/internals/protocols/cohort.md.
 */
import { hasMovableWriters } from "../../model/storage/single-writer.ts";
import { noCalendar, type Calendar } from "../../model/jobs/job.ts";
import { helpsField } from "../../model/problems/advice.ts";
import { defined, unreachable } from "../../model/assert.ts";
import { byField } from "../../model/cohort/event.ts";
import type { ImageCopies } from "../../model/images/image-copies.ts";
import type { PromiseId, NodeId } from "../../model/ids.ts";
import { ok, refused } from "../../model/outcome.ts";
import type { ProblemCode } from "../../model/problems/problem.ts";
import { behindProblem, protocolOfChange, unconfirmedMachine } from "../../model/fleet/protocol.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { Instant, Machine } from "../machine.ts";
import { applyCommand } from "./log/apply.ts";
import { asLogged, conflictFlags, trialFlag } from "./log/entry-flags.ts";
import { changeProblem } from "./leader/change-checks.ts";
import { declaresHosts, specChangeKinds, withRestrictions } from "./leader/restriction-checks.ts";
import type { OwnChange } from "./log/commands.ts";
import { fleetOf, outdatedNodeNames, nodeName, type KnownFleet } from "./fleet.ts";
import type { CohortEffect, CohortInput, VoterChange } from "./messages.ts";
import type { CohortOptions } from "./options.ts";
import type { PlacementPolicy } from "./scheduling/placement-policy.ts";
import { groupsBefore } from "../../model/cohort/ancestry.ts";
import { exposureForNodes } from "../../model/network/exposure.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { Proposals } from "./leader/proposals.ts";
import { pauseNote } from "./versions/apply-rollout.ts";
import { outageWarning } from "./versions/outage.ts";
import type { CohortState, RequestOutcome } from "./state.ts";
import { outageMs } from "./log/number-gap.ts";
import { CohortLeader } from "./leader/cohort-leader.ts";
import { earlier, type GroupConfig, type LeaderStep } from "./leader/leader-step.ts";
import { AwaitedNodes } from "./leader/awaited-nodes.ts";
import type { RunWait } from "../../model/jobs/run-wait.ts";
import { RunTimers } from "./jobs/run-timers.ts";
import { toleranceNotes } from "./voters.ts";
import type { Traffic } from "../../model/ingress/traffic.ts";
import type { Sha256 } from "../../model/history/chain.ts";

export interface CohortSetup {
  readonly self: NodeId;
  readonly policy: PlacementPolicy;
  /** Without a calendar, no schedule is ever due. */
  readonly calendar?: Calendar;
  /** Without a hash function, the history gets no hash chain. */
  readonly sha256?: Sha256;
  /** Whether this node bootstrapped the cohort, and has sent the awards of the initial state. */
  readonly hasSentFirstAwards?: boolean;
  /** Adding this to an Instant gives the wall clock, in milliseconds since 1970. */
  readonly wallOffsetMs: number;
}

/** The parts of a deployment's status that only the leader's memory has. */
export interface LeaderFacts extends WatchedFacts {
  /** Mean CPU load over the last minute, for a deployment with `scale` that has samples. */
  readonly loadPercent?: number | undefined;
  readonly traffic?: Traffic | undefined;
  readonly imageCopies?: ImageCopies | undefined;
  readonly trialsLeftMs?: ReadonlyMap<PromiseId, number>;
}

/** The facts that change rarely enough for a watch. */
export interface WatchedFacts {
  readonly isOnFirstTrial?: boolean;
  readonly failingPercent?: number | undefined;
  readonly awaitsTraffic?: true | undefined;
  /** The reason why a job or a run-once replica waits. */
  readonly wait?: RunWait | undefined;
}

/** Maximum number of user requests that may wait for their entries to commit. */
export const waitingRequestsMax = 1_000;

const emptyFleet: KnownFleet = fleetOf({ alive: [], suspect: [], dead: [] });

export class CohortMachine implements Machine<CohortInput, CohortEffect> {
  readonly #self: NodeId;
  readonly #policy: PlacementPolicy;
  readonly #calendar: Calendar;
  readonly #sha256: Sha256 | undefined;
  readonly #options: CohortOptions;
  readonly #hasSentFirstAwards: boolean;
  readonly #proposals = new Proposals();
  readonly #runTimers = new RunTimers();
  readonly #awaitedNodes = new AwaitedNodes();
  readonly #waiting = new Set<string>();
  #state: CohortState | undefined;
  #wallOffsetMs: number;
  #fleet: KnownFleet | undefined;
  #config: GroupConfig | undefined;
  /** The last time at which this member is known to have had a leader. */
  #leaderLostAt: Instant = -Infinity;
  #leader: CohortLeader | undefined;
  #leaderId: NodeId | undefined;
  /**
   * Voters that lost part of their log. Raft reports each such voter only once, possibly before this node may
   * act as leader, so the IDs are buffered here.
   */
  readonly #votersWithLostLog = new Set<NodeId>();
  #retireAt: Instant | undefined;
  #isRetired = false;
  #effects: CohortEffect[] = [];

  /**
   * `state` comes from `initialCohortState` or a decoded snapshot. A new Raft member has no state until it
   * receives a snapshot.
   */
  constructor(setup: CohortSetup, options: CohortOptions, state: CohortState | undefined) {
    this.#self = setup.self;
    this.#state = state;
    this.#sha256 = setup.sha256;
    this.#hasSentFirstAwards = setup.hasSentFirstAwards === true;
    this.#policy = setup.policy;
    this.#calendar = setup.calendar ?? noCalendar;
    this.#wallOffsetMs = setup.wallOffsetMs;
    this.#options = options;
  }

  /** The state is immutable, so callers may keep, encode and display it at any time. */
  get state(): CohortState | undefined {
    return this.#state;
  }

  /** Whether this node is the leader and has applied all earlier entries. */
  get isActiveLeader(): boolean {
    return this.#state !== undefined && (this.#leader?.isActive(this.#state) ?? false);
  }

  isAwaitingInquiries(now: Instant): boolean {
    return this.#leader?.isAwaitingInquiries(now) ?? false;
  }

  /**
   * Whether this node is the leader and needs updates on other nodes' free capacity: a replica is
   * unscheduled, or a rebalancing move or leadership transfer is pending.
   */
  get isSearching(): boolean {
    return this.#leader?.isSearching ?? false;
  }

  get watchedFacts(): WatchedFacts {
    if (this.#leader === undefined || this.#state === undefined) return {};
    const { trials, traffic, jobs } = this.#leader;
    return {
      isOnFirstTrial: trials.isOnFirstTrial(this.#state),
      failingPercent: traffic.failingPercent,
      awaitsTraffic: trials.traffic.verdict.pendingUntil === undefined ? undefined : true,
      wait: jobs.wait ?? this.#awaitedNodes.wait,
    };
  }

  leaderFacts(now: Instant): LeaderFacts {
    const leader = this.#leader;
    if (leader === undefined) return {};
    const step = this.#stepOf(now, leader);
    return {
      ...this.watchedFacts,
      loadPercent: leader.load.loadPercent,
      traffic: leader.traffic.summary(now),
      imageCopies: leader.standby.status(step),
      trialsLeftMs: leader.trials.remainingMs(step.state, now),
    };
  }

  deadline(): Instant | undefined {
    const actsWithTime = this.#fleet !== undefined;
    return earlier(
      actsWithTime ? this.#leader?.deadline() : undefined,
      this.#isRetired ? undefined : this.#retireAt,
    );
  }

  step(input: CohortInput, now: Instant): readonly CohortEffect[] {
    this.#effects = [];
    this.#take(input, now);
    this.#runTimers.observe(this.#state?.job, now, this.#wallMs(now));
    if (this.#leader !== undefined && this.#fleet !== undefined) {
      const step = this.#stepOf(now, this.#leader);
      if (input.kind === "report" && input.inquiry === undefined) this.#leader.advanceReports(step);
      else if (input.kind !== "traffic" || this.#leader.trials.traffic.needsAdvance)
        this.#leader.advance(step);
    }
    this.#retire(now);
    return this.#effects;
  }

  #take(input: CohortInput, now: Instant): void {
    switch (input.kind) {
      case "role":
        return this.#takeRole(input, now);
      case "committed":
        return this.#takeCommitted(input, now);
      case "restored":
        return this.#takeRestored(input.state);
      case "config":
        this.#config = input;
        return this.#leader?.configChanged(input);
      case "request":
        return this.#takeRequest(input, now);
      case "members":
        return this.#takeMembers(fleetOf(input), now);
      case "searched":
        return this.#leader?.searched(this.#stepOf(now, this.#leader), input.coverage);
      case "load-answer":
        return this.#leader?.load.recordResponse(input.node, input.containers);
      case "traffic":
        if (this.#leader === undefined || this.#state === undefined || this.#fleet === undefined) return;
        this.#leader.trials.traffic.record({ state: this.#state, fleet: this.#fleet, now }, input.report);
        return this.#leader.traffic.record(input.report, now);
      case "standby-answer":
        return this.#leader?.standby.handleResponse(input, now);
      case "standby-changed":
        return this.#leader?.standby.askAgain(input.node, now);
      case "peer-progress":
        return this.#leader?.progress(input.node, input.caughtUp);
      case "other":
        return this.#leader?.dependencyChanged(input, now);
      case "volumes":
        return this.#leader?.volumesChanged(input, now);
      case "clock-answer":
        return this.#leader?.jobs.clock.record(input.request, input.node, input.wallMs, now);
      case "rival-answer":
        return this.#leader?.jobs.guard.record(input.request, input.node, input.hasRival);
      case "peer-forgot":
        if (this.#leader === undefined) this.#votersWithLostLog.add(input.node);
        return this.#leader?.forgot(input.node);
      case "dropped":
        return this.#takeDropped(input.proposal, now);
      case "lock-claimed":
      case "lock-left":
        return this.isActiveLeader
          ? this.#leader?.handleLockRequest(this.#stepOf(now, this.#leader), input)
          : undefined;
      case "run-ages":
        return this.#runTimers.addAges(input.ages, now);
      case "wall-clock":
        this.#wallOffsetMs = input.offsetMs;
        return;
      case "timeout":
        return;
      case "call-answer":
      case "prepare-answer":
      case "award-answer":
      case "report":
      case "release-answer":
      case "lease-asked":
        return this.#takeFromNode(input, now);
      default:
        return unreachable(input);
    }
  }

  #takeRole(input: Extract<CohortInput, { kind: "role" }>, now: Instant): void {
    const votersWithLostLog = [...this.#votersWithLostLog];
    this.#votersWithLostLog.clear();
    const isAfterOutage = this.#leaderId === undefined && now - this.#leaderLostAt >= outageMs;
    if (this.#leaderId !== undefined) this.#leaderLostAt = now;
    this.#leaderId = input.role === "leader" ? this.#self : input.leader;
    const isSame = input.role === "leader" ? this.#leader?.term === input.term : this.#leader === undefined;
    if (isSame) return;
    this.#proposals.clear();
    for (const requestId of this.#waiting) this.#refuseNoLeader(requestId);
    this.#waiting.clear();
    this.#leader = undefined;
    if (input.role === "follower") return;
    this.#leader = new CohortLeader(
      { self: this.#self, term: input.term, hasSentFirstAwards: this.#hasSentFirstAwards, isAfterOutage },
      {
        policy: this.#policy,
        calendar: this.#calendar,
        runTimers: this.#runTimers,
        awaitedNodes: this.#awaitedNodes,
        proposals: this.#proposals,
        canHash: this.#sha256 !== undefined,
        proposeChange: (change) => this.#proposeChange(change),
      },
      this.#options,
    );
    for (const node of votersWithLostLog) this.#leader.forgot(node);
  }

  #takeCommitted({ index, term, command }: Extract<CohortInput, { kind: "committed" }>, now: Instant): void {
    const before = defined(this.#state, "a state to apply the entry to");
    const { state, history } = applyCommand(before, command, index, this.#sha256);
    if (state === before) return;
    this.#state = state;
    for (const event of history) this.#effects.push({ kind: "event", event });
    const isOwn = this.#leader?.term === term && this.#proposals.take(command.proposal) !== undefined;
    if ("requestId" in command) this.#replyFromState(command.requestId);
    if (this.#leader !== undefined)
      this.#leader.applied(this.#stepOf(now, this.#leader), command, {
        isOwn,
        before,
      });
  }

  #takeRestored(state: CohortState): void {
    if (this.#state !== undefined && state.index <= this.#state.index) return;
    this.#state = state;
    for (const requestId of this.#waiting) this.#replyFromState(requestId);
  }

  #takeMembers(fleet: KnownFleet, now: Instant): void {
    const before = this.#fleet;
    this.#fleet = fleet;
    this.#awaitedNodes.observe(this.#state, fleet, now);
    if (this.#leader !== undefined) this.#leader.fleetChanged(before, this.#stepOf(now, this.#leader));
  }

  #takeRequest({ requestId, change, by }: Extract<CohortInput, { kind: "request" }>, now: Instant): void {
    if (this.#leader === undefined) return this.#refuseNoLeader(requestId);
    if (this.#state?.requests.has(requestId)) {
      this.#waiting.add(requestId);
      return this.#replyFromState(requestId);
    }
    if (this.#waiting.has(requestId)) return;
    // The sender retries. The check of hosts needs the state to which the entry will apply.
    const isUnsettled = !this.isActiveLeader || specChangeKinds.some((kind) => this.#proposals.has(kind));
    if (isUnsettled && declaresHosts(change)) return this.#refuseNoLeader(requestId);
    // The receiving node has checked a declaration against its own census. It adds `exposure` even without one.
    const behind = outdatedNodeNames(this.#fleet ?? emptyFleet, protocolOfChange(change)).filter(
      (name) => change.kind !== "declare" || name !== unconfirmedMachine,
    );
    if (behind.length > 0) return this.#reply(requestId, refused(behindProblem(behind)));
    const problem = this.#state && changeProblem(this.#state, change, this.#fleet ?? emptyFleet);
    if (problem !== undefined) return this.#reply(requestId, refused(problem));
    if (this.#waiting.size >= waitingRequestsMax)
      return this.#refuse(requestId, "too-many-requests", {
        message: `the deployment already has ${waitingRequestsMax} pending requests, which is the limit`,
        next: "try again in a moment",
      });
    const requested = {
      ...asLogged(change, this.#state, this.#fleet ?? emptyFleet),
      ...conflictFlags(change, this.#state, { fleet: this.#fleet ?? emptyFleet, by }),
      ...trialFlag(change, this.#leader.trials.isUntried(this.#state), this.#fleet ?? emptyFleet),
      requestId,
      ...byField(by),
      keepsAdvice: true,
      atMs: this.#wallMs(now),
      actor:
        change.kind === "met" || change.kind === "storage"
          ? change.node
          : change.kind === "hold"
            ? this.#self
            : "user",
      proposal: this.#proposals.number(),
    } as const;
    const state = defined(this.#state, "the leader's state");
    const checked = withRestrictions(state, requested, this.#fleet ?? emptyFleet, this.#sha256);
    if (!checked.ok) return this.#reply(requestId, checked);
    const command = checked.value;
    this.#waiting.add(requestId);
    this.#proposals.add(command);
    this.#effects.push({ kind: "propose", proposal: command.proposal, command });
  }

  #takeDropped(proposal: number, now: Instant): void {
    const command = this.#proposals.take(proposal);
    if (command !== undefined && "requestId" in command) {
      this.#waiting.delete(command.requestId);
      this.#refuseNoLeader(command.requestId);
      return;
    }
    this.#leader?.dropped(proposal, command, now);
  }

  #takeFromNode(
    input: Extract<
      CohortInput,
      {
        kind: "call-answer" | "prepare-answer" | "award-answer" | "report" | "release-answer" | "lease-asked";
      }
    >,
    now: Instant,
  ): void {
    const leader = this.#leader;
    // Only a leader with the complete state may handle this message. Dropping it is safe, because nodes
    // resend unacknowledged messages.
    if (leader === undefined || !this.isActiveLeader) return;
    const step = this.#stepOf(now, leader);
    switch (input.kind) {
      case "call-answer":
        return leader.handleOfferResponse(input, now);
      case "prepare-answer":
        return leader.handlePrepareResponse(input);
      case "award-answer":
        return leader.handleAwardResponse(step, input);
      case "report":
        return leader.report(step, input);
      case "release-answer":
        return leader.handleReleaseResponse(step, input);
      case "lease-asked":
        return leader.handleLeaseRequest(step, input);
      default:
        return unreachable(input);
    }
  }

  #stepOf(now: Instant, leader: CohortLeader): LeaderStep {
    const fleet = this.#fleet ?? emptyFleet;
    const state = defined(this.#state, "the leader's state");
    const { group, deployment, epoch, founder } = state;
    const first = state.relations?.first;
    const { place, sleep } = state.spec;
    const before = groupsBefore(state.relations);
    const voters = this.#config === undefined || this.#config.joint ? state.voters : this.#config.voters;
    return {
      now,
      wallMs: this.#wallMs(now),
      state,
      fleet,
      cohort: {
        group,
        deployment,
        epoch,
        founder,
        ...omitUndefined({ first }),
        term: leader.term,
        voters,
        asOf: state.index,
        ...omitUndefined({
          place,
          sleep,
          private: state.spec.private,
          exposure: exposureForNodes(state.spec),
        }),
        ...(state.spec.disruption && { hasBudget: true }),
        ...(hasMovableWriters(state) && { isSingleWriter: true }),
        ...(before.length === 0 ? {} : { groupsBefore: before }),
      },
      config: this.#config,
      options: this.#options,
      volumes: leader.volumes,
      search: leader.search,
      isLost: (node) => leader.isLost(fleet, node, now),
      isLeased: (promise) => leader.isLeased(state, promise, now),
      emit: (effect) => {
        this.#effects.push(effect);
      },
      propose: (change) => this.#propose(change, now),
      isInFlight: (kind) => this.#proposals.has(kind),
    };
  }

  /** Returns the wall clock, rounded because API clients read it as an integer. */
  #wallMs(now: Instant): number {
    return Math.round(now + this.#wallOffsetMs);
  }

  #propose(change: OwnChange, now: Instant): void {
    const command = {
      ...change,
      atMs: this.#wallMs(now),
      actor: this.#self,
      proposal: this.#proposals.number(),
    };
    this.#proposals.add(command);
    this.#effects.push({ kind: "propose", proposal: command.proposal, command });
  }

  #proposeChange(change: VoterChange): number {
    const proposal = this.#proposals.number();
    this.#effects.push({ kind: "propose-conf-change", proposal, change });
    return proposal;
  }

  /**
   * Replies to a pending request with the stored response, plus notes that depend on this node's view of the
   * fleet.
   */
  #replyFromState(requestId: string): void {
    const earlierOutcome = this.#state?.requests.get(requestId);
    if (earlierOutcome === undefined || !this.#waiting.delete(requestId)) return;
    this.#reply(requestId, earlierOutcome.ok ? this.#withNotes(earlierOutcome) : earlierOutcome);
  }

  #withNotes(accepted: Extract<RequestOutcome, { ok: true }>): RequestOutcome {
    if (this.#fleet === undefined) return accepted;
    const voters = this.#config?.voters ?? this.#state?.voters ?? [];
    const paused = pauseNote(this.#state);
    const outage =
      accepted.value.changed && this.#state !== undefined ? outageWarning(this.#state) : undefined;
    const notes = [
      ...toleranceNotes(voters, this.#fleet, this.#state?.spec ?? {}),
      ...(paused === undefined ? [] : [paused.next]),
      ...(outage === undefined ? [] : [outage]),
    ];
    return ok({ ...accepted.value, notes, ...helpsField(paused?.helps) });
  }

  #refuseNoLeader(requestId: string): void {
    const name = this.#state === undefined ? "the deployment" : deploymentName(this.#state.spec);
    this.#refuse(requestId, "no-steward", {
      message:
        this.#leaderId === undefined || this.#leaderId === this.#self
          ? `${name} has no leader at the moment`
          : `the leader of ${name} is ${nodeName(this.#fleet ?? emptyFleet, this.#leaderId)}`,
      next: "retry with the same request id",
    });
  }

  #refuse(
    requestId: string,
    code: ProblemCode,
    messageFields: { readonly message: string; readonly next: string },
  ): void {
    this.#reply(requestId, refused({ code, ...messageFields }));
  }

  #reply(requestId: string, outcome: RequestOutcome): void {
    this.#effects.push({ kind: "reply", requestId, outcome });
  }

  #retire(now: Instant): void {
    if (this.#state?.status !== "deleted" || this.#isRetired) return;
    this.#retireAt ??= now + this.#options.lingerMs;
    if (now < this.#retireAt) return;
    this.#isRetired = true;
    this.#effects.push({ kind: "retire" });
  }
}
