/**
 * One deployment's cohort on one member: its consensus machine and its cohort machine, joined.
 * Committed entries go up, proposals go down, and what the steward wants of other nodes becomes calls.
 *
 * Bulkhead: what fails on behalf of this group quarantines it, loudly; the node goes on. So does what cannot be read: a
 * newer release may have written it, and the next start of one that knows it takes the group up again.
 */
import { errorMessage } from "../../model/error-message.ts";
import { LockAsks } from "./lock-asks.ts";
import { CohortMachine } from "../../core/cohort/machine.ts";
import type { UserChange } from "../../core/cohort/commands.ts";
import type { CohortEffect, CohortInput, Members } from "../../core/cohort/messages.ts";
import { defaultCohortOptions } from "../../core/cohort/options.ts";
import type { PlacementPolicy } from "../../core/cohort/places/placement-policy.ts";
import type { CohortState, WriteReceipt } from "../../core/cohort/state.ts";
import { ConsensusMachine, defaultConsensusOptions } from "../../core/consensus/consensus-machine.ts";
import type { ConsensusEffect, ConsensusInput } from "../../core/consensus/effect.ts";
import type { ConsensusEvent } from "../../core/consensus/event.ts";
import type { StoredState } from "../../core/consensus/entry-log.ts";
import type { ConfState, Entry } from "../../core/consensus/entry.ts";
import { isFromLeader, type Message } from "../../core/consensus/message.ts";
import { firstStanding, standingAfter } from "../../core/founding/standing.ts";
import type { Standing, StandingNews } from "../../core/founding/standing.ts";
import { createRng } from "../../core/rng.ts";
import type { Charter } from "../../model/charter.ts";
import { byField } from "../../model/event.ts";
import type { GroupId, NodeId } from "../../model/ids.ts";
import type { Outcome } from "../../model/outcome.ts";
import type { Problem } from "../../model/problem.ts";
import type { InstanceReport } from "../../model/promise.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { encode } from "../../wire/codec.ts";
import { calendar } from "../../model/jobs/calendar.ts";
import { logConflict } from "./conflict-log.ts";
import { logConsensus } from "./consensus-log.ts";
import { EventHub } from "./event-hub.ts";
import { commandOf, confChangeOf, persistWrites, proposalOf, stateOf } from "./log-form.ts";
import { MemberRole } from "./member-role.ts";
import { isBeyondFounding, remainsOf, type Remains } from "./remains.ts";
import type { LogOptions } from "../log-options.ts";
import { Mates } from "./mates.ts";
import { MachineLane } from "../turn/machine-lane.ts";
import type { Turn, Work } from "../turn/turn.ts";
import { groupStatusOf, type GroupStatus } from "./group-status.ts";
import { LeaseAsks } from "./lease-asks.ts";
import { Snapshots } from "./snapshots.ts";
import { WaitingRequests } from "./waiting-requests.ts";
import { Confirmations } from "./confirmations.ts";

/** What the steward's wishes become outside; answers come back through the group's methods. */
export type Errand = Extract<CohortEffect, { readonly to: NodeId }>;

export interface GroupPorts {
  readonly turn: Turn;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly send: (group: GroupId, messages: readonly Message[]) => void;
  readonly errand: (group: Group, errand: Errand) => void;
  readonly publishCharter: (charter: Charter) => void;
  readonly retire: (group: Group) => void;
  /** Its state or its role may have changed. */
  readonly stepped: (group: Group) => void;
  /** The member on this node has forgotten what others count on. `isOverruled`: rather most others have. */
  readonly beginAnew: (group: Group, isOverruled: boolean) => void;
  /** Whether the guardians let a member lead that was elected before it was confirmed. Never rejects. */
  readonly confirm: (group: Group) => Promise<boolean>;
  readonly policy: PlacementPolicy;
}

export interface GroupOptions {
  readonly self: NodeId;
  readonly seed: number;
  /** Counts the members that this life of the agent has made. */
  readonly serial: number;
  readonly charter: Charter;
  readonly fleet: Members;
  readonly log: LogOptions;
  /** Founded in this life of the process: it may lead without an election when its founder says so. */
  readonly isFounding: boolean;
}

export class Group {
  readonly #ports: GroupPorts;
  readonly #options: GroupOptions;
  readonly #consensus: ConsensusMachine;
  readonly #consensusLane: MachineLane<ConsensusInput, ConsensusEffect>;
  readonly #cohort: CohortMachine;
  readonly #cohortLane: MachineLane<CohortInput, CohortEffect>;
  readonly #requests = new WaitingRequests();
  readonly leases: LeaseAsks;
  readonly confirmations: Confirmations;
  readonly locks: LockAsks;
  readonly events = new EventHub();
  #standing: Standing;
  #charter: Charter;
  readonly #isResumed: boolean;
  readonly #role: MemberRole;
  readonly #snapshots: Snapshots;
  readonly mates: Mates;
  /** The newest picture of the fleet, where the cohort has yet to be told. */
  #untold: Members | undefined;

  constructor(ports: GroupPorts, options: GroupOptions, stored: StoredState) {
    this.#ports = ports;
    this.#options = options;
    this.#charter = options.charter;
    this.#standing = firstStanding({ isFounding: options.isFounding, isWritten: isBeyondFounding(stored) });
    this.#isResumed = !options.isFounding && stored.snapshot !== undefined;
    this.#consensus = new ConsensusMachine(
      {
        ...defaultConsensusOptions,
        id: options.self,
        tailEntries: options.log.tailEntries,
        votersLearnFirst: true,
        isResumed: this.#isResumed,
      },
      stored,
      createRng(options.seed),
      ports.clock.now(),
    );
    this.#role = new MemberRole({
      consensus: this.#consensus,
      member: this,
      confirm: () => ports.confirm(this),
    });
    this.mates = new Mates({ ...ports, consensus: this.#consensus, lane: () => this.#consensusLane });
    this.#consensusLane = new MachineLane(ports, {
      machine: this.#consensus,
      timeout: { kind: "timeout" },
      work: (effect) => this.#consensusWork(effect),
      stepped: () => this.mates.stepped(),
      onFailure: (error) => this.setAside(error),
    });
    const { snapshot } = stored;
    this.#cohort = new CohortMachine(
      {
        self: options.self,
        policy: ports.policy,
        calendar,
        wallOffsetMs: ports.clock.wallMs() - ports.clock.now(),
      },
      defaultCohortOptions,
      snapshot === undefined ? undefined : stateOf(snapshot),
    );
    this.#cohortLane = new MachineLane<CohortInput, CohortEffect>(ports, {
      machine: this.#cohort,
      timeout: { kind: "timeout" },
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
    this.leases = new LeaseAsks(ports, { confirm, decide: (input) => this.feed(input) });
    this.confirmations = new Confirmations(ports.clock, confirm);
    this.locks = new LockAsks(ports, { confirm, decide: (input) => this.feed(input) });
  }

  get id(): GroupId {
    return this.#charter.group;
  }

  get serial(): number {
    return this.#options.serial;
  }

  get charter(): Charter {
    return this.#charter;
  }

  /** The steward as this member knows it. */
  get steward(): NodeId | undefined {
    return this.#role.leader;
  }

  get standing(): Standing {
    return this.#standing;
  }

  learn(news: StandingNews): void {
    this.#standing = standingAfter(this.#standing, news);
  }

  /** Nobody leads it as far as this member knows, or who does has been silent for long. */
  get isHeadless(): boolean {
    return this.#role.leader === undefined || (!this.#role.isLeading && this.mates.isLeaderSilent);
  }

  get isSteward(): boolean {
    return this.#role.isLeading;
  }

  /**
   * Leads, and its state holds all that was ever acknowledged.
   * One that was elected a moment ago may have applied only a part of its log:
   * what it says then is older than what users were told.
   */
  get isCurrentSteward(): boolean {
    return this.#role.isLeading && this.#standing.kind !== "yielding" && this.#cohort.isActiveSteward;
  }

  /** Has just been elected, and waits a moment for the holders' word on their replicas. */
  get isBeingBriefed(): boolean {
    return this.#cohort.isBeingBriefed(this.#ports.clock.now());
  }

  /** Undefined on a member that has yet to receive its first snapshot. */
  get state(): CohortState | undefined {
    return this.#cohort.state;
  }

  get loadPercent(): number | undefined {
    return this.#cohort.loadPercent;
  }

  status(): GroupStatus {
    return groupStatusOf(this.#consensus.status(), this.#role.isLeading);
  }

  /** All that is left of the cohort here; undefined where that is nothing, or cannot be trusted. */
  remains(): Remains | undefined {
    const isWhole = this.state !== undefined && this.#standing.kind !== "set-aside";
    return isWhole ? remainsOf(this.state, this.#consensus.newest()) : undefined;
  }

  start(): void {
    this.feed({ kind: "members", ...this.#options.fleet });
    this.#configChanged(this.#consensus.status().conf);
    this.#consensusLane.feed({ kind: "timeout" });
    const { voters } = this.status();
    // Alone there is nobody to wait for, but for the founder.
    const isAlone = voters.length === 1 && voters[0] === this.#options.self;
    if (isAlone && !this.#options.isFounding) this.#consensusLane.feed({ kind: "campaign" });
  }

  close(): void {
    this.#end();
    this.events.end();
    this.#requests.fail("the cohort's member on this node ended");
    this.#ports.stepped(this);
  }

  /** Others may rest, and count on this member. */
  #end(): void {
    this.#ports.send(this.id, this.#consensus.lastWords());
    this.#role.end();
    this.#consensusLane.close();
    this.#cohortLane.close();
  }

  /**
   * A member without a state gives no votes. It may have been a voter before, and have forgotten that: its vote
   * would help one that was away for long to a majority among the voters of long ago.
   */
  receive(from: NodeId, messages: readonly Message[]): void {
    for (const message of messages) {
      if (isFromLeader(message)) {
        this.mates.leaderSpoke();
        this.learn("vouched-for");
      }
      this.#consensusLane.feedWith(() =>
        this.state === undefined && !isFromLeader(message) ? undefined : { kind: "message", from, message },
      );
    }
    if (!this.#role.awaitsProgress) return;
    this.#consensusLane.feedWith(() => void this.#role.trackProgress());
  }

  /** Only the steward answers; others refuse with `no-steward`. */
  async change(requestId: string, change: UserChange, by?: string): Promise<Outcome<WriteReceipt, Problem>> {
    const answered = this.#requests.answered(requestId);
    if (this.#standing.kind === "set-aside") this.#requests.fail(this.#standing.reason);
    else this.feed({ kind: "request", requestId, change, ...byField(by) });
    return answered;
  }

  /** It is answered in the state, or on its way through the log. */
  hasRequest(requestId: string): boolean {
    return this.#requests.has(requestId) || this.state?.requests.has(requestId) === true;
  }

  feed(input: CohortInput): void {
    this.hearNews();
    this.#cohortLane.feed(input);
  }

  reported(node: NodeId, reports: readonly InstanceReport[]): void {
    this.feed({ kind: "report", node, reports });
  }

  /** Only what is free somewhere has changed: it can wait for the next thing that this cohort has to do. */
  freeChanged(fleet: Members): void {
    if (this.#cohort.isSearching) this.fleetChanged(fleet);
    else this.#untold = fleet;
  }

  /** What has yet to be told of the fleet. */
  hearNews(): void {
    if (this.#untold !== undefined) this.fleetChanged(this.#untold);
  }

  fleetChanged(fleet: Members): void {
    const { clock } = this.#ports;
    this.#untold = undefined;
    this.#cohortLane.feed({ kind: "wall-clock", offsetMs: clock.wallMs() - clock.now() });
    this.#cohortLane.feed({ kind: "members", ...fleet });
    // Both are certain enough to let go of the lease: membership has waited for a refutation, or the leader says so itself.
    const cannotLead = [...fleet.dead, ...fleet.suspect.filter(({ isStalled }) => isStalled === true)];
    if (this.#role.leader !== undefined && cannotLead.some(({ id }) => id === this.#role.leader))
      this.leaderDied();
  }

  /** Membership has declared the steward's node dead: no need to wait for the election timeout. */
  leaderDied(): void {
    if (this.#role.isLeading) return;
    this.#consensusLane.feed({ kind: "leader-suspected" });
    this.#consensusLane.feed({ kind: "campaign", leaderDead: true });
  }

  /**
   * The founder's word: a majority of the voters has the founding on disk, with votes for this one.
   * Resolves when it has been heard.
   */
  async lead(): Promise<void> {
    this.#consensusLane.feed({ kind: this.#standing.kind === "founded-here" ? "founded" : "campaign" });
    await this.#consensusLane.heard();
  }

  #consensusWork(effect: ConsensusEffect): Work {
    if (effect.kind === "persist") {
      if (isBeyondFounding(effect)) this.learn("written");
      return {
        kind: "write",
        writes: persistWrites(this.#charter, effect),
        done: () => this.#consensusLane.feed({ kind: "persisted", upTo: effect.sequence }),
      };
    }
    return this.#guarded(() => this.#carryOutConsensus(effect));
  }

  #carryOutConsensus(effect: Exclude<ConsensusEffect, { kind: "persist" }>): void {
    switch (effect.kind) {
      case "send":
        this.#ports.send(this.id, effect.messages);
        this.#snapshots.sent(effect.messages);
        return;
      case "apply":
        for (const entry of effect.entries) this.#apply(entry);
        this.#role.trackProgress();
        this.#snapshots.applied(effect.entries);
        return;
      case "restore":
        this.feed({ kind: "restored", state: stateOf(effect.snapshot) });
        this.#snapshots.restored(effect.snapshot);
        this.#configChanged(effect.snapshot.conf);
        return;
      case "soft-state":
        this.#role.take(effect);
        return;
      case "proposal-dropped":
        this.feed({ kind: "dropped", proposal: proposalOf(effect.proposal), reason: effect.reason });
        return;
      case "read-ready":
      case "read-dropped":
        if (this.locks.heard(effect)) return;
        return this.confirmations.heard(effect) ? undefined : this.leases.heard(effect);
      case "snapshot-wanted":
        this.#snapshots.take();
        return;
      case "event":
        return this.#takeEvent(effect.event);
      default:
        return;
    }
  }

  #takeEvent(event: ConsensusEvent): void {
    logConsensus(this.#ports.logger, this.#charter, event, this.#isResumed);
    if (event.kind === "conf-changed") this.#configChanged(event.conf);
    else if (event.kind === "voter-forgot") this.feed({ kind: "peer-forgot", node: event.member });
    else if (event.kind === "self-forgot" || event.kind === "self-overruled")
      this.#ports.beginAnew(this, event.kind === "self-overruled");
  }

  #apply(entry: Entry): void {
    const command = commandOf(entry);
    if (command !== undefined)
      this.feed({ kind: "committed", index: entry.index, term: entry.term, command });
  }

  #configChanged(conf: ConfState): void {
    this.mates.changed(conf);
    this.feed({
      kind: "config",
      voters: conf.voters,
      learners: [...conf.learners, ...conf.learnersNext],
      joint: conf.votersOutgoing.length > 0,
    });
    this.#role.trackProgress();
  }

  #cohortWork(effect: CohortEffect): Work {
    return this.#guarded(() => this.#carryOutCohort(effect));
  }

  #carryOutCohort(effect: CohortEffect): void {
    switch (effect.kind) {
      case "propose":
        this.#consensusLane.feed({ kind: "propose", data: encode(effect.command) });
        return;
      case "propose-conf-change":
        this.#consensusLane.feed({ kind: effect.kind, change: confChangeOf(effect.change, effect.proposal) });
        return;
      case "transfer-leadership":
        this.#consensusLane.feed({ kind: "transfer-leadership", to: effect.voter });
        return;
      case "reply":
        this.#requests.answer(effect.requestId, effect.outcome);
        return;
      case "leases-granted":
        return this.leases.granted(effect);
      case "lock-answered":
        return this.locks.answered(effect);
      case "publish-charter":
        this.#charter = effect.charter;
        this.#ports.publishCharter(effect.charter);
        return;
      case "event":
        logConflict(this.#ports.logger, effect.event);
        return this.events.publish(effect.event);
      case "retire":
        this.#ports.retire(this);
        return;
      default:
        this.#ports.errand(this, effect);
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

  /** Quarantines it: nothing is taken, said or written for it any more by this life of the agent. */
  setAside(error: unknown): void {
    if (this.#standing.kind === "set-aside") return;
    const cause = errorMessage(error);
    const reason = `the deployment's cohort is quarantined on this node: ${cause}`;
    this.#standing = { kind: "set-aside", reason };
    this.#end();
    this.#requests.fail(reason);
    this.#ports.stepped(this);
    this.#ports.logger.error("group quarantined; its containers go on, and other members take over", {
      group: this.id,
      error: error instanceof Error ? (error.stack ?? error.message) : String(error),
    });
  }
}
