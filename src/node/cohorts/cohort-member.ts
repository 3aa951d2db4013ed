/**
 * The local member of one deployment's cohort. `CohortMember` connects the Raft state machine to the cohort state
 * machine: committed entries go to the cohort, proposals go to Raft, and the leader's effects become RPCs to
 * other nodes.
 *
 * An exception quarantines only this member and is logged as an error, while the node keeps running.
 * Unreadable data also quarantines the member. A newer release may have written that data, so the member
 * resumes when the node runs such a release.
 */
import { errorMessage } from "../../model/error-message.ts";
import { LockClaims } from "./leader/lock-claims.ts";
import { CohortMachine, type LeaderFacts, type WatchedFacts } from "../../core/cohort/machine.ts";
import { changesIn, lacksAny } from "../../core/cohort/lineages/discarded-changes.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import type { CohortEffect, CohortInput, Members } from "../../core/cohort/messages.ts";
import { defaultCohortOptions } from "../../core/cohort/options.ts";
import type { PlacementPolicy } from "../../core/cohort/scheduling/placement-policy.ts";
import type { CohortState, WriteReceipt } from "../../core/cohort/state.ts";
import { ConsensusMachine, defaultConsensusOptions } from "../../core/consensus/consensus-machine.ts";
import type { ConsensusEffect, ConsensusInput } from "../../core/consensus/effect.ts";
import type { ConsensusEvent } from "../../core/consensus/event.ts";
import type { StoredState } from "../../core/consensus/entry-log.ts";
import type { ConfState, Entry, Snapshot } from "../../core/consensus/entry.ts";
import { isFromLeader, type Message } from "../../core/consensus/message.ts";
import { firstStanding, isUntouched, standingAfter } from "../../core/bootstrap/standing.ts";
import type { Standing, StandingEvent } from "../../core/bootstrap/standing.ts";
import { createRng } from "../../core/rng.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { byField } from "../../model/cohort/event.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import { refused, type Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import type { InstanceReport } from "../../model/cohort/promise.ts";
import { calendar } from "../../model/jobs/calendar.ts";
import { logConflict, type ConflictLogPorts } from "./history/conflict-log.ts";
import { logConsensus } from "./raft/event-logging.ts";
import { EventHub } from "./history/event-hub.ts";
import {
  commandOf,
  confChangeOf,
  persistWrites,
  proposalOf,
  stateOf,
  proposeInput,
} from "./raft/log-encoding.ts";
import { MemberRole } from "./raft/member-role.ts";
import { isPastBootstrap, survivingStateOf, type SurvivingState } from "./raft/surviving-state.ts";
import { GroupPeers } from "./liveness/group-peers.ts";
import { MachineLane } from "../turn/machine-lane.ts";
import type { Turn, Work } from "../turn/turn.ts";
import { groupStatusOf, type GroupStatus } from "./raft/group-status.ts";
import { LeaseRequests } from "./leader/lease-requests.ts";
import { SoleVoterCheck, type SoleVoterCheckPorts } from "./raft/sole-voter-check.ts";
import { Snapshots } from "./raft/snapshots.ts";
import { WaitingRequests } from "./leader/waiting-requests.ts";
import { Confirmations } from "./leader/confirmations.ts";
import type { CohortMemberOptions } from "./cohort-member-options.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { DeadlinePassed, type Deadline } from "../peers/deadlines.ts";
import { bootstrapTerm } from "../../core/cohort/bootstrap.ts";

/** An RPC that the leader sends to another node. The response is fed back through the member's methods. */
export type PendingCall = Extract<CohortEffect, { readonly to: NodeId }>;

export type SearchEffect = Extract<CohortEffect, { readonly kind: "search" | "end-search" }>;

/**
 * - `forgot`: the member has lost entries that its leader has.
 * - `sole-voter`: the member was the only voter, and has lost entries that another member has.
 * - `overruled`: most other voters have lost entries that the member has.
 */
export type ResetReason = "forgot" | "sole-voter" | "overruled";

export interface CohortMemberPorts extends ConflictLogPorts {
  readonly search?: (member: CohortMember, effect: SearchEffect) => void;
  readonly reserveStop?: (record: CohortRecord, promise: string) => void;
  readonly turn: Turn;
  readonly peers: SoleVoterCheckPorts["peers"];
  /** With `isUrgent`, heartbeats do not wait for the next batch. */
  readonly send: (group: GroupId, messages: readonly Message[], isUrgent: boolean) => void;
  readonly sendWake: (group: GroupId, node: NodeId) => void;
  readonly pendingCall: (member: CohortMember, pendingCall: PendingCall) => void;
  readonly publishRecord: (record: CohortRecord) => void;
  readonly retire: (member: CohortMember) => void;
  /** Called when the member's state or role may have changed. */
  readonly stepped: (member: CohortMember) => void;
  /**
   * Called when the local member has lost log entries that it had acknowledged, and must rejoin as a learner.
   */
  readonly resetMember: (member: CohortMember, reason: ResetReason) => void;
  /** Called with a state of this member that is replaced, and may have changes that the cohort has lost. */
  readonly discarded: (state: CohortState) => void;
  readonly fleet: () => Members;
  /**
   * Asks the directory nodes whether a member that was elected before the bootstrap was confirmed may lead.
   * Never rejects.
   */
  readonly confirm: (member: CohortMember) => Promise<boolean>;
  readonly policy: PlacementPolicy;
  readonly testTrialMs?: number | undefined;
}

export class CohortMember {
  readonly #ports: CohortMemberPorts;
  readonly #options: CohortMemberOptions;
  readonly #consensus: ConsensusMachine;
  readonly #consensusLane: MachineLane<ConsensusInput, ConsensusEffect>;
  readonly #cohort: CohortMachine;
  readonly #cohortLane: MachineLane<CohortInput, CohortEffect>;
  readonly #requests = new WaitingRequests();
  readonly leases: LeaseRequests;
  readonly confirmations: Confirmations;
  readonly locks: LockClaims;
  readonly events = new EventHub();
  isClosed = false;
  /** Set if this member's last attempt to finish the bootstrap lacked a quorum of witnesses (F6). */
  witnessProblem: Problem | undefined;
  #standing: Standing;
  #cohortRecord: CohortRecord;
  readonly #isResumed: boolean;
  readonly #role: MemberRole;
  readonly #snapshots: Snapshots;
  readonly peers: GroupPeers;
  /** The voter, if the applied Raft configuration has only one. */
  soleVoter: NodeId | undefined;
  /** Set from a restart until the member receives a message while the group has other voters. */
  #soleVoterCheck: SoleVoterCheck | undefined;
  /** The newest fleet state, if the cohort has not received it yet. */
  #deferredFleet: Members | undefined;

  constructor(ports: CohortMemberPorts, options: CohortMemberOptions, stored: StoredState) {
    this.#ports = ports;
    this.#options = options;
    this.#cohortRecord = options.record;
    this.#standing = firstStanding({
      isBootstrapping: options.isBootstrapping,
      isWritten: isPastBootstrap(stored),
    });
    this.#isResumed = !options.isBootstrapping && stored.snapshot !== undefined;
    this.#consensus = new ConsensusMachine(
      {
        ...defaultConsensusOptions,
        id: options.self,
        tailEntries: options.log.tailEntries,
        votersLearnFirst: true,
        isResumed: this.#isResumed,
        termRng: createRng(~options.seed),
        lateVoteTicks: 3,
      },
      stored,
      createRng(options.seed),
      ports.clock.now(),
    );
    this.#role = new MemberRole({
      consensus: this.#consensus,
      member: this,
      confirm: () => this.#confirm(),
    });
    this.peers = new GroupPeers({
      ...ports,
      consensus: this.#consensus,
      lane: () => this.#consensusLane,
      sendWake: (node) => ports.sendWake(this.id, node),
    });
    this.#consensusLane = new MachineLane(ports, {
      machine: this.#consensus,
      timeout: { kind: "timeout" },
      work: (effect) => this.#consensusWork(effect),
      stepped: () => this.peers.stepped(),
      onFailure: (error) => this.setAside(error),
    });
    const { snapshot } = stored;
    this.#cohort = new CohortMachine(
      {
        self: options.self,
        policy: ports.policy,
        calendar,
        sha256: sha256Hex,
        hasSentFirstAwards: options.isBootstrapping && options.record.founder === options.self,
        wallOffsetMs: ports.clock.wallMs() - ports.clock.now(),
      },
      { ...defaultCohortOptions, testTrialMs: ports.testTrialMs },
      snapshot === undefined ? undefined : stateOf(snapshot),
    );
    this.#cohortLane = new MachineLane<CohortInput, CohortEffect>(ports, {
      machine: this.#cohort,
      timeout: { kind: "timeout" },
      wallClockSet: (offsetMs) => ({ kind: "wall-clock", offsetMs }),
      work: (effect) => this.#cohortWork(effect),
      stepped: () => {
        this.locks.stepped(this.state?.locks);
        ports.stepped(this);
      },
      onFailure: (error) => this.setAside(error),
    });
    this.#snapshots = new Snapshots(
      { consensusLane: this.#consensusLane, cohortLane: this.#cohortLane, cohort: this.#cohort },
      { ...options.log, appliedIndex: stored.applied },
    );
    const confirm = (context: string): void => this.#consensusLane.feed({ kind: "read-index", context });
    this.leases = new LeaseRequests(ports, { confirm, decide: (input) => this.feed(input) });
    this.confirmations = new Confirmations(ports.clock, confirm);
    this.locks = new LockClaims(ports, { confirm, decide: (input) => this.feed(input) });
  }

  get id(): GroupId {
    return this.#cohortRecord.group;
  }

  get serial(): number {
    return this.#options.serial;
  }

  get record(): CohortRecord {
    return this.#cohortRecord;
  }

  /** The leader according to this member. */
  get leader(): NodeId | undefined {
    return this.#role.leader;
  }

  get #isSoleVoter(): boolean {
    return this.soleVoter === this.#options.self;
  }

  get standing(): Standing {
    return this.#standing;
  }

  learn(news: StandingEvent): void {
    this.#standing = standingAfter(this.#standing, news);
  }

  /** True if this member knows no leader, or the leader has been unresponsive for a long time. */
  get isLeaderless(): boolean {
    return this.#role.leader === undefined || (!this.#role.isLeading && this.peers.isLeaderUnresponsive);
  }

  get isLeader(): boolean {
    return this.#role.isLeading;
  }

  /**
   * True if this member leads and its state includes every acknowledged change. A newly elected leader may
   * have applied only part of its log, so its state can lack changes that users have already seen.
   */
  get isCurrentLeader(): boolean {
    return this.#role.isLeading && this.#standing.kind !== "yielding" && this.#cohort.isActiveLeader;
  }

  /** The response to users' writes while this member is elected, but waits for witnesses. */
  get bootstrapRefusal(): Problem | undefined {
    return this.isLeader && isUntouched(this.#standing) ? this.witnessProblem : undefined;
  }

  /**
   * True if this member led when the local database stalled. The other voters then elect a new leader, and this
   * member processes no message that would tell it so.
   */
  get isStalledLeader(): boolean {
    return this.isLeader && this.#ports.turn.failure !== undefined && !this.#isSoleVoter;
  }

  /** True if this member leads as far as it knows. Only `confirmRead` proves that it still does. */
  get servesReads(): boolean {
    // Raft steps down one disk write earlier than `MemberRole` does.
    return this.isCurrentLeader && !this.isStalledLeader && this.status().leader === this.#options.self;
  }

  /** Resolves to true if `state` includes every write that was acknowledged before the call. */
  async confirmRead(timeoutMs?: number): Promise<boolean> {
    // A sole voter cannot be replaced, so its reads need not wait for its disk.
    if (this.#isSoleVoter) return this.servesReads;
    return this.servesReads && (await this.confirmations.confirmLeadership(timeoutMs)) && this.servesReads;
  }

  /** True while a newly elected leader briefly waits for status reports from the replicas' nodes. */
  get isAwaitingReports(): boolean {
    return this.#cohort.isAwaitingInquiries(this.#ports.clock.now());
  }

  /** Undefined on a member that has yet to receive its first snapshot. */
  get state(): CohortState | undefined {
    return this.#cohort.state;
  }

  get watchedFacts(): WatchedFacts {
    return this.#cohort.watchedFacts;
  }

  get leaderFacts(): LeaderFacts {
    return this.#cohort.leaderFacts(this.#ports.clock.now());
  }

  status(): GroupStatus {
    return groupStatusOf(this.#consensus.status(), this.#role.isLeading);
  }

  /**
   * Returns the cohort data on this node, for recovery. Returns undefined if there is none or the member is
   * quarantined.
   */
  remains(): SurvivingState | undefined {
    const isComplete = this.state !== undefined && this.#standing.kind !== "set-aside";
    return isComplete ? survivingStateOf(this.state, this.#consensus.dumpLog()) : undefined;
  }

  start(): void {
    this.feed({ kind: "members", ...this.#options.fleet });
    this.#configChanged(this.#consensus.status().conf);
    this.#consensusLane.feed({ kind: "timeout" });
    if (this.#isResumed) this.#soleVoterCheck = this.#createSoleVoterCheck();
    // A sole voter campaigns immediately, except during bootstrap, when it waits for the bootstrap node.
    if (this.#isSoleVoter && !this.#options.isBootstrapping) this.#consensusLane.feed({ kind: "campaign" });
  }

  #createSoleVoterCheck(): SoleVoterCheck {
    const lastIndex = this.#consensus.dumpLog().index;
    const outdated = (acknowledged: number): void => {
      // The group may have gained voters since the check began.
      if (this.#isSoleVoter && this.#soleVoterCheck !== undefined && !this.isClosed)
        this.resetAsSoleVoter(acknowledged, lastIndex);
    };
    return new SoleVoterCheck(
      {
        ...this.#ports,
        outdated,
        newestState: () => this.remains()?.state,
        isElected: () => this.status().leader === this.#options.self && !this.isClosed,
      },
      { self: this.#options.self, group: this.id, lastIndex },
    );
  }

  /** Discards a rolled-back log that ends at `lastIndex`, in favor of another member's. */
  resetAsSoleVoter(acknowledged: number, lastIndex: number): void {
    const event = { kind: "self-forgot", acknowledged, lastIndex } as const;
    logConsensus(this.#ports.logger, this.#cohortRecord, event, true);
    this.#ports.resetMember(this, "sole-voter");
  }

  async #confirm(): Promise<boolean> {
    const mayLead = await this.#ports.confirm(this);
    if (mayLead && this.#isSoleVoter)
      await this.#soleVoterCheck?.compareWith(this.#ports.fleet().alive.map(({ id }) => id));
    return mayLead;
  }

  #mayExchangeWith(node: NodeId): boolean {
    return !this.#isSoleVoter || (this.#soleVoterCheck?.allows(node) ?? true);
  }

  close(): void {
    this.isClosed = true;
    this.#stop();
    this.events.end();
    this.#requests.fail("the cohort's member on this node has stopped");
    this.#ports.stepped(this);
  }

  /** Stops the member and notifies its peers, which may be quiescent and would not notice otherwise. */
  #stop(): void {
    this.#send(this.#consensus.shutdownMessages());
    this.peers.stopped();
    this.#role.end();
    this.#consensusLane.close();
    this.#cohortLane.close();
  }

  #send(messages: readonly Message[]): void {
    this.#ports.send(
      this.id,
      messages.filter(({ to }) => this.#mayExchangeWith(to)),
      this.confirmations.isWaiting,
    );
  }

  /**
   * Feeds Raft messages to this member. A member without state ignores all but the leader's messages, and so
   * grants no votes. Such a member may be a former voter that lost its data, whose vote could give a
   * long-absent node a majority in an outdated configuration.
   */
  receive(from: NodeId, messages: readonly Message[]): void {
    if (!this.#mayExchangeWith(from)) return;
    if (!this.#isSoleVoter) this.#soleVoterCheck = undefined;
    if (this.isLeader) this.peers.recordFollowerContact();
    for (const message of messages) {
      if (isFromLeader(message)) {
        this.peers.recordLeaderContact();
        // The first term has a leader only after the bootstrap has succeeded (F6).
        const isBootstrapped = message.term === bootstrapTerm && this.state?.spec.guarantee === "exclusive";
        if (isBootstrapped) this.learn("written");
        this.learn("vouched-for");
      }
      this.#consensusLane.feedWith(() =>
        this.state === undefined && !isFromLeader(message) ? undefined : { kind: "message", from, message },
      );
    }
    if (!this.#role.awaitsProgress) return;
    this.#consensusLane.feedWith(() => void this.#role.trackProgress());
  }

  /**
   * Proposes a change. Refuses with `no-steward` if this member does not lead, or stops leading before the
   * commit. Rejects with DeadlinePassed if the change expires while it waits for an earlier disk write.
   */
  async change(
    requestId: string,
    change: UserChange,
    by?: string,
    deadline?: Deadline,
  ): Promise<Outcome<WriteReceipt, Problem>> {
    // A node takes a refused handover as final, but retries after `no-steward`.
    if (this.bootstrapRefusal !== undefined && change.kind !== "met") return refused(this.bootstrapRefusal);
    const { promise, resolve, reject } = Promise.withResolvers<Outcome<WriteReceipt, Problem>>();
    this.#requests.add(requestId, resolve);
    if (this.#standing.kind === "set-aside") this.#requests.fail(this.#standing.reason);
    this.flushFleetUpdate();
    this.#cohortLane.feedWith(() => {
      if ((deadline?.leftMs ?? Infinity) > 0) return { kind: "request", requestId, change, ...byField(by) };
      this.#requests.remove(requestId, resolve);
      return void reject(new DeadlinePassed());
    });
    return promise;
  }

  /** Returns true if the request is being replicated, or its result is already in the state. */
  hasRequest(requestId: string): boolean {
    return this.#requests.has(requestId) || this.state?.requests.has(requestId) === true;
  }

  feed(input: CohortInput): void {
    this.flushFleetUpdate();
    this.#cohortLane.feed(input);
  }

  reported(node: NodeId, reports: readonly InstanceReport[]): void {
    this.feed({ kind: "report", node, reports });
  }

  /**
   * Handles a fleet change that affects only free capacity. Unless the cohort is scheduling, delivery is
   * deferred until the cohort's next input.
   */
  capacityChanged(fleet: Members): void {
    if (this.#cohort.isSearching) this.fleetChanged(fleet);
    else this.#deferredFleet = fleet;
  }

  /** Delivers the deferred fleet state, if any. */
  flushFleetUpdate(): void {
    if (this.#deferredFleet !== undefined) this.fleetChanged(this.#deferredFleet);
  }

  fleetChanged(fleet: Members): void {
    this.#deferredFleet = undefined;
    this.#cohortLane.feed({ kind: "members", ...fleet });
    // Start an election immediately if the leader is dead or its disk is stalled. Neither is a mere
    // suspicion: a node is declared dead only after it had time to refute, and a stalled node reports the
    // stall itself.
    const cannotLead = [...fleet.dead, ...fleet.suspect.filter(({ isStalled }) => isStalled === true)];
    if (this.#role.leader !== undefined && cannotLead.some(({ id }) => id === this.#role.leader))
      this.leaderDied();
  }

  /**
   * Starts an election without waiting for the election timeout. Called when the leader's node is dead or its
   * disk is stalled.
   */
  leaderDied(): void {
    if (this.#role.isLeading) return;
    this.#consensusLane.feed({ kind: "leader-suspected" });
    this.#consensusLane.feed({ kind: "campaign", leaderDead: true });
  }

  /**
   * Takes leadership once the bootstrap node confirms that a majority of voters have persisted the initial
   * state with a vote for this member. Resolves when Raft has processed the input.
   */
  async lead(): Promise<void> {
    this.#consensusLane.feed({ kind: this.#standing.kind === "founded-here" ? "founded" : "campaign" });
    await this.#consensusLane.processed();
  }

  #consensusWork(effect: ConsensusEffect): Work {
    if (effect.kind === "persist") {
      if (isPastBootstrap(effect)) this.learn("written");
      return {
        kind: "write",
        writes: persistWrites(this.#cohortRecord, effect),
        done: () => this.#consensusLane.feed({ kind: "persisted", upTo: effect.sequence }),
      };
    }
    return this.#guarded(() => this.#runConsensusEffect(effect));
  }

  #runConsensusEffect(effect: Exclude<ConsensusEffect, { kind: "persist" }>): void {
    switch (effect.kind) {
      case "send":
        this.#send(effect.messages);
        this.#snapshots.sent(effect.messages);
        return;
      case "apply":
        for (const entry of effect.entries) this.#apply(entry);
        this.#role.trackProgress();
        this.#snapshots.applied(effect.entries);
        return;
      case "restore":
        return this.#restore(effect.snapshot);
      case "soft-state":
        this.#role.onSoftState(effect);
        return;
      case "proposal-dropped":
        this.feed({ kind: "dropped", proposal: proposalOf(effect.proposal), reason: effect.reason });
        return;
      case "read-ready":
      case "read-dropped":
        if (this.locks.onReadIndex(effect)) return;
        return this.confirmations.onReadIndex(effect) ? undefined : this.leases.onReadIndex(effect);
      case "snapshot-wanted":
        this.#snapshots.take();
        return;
      case "event":
        return this.#handleEvent(effect.event);
      default:
        return;
    }
  }

  #restore(snapshot: Snapshot): void {
    const state = stateOf(snapshot);
    // Raft cannot compare a snapshot with the shorter log that it replaces.
    if (this.state !== undefined && lacksAny(changesIn(this.state), state)) this.#ports.discarded(this.state);
    this.feed({ kind: "restored", state });
    this.#snapshots.restored(snapshot);
    this.#configChanged(snapshot.conf);
  }

  #handleEvent(event: ConsensusEvent): void {
    logConsensus(this.#ports.logger, this.#cohortRecord, event, this.#isResumed);
    if (event.kind === "conf-changed") this.#configChanged(event.conf);
    else if (event.kind === "voter-forgot") this.feed({ kind: "peer-forgot", node: event.member });
    else if (event.kind === "self-forgot" || event.kind === "self-overruled")
      this.#ports.resetMember(this, event.kind === "self-overruled" ? "overruled" : "forgot");
  }

  #apply(entry: Entry): void {
    const command = commandOf(entry);
    if (command === undefined) return;
    this.feed({ kind: "committed", index: entry.index, term: entry.term, command });
    if (command.actor === "user") this.#consensusLane.feed({ kind: "save-commit" });
  }

  #configChanged(conf: ConfState): void {
    const voters = new Set([...conf.voters, ...conf.votersOutgoing]);
    [this.soleVoter] = voters.size === 1 ? voters : [];
    this.peers.changed(conf);
    this.feed({
      kind: "config",
      voters: conf.voters,
      learners: [...conf.learners, ...conf.learnersNext],
      joint: conf.votersOutgoing.length > 0,
    });
    this.#role.trackProgress();
  }

  #cohortWork(effect: CohortEffect): Work {
    return this.#guarded(() => this.#runCohortEffect(effect));
  }

  #runCohortEffect(effect: CohortEffect): void {
    switch (effect.kind) {
      case "propose":
        this.#consensusLane.feed(proposeInput(effect.command, this.state));
        return;
      case "propose-conf-change":
        this.#consensusLane.feed({ kind: effect.kind, change: confChangeOf(effect.change, effect.proposal) });
        return;
      case "transfer-leadership":
        this.#consensusLane.feed({ kind: "transfer-leadership", to: effect.voter });
        return;
      case "reply":
        return this.#requests.resolve(effect.requestId, effect.outcome);
      case "leases-granted":
        return this.leases.granted(effect);
      case "lock-answered":
        return this.locks.handleResponse(effect);
      case "publish-record":
        this.#cohortRecord = effect.record;
        this.#ports.publishRecord(effect.record);
        return;
      case "event":
        logConflict(this.#ports, effect.event, this.#cohortRecord);
        return this.events.publish(effect.event);
      case "search":
      case "end-search":
        return this.#ports.search?.(this, effect);
      case "reserve-stop":
        return this.#ports.reserveStop?.(this.#cohortRecord, effect.promise);
      case "retire":
        return this.#ports.retire(this);
      default:
        this.#ports.pendingCall(this, effect);
    }
  }

  #guarded(act: () => void): Work {
    const run = (): void => {
      try {
        act();
      } catch (error) {
        this.setAside(error);
      }
    };
    return { kind: "do", run };
  }

  /**
   * Quarantines the member after an error: it stops receiving, sending and writing until the agent restarts.
   */
  setAside(error: unknown): void {
    if (this.#standing.kind === "set-aside") return;
    const cause = errorMessage(error);
    const reason = `this node has stopped serving the deployment's cohort after an error: ${cause}`;
    this.#standing = { kind: "set-aside", reason };
    this.#stop();
    this.#requests.fail(reason);
    this.#ports.stepped(this);
    this.#ports.logger.error(
      "group quarantined: a deployment's Raft group is disabled on this node after an error, until the agent restarts; its containers keep running, and other members take over",
      {
        logCode: "internal-error",
        group: this.id,
        error: error instanceof Error ? (error.stack ?? error.message) : String(error),
      },
    );
  }
}
