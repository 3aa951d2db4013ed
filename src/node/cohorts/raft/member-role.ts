/**
 * Tracking of this member's Raft role. `MemberRole` decides when the cohort state machine starts acting as
 * the leader.
 */
import { bootstrapTerm } from "../../../core/cohort/bootstrap.ts";
import type { CohortInput } from "../../../core/cohort/messages.ts";
import type { ConsensusMachine } from "../../../core/consensus/consensus-machine.ts";
import type { ConsensusEffect } from "../../../core/consensus/effect.ts";
import { isConfirmed, type Standing, type StandingEvent } from "../../../core/bootstrap/standing.ts";
import type { NodeId } from "../../../model/ids.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import { MemberProgress } from "./member-progress.ts";

export interface MemberRolePorts {
  readonly consensus: Pick<ConsensusMachine, "status">;
  readonly member: {
    readonly standing: Standing;
    learn(news: StandingEvent): void;
    feed(input: CohortInput): void;
  };
  /** Asks the directory nodes whether the member may lead. Never rejects. */
  readonly confirm: () => Promise<boolean>;
}

export class MemberRole {
  readonly #ports: MemberRolePorts;
  readonly #progress = new MemberProgress();
  #leader: NodeId | undefined;
  #isLeading = false;

  constructor(ports: MemberRolePorts) {
    this.#ports = ports;
  }

  get leader(): NodeId | undefined {
    return this.#leader;
  }

  get isLeading(): boolean {
    return this.#isLeading;
  }

  /** True if this member leads and another member has not caught up yet. */
  get awaitsProgress(): boolean {
    return this.#isLeading && !this.#progress.isAllCaughtUp;
  }

  end(): void {
    this.#isLeading = false;
  }

  onSoftState({ role, leader, term }: Extract<ConsensusEffect, { kind: "soft-state" }>): void {
    const { consensus, member, confirm } = this.#ports;
    this.#leader = leader;
    this.#isLeading = role === "leader";
    const notifyCohort = (): void => {
      member.feed({
        kind: "role",
        role: this.#isLeading ? "leader" : "follower",
        ...omitUndefined({ leader }),
        term,
      });
      // The cohort discards the progress that it receives before it leads, so report every member again.
      this.#progress.clear();
      this.trackProgress();
    };
    if (!this.#isLeading || term === bootstrapTerm || isConfirmed(member.standing)) return notifyCohort();
    void confirm().then((mayLead) => {
      if (mayLead) member.learn("vouched-for");
      if (mayLead && this.#isLeading && consensus.status().term === term) notifyCohort();
    });
  }

  /**
   * On the leader, notifies the cohort state machine when a member catches up with the log or falls behind.
   */
  trackProgress(): void {
    const { consensus, member } = this.#ports;
    if (!this.#isLeading) return;
    for (const news of this.#progress.changes(consensus.status()))
      member.feed({ kind: "peer-progress", ...news });
  }
}
