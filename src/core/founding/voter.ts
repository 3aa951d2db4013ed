/**
 * One node on its way to be a member of a cohort: from the first writes until the member is made, or the founding is
 * taken back. What was just promised goes first, so a founding voter makes its member when somebody asks for it,
 * which the steward's first message and the first report do, or after a pause.
 *
 * The rules F1.. are in docs/internals/protocols/bootstrap.md; here are F1 and F8.
 */
import type { NodeId } from "../../model/ids.ts";
import type { Instant, Machine } from "../machine.ts";

export type VoterInput =
  /** The first writes are on disk. */
  | { readonly kind: "durable" }
  /** Somebody asks for the member. */
  | { readonly kind: "needed" }
  /**
   * A majority has what this node founded, so it leads. `isUrgent`: there is more to do than what was awarded already.
   */
  | { readonly kind: "founded"; readonly isUrgent: boolean }
  | { readonly kind: "taken-back" }
  | { readonly kind: "timeout" };

export type VoterEffect =
  /** To whoever wanted it to become durable. */
  | { readonly kind: "acknowledge" }
  | { readonly kind: "make"; readonly isToLead: boolean }
  /** Take what was written off the disk. */
  | { readonly kind: "forget" };

/** No voter would wait so short for a steward before it stands for election. */
export const makePauseMs = 250;

export class VoterMachine implements Machine<VoterInput, VoterEffect> {
  readonly #isFounding: boolean;
  #stage: "writing" | "waiting" | "over" = "writing";
  #isNeeded: boolean;
  #isToLead = false;
  #isTakenBack = false;
  #makeAt: Instant | undefined;

  /** A learner of a cohort that lives already is made at once. */
  constructor({ isFounding }: { readonly isFounding: boolean }) {
    this.#isFounding = isFounding;
    this.#isNeeded = !isFounding;
  }

  step(input: VoterInput, now: Instant): readonly VoterEffect[] {
    const wasWriting = this.#stage === "writing";
    if (input.kind === "durable" && wasWriting) {
      this.#stage = "waiting";
      this.#makeAt = now + makePauseMs;
    } else if (input.kind === "needed") this.#isNeeded = true;
    else if (input.kind === "founded") {
      this.#isToLead = true;
      this.#isNeeded ||= input.isUrgent;
    } else if (input.kind === "taken-back" && this.#isFounding) this.#isTakenBack = true;
    if (this.#stage !== "waiting") return [];
    // What is still on disk when the agent dies would stand for election, and might win over the one that was kept.
    if (this.#isTakenBack) return this.#end({ kind: "forget" });
    // F1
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

/** What a member knows when it is told that its founding is taken back. */
export interface FoundedMember {
  /** No steward has written anything. */
  readonly isUntouched: boolean;
  /** In an election, which a steward may have come of. */
  readonly hasVoted: boolean;
  readonly steward: NodeId | undefined;
}

/** F8: that steward counts on this voter, and so only its own word is heard then. */
export function isTakenBack({ isUntouched, hasVoted, steward }: FoundedMember, by: NodeId): boolean {
  return isUntouched && (!hasVoted || steward === by);
}
