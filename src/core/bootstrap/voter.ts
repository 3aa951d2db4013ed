/**
 * State machine for a node that joins a cohort, from the first disk writes until the node's Raft member is
 * created or the bootstrap is rolled back. Starting the new replicas has priority, so an initial voter
 * creates its Raft member lazily: after a delay, or when the leader's first message or the first replica
 * status report needs the member.
 *
 * The bootstrap rules are in docs/internals/protocols/bootstrap.md. This file implements F1 and F8.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant, Machine } from "../machine.ts";

export type VoterInput =
  /** The first writes are on disk. */
  | { readonly kind: "durable" }
  /** A caller needs the Raft member. */
  | { readonly kind: "needed" }
  /**
   * A majority has persisted the cohort, and this node is its first leader. With `isUrgent`, the leader has
   * work beyond the initial awards, so the member is created without the usual delay.
   */
  | { readonly kind: "founded"; readonly isUrgent: boolean }
  | { readonly kind: "taken-back" }
  | { readonly kind: "timeout" };

export type VoterEffect =
  /** Confirm to the requesting node that the writes are durable. */
  | { readonly kind: "acknowledge" }
  | { readonly kind: "make"; readonly isToLead: boolean }
  /** Delete the written state from disk. */
  | { readonly kind: "forget" };

/** Delay before the Raft member is created. The delay is shorter than any voter's election timeout. */
export const createMemberDelayMs = 250;

export class VoterMachine implements Machine<VoterInput, VoterEffect> {
  readonly #isBootstrapping: boolean;
  #stage: "writing" | "waiting" | "over" = "writing";
  #isNeeded: boolean;
  #isToLead = false;
  #acceptsRollback = false;
  #makeAt: Instant | undefined;

  /**
   * Without `isBootstrapping`, the node is a learner in an existing cohort, and its member is created without a
   * delay.
   */
  constructor({ isBootstrapping }: { readonly isBootstrapping: boolean }) {
    this.#isBootstrapping = isBootstrapping;
    this.#isNeeded = !isBootstrapping;
  }

  step(input: VoterInput, now: Instant): readonly VoterEffect[] {
    const wasWriting = this.#stage === "writing";
    if (input.kind === "durable" && wasWriting) {
      this.#stage = "waiting";
      this.#makeAt = now + createMemberDelayMs;
    } else if (input.kind === "needed") this.#isNeeded = true;
    else if (input.kind === "founded") {
      this.#isToLead = true;
      this.#isNeeded ||= input.isUrgent;
    } else if (input.kind === "taken-back" && this.#isBootstrapping) this.#acceptsRollback = true;
    if (this.#stage !== "waiting") return [];
    // Delete immediately. If the agent died before the deletion, it would load this state after the restart
    // and start an election. The abandoned cohort might then beat the surviving one.
    if (this.#acceptsRollback) return this.#end({ kind: "forget" });
    // Acknowledge once, when the first writes have become durable (rule F1).
    const acknowledgement = wasWriting ? [{ kind: "acknowledge" } as const] : [];
    if (!this.#isNeeded && now < (this.#makeAt ?? now)) return acknowledgement;
    return [...acknowledgement, ...this.#end({ kind: "make", isToLead: this.#isToLead })];
  }

  deadline(): Instant | undefined {
    return this.#stage === "waiting" ? this.#makeAt : undefined;
  }

  #end(effect: VoterEffect): readonly VoterEffect[] {
    this.#stage = "over";
    return [effect];
  }
}

/** The state that a Raft member checks when it is asked to roll back its cohort's bootstrap. */
export interface BootstrappedMember {
  /** True if no leader has written anything. */
  readonly isUntouched: boolean;
  /** True if the member has voted in an election, which may have produced a leader. */
  readonly hasVoted: boolean;
  readonly leader: NodeId | undefined;
}

/**
 * F8: returns true if the member accepts a rollback from node `by`. After a vote, only the elected leader may
 * roll back, because that leader relies on this voter.
 */
export function acceptsRollback({ isUntouched, hasVoted, leader }: BootstrappedMember, by: NodeId): boolean {
  return isUntouched && (!hasVoted || leader === by);
}
