/**
 * The leader's controller for the Raft group's membership. The controller keeps one configuration change in
 * flight at a time, and writes the resulting voters to the cohort's log.
 */
import type { NodeId } from "../../../model/ids.ts";
import type { Instant } from "../../machine.ts";
import { Leadership } from "./leadership-transfer.ts";
import type { VoterChange } from "../messages.ts";
import type { GroupConfig, LeaderStep } from "./leader-step.ts";
import { planVoters, successorsOf } from "../voters.ts";

export class VoterController {
  readonly #caughtUp = new Set<NodeId>();
  /** Voters that have lost log entries that they had acknowledged. */
  readonly #votersWithLostLog = new Set<NodeId>();
  readonly #self: NodeId;
  readonly #proposeChange: (change: VoterChange) => number;
  #inFlight: { readonly proposal: number; readonly until: Instant } | undefined;
  #transfer: { readonly to: NodeId; readonly until: Instant } | undefined;

  readonly #leadership = new Leadership();
  /**
   * The voter that receives leadership once the `hand-over` entry, which records the reason, is no longer in
   * flight.
   */
  #successor: NodeId | undefined;
  /**
   * The deadline for the operation that the last step is waiting on. Other deadlines are left out, because no
   * step would clear them and they would fire forever.
   */
  #deadline: Instant | undefined;

  constructor(self: NodeId, proposeChange: (change: VoterChange) => number) {
    this.#self = self;
    this.#proposeChange = proposeChange;
  }

  progress(node: NodeId, caughtUp: boolean): void {
    if (caughtUp) this.#caughtUp.add(node);
    else this.#caughtUp.delete(node);
  }

  forgot(node: NodeId): void {
    this.#votersWithLostLog.add(node);
  }

  configChanged(config: GroupConfig): void {
    if (!config.joint) this.#inFlight = undefined;
    const members = [...config.voters, ...config.learners];
    for (const node of this.#caughtUp) if (!members.includes(node)) this.#caughtUp.delete(node);
    for (const node of this.#votersWithLostLog)
      if (!config.voters.includes(node)) this.#votersWithLostLog.delete(node);
  }

  dropped(proposal: number): boolean {
    if (this.#inFlight?.proposal !== proposal) return false;
    this.#inFlight = undefined;
    return true;
  }

  deadline(): Instant | undefined {
    return this.#deadline;
  }

  /**
   * Whether a leadership transfer is pending, so that the leader needs updates on the voters' free capacity.
   */
  get isWatching(): boolean {
    return this.#leadership.isWatching;
  }

  advance(step: LeaderStep): void {
    const { config, state, now } = step;
    this.#deadline = undefined;
    if (config === undefined || config.joint) {
      // Raft leaves joint consensus automatically and reports that as an input.
      this.#inFlight = undefined;
      return;
    }
    if (!sameNodes(config.voters, state.voters) && !step.isInFlight("voters-changed"))
      step.propose({ kind: "voters-changed", voters: config.voters });
    if (this.#handOver(step, config.voters)) {
      this.#deadline = this.#transfer?.until;
      return;
    }
    if (this.#inFlight !== undefined && now < this.#inFlight.until) {
      this.#deadline = this.#inFlight.until;
      return;
    }
    this.#inFlight = undefined;
    const change = planVoters({
      state,
      voters: config.voters,
      learners: config.learners,
      fleet: step.fleet,
      isLost: step.isLost,
      caughtUp: this.#caughtUp,
      forgetful: this.#votersWithLostLog,
    });
    if (change === undefined) return this.#rebalanceLeadership(step, config.voters);
    this.#inFlight = {
      proposal: this.#proposeChange(change),
      until: now + step.options.confChangeTimeoutMs,
    };
    this.#deadline = this.#inFlight.until;
  }

  #rebalanceLeadership(step: LeaderStep, voters: readonly NodeId[]): void {
    if (step.isInFlight("hand-over")) return;
    if (this.#successor !== undefined) step.emit({ kind: "transfer-leadership", voter: this.#successor });
    this.#successor = undefined;
    const next = this.#leadership.check(step, this.#self, voters);
    this.#deadline = this.#leadership.deadline();
    if (next === undefined) return;
    this.#successor = next.voter;
    step.propose({ kind: "hand-over", to: next.voter, reason: next.reason });
  }

  /**
   * Makes a leader whose node is leaving transfer leadership first, so that the successor removes this node
   * from the group. A leader that removed itself would leave the group leaderless until an election timeout.
   * Returns false if this node is staying or has no possible successor.
   */
  #handOver({ now, fleet, options, emit }: LeaderStep, voters: readonly NodeId[]): boolean {
    const successors = successorsOf(this.#self, voters, fleet);
    const [first] = successors;
    if (first === undefined) {
      this.#transfer = undefined;
      return false;
    }
    if (this.#transfer !== undefined && now < this.#transfer.until) return true;
    const transferIndex = this.#transfer === undefined ? -1 : successors.indexOf(this.#transfer.to);
    const voter = successors[transferIndex + 1] ?? first;
    this.#transfer = { to: voter, until: now + options.transferTimeoutMs };
    emit({ kind: "transfer-leadership", voter });
    return true;
  }
}

function sameNodes(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((node) => b.includes(node));
}
