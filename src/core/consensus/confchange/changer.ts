import { assert } from "../../../model/assert.ts";
import type { MemberId, ConfChange, MemberChange } from "../entry.ts";
import { Progress, type FlowLimits } from "../tracker/progress.ts";
import type { GroupConfig } from "../tracker/tracker.ts";
import { procedureOf } from "./conf-change.ts";

/** A configuration and the replication progress of each of its members. */
export interface Membership {
  readonly config: GroupConfig;
  readonly progress: ReadonlyMap<MemberId, Progress>;
}

export type ChangeError =
  | "already-joint"
  | "not-joint"
  | "no-voters-to-join"
  | "joint-in-progress"
  | "more-than-one-voter"
  | "no-voters-left";

export type ChangeResult = { ok: true; membership: Membership } | { ok: false; error: ChangeError };

/** Initial progress values for new members. */
export interface ChangeContext {
  readonly lastIndex: number;
  readonly flow: FlowLimits;
}

/**
 * Returns the Raft membership after a change. The input is not modified, so an error leaves the caller's
 * state intact. All group members compute the same configuration, which depends only on the previous
 * configuration and the change.
 */
export function applyChange(before: Membership, change: ConfChange, context: ChangeContext): ChangeResult {
  const procedure = procedureOf(change);
  switch (procedure.kind) {
    case "leave-joint":
      return leaveJoint(before, context);
    case "enter-joint":
      return enterJoint(before, change.changes, procedure.autoLeave, context);
    case "simple":
      return changeSimply(before, change.changes, context);
  }
}

/** Applies member changes that affect at most one voter, without a joint configuration. */
export function changeSimply(
  before: Membership,
  changes: readonly MemberChange[],
  context: ChangeContext,
): ChangeResult {
  if (before.config.outgoing.size > 0) return { ok: false, error: "joint-in-progress" };
  const draft = new Draft(before, context);
  changes.forEach((change) => draft.apply(change));
  if (draft.incoming.size === 0) return { ok: false, error: "no-voters-left" };
  if (before.config.incoming.symmetricDifference(draft.incoming).size > 1)
    return { ok: false, error: "more-than-one-voter" };
  return { ok: true, membership: draft.finish(false) };
}

/**
 * Enters a joint configuration (Raft paper 6) with any number of member changes. The current voters become
 * the outgoing voters.
 */
export function enterJoint(
  before: Membership,
  changes: readonly MemberChange[],
  autoLeave: boolean,
  context: ChangeContext,
): ChangeResult {
  if (before.config.outgoing.size > 0) return { ok: false, error: "already-joint" };
  if (before.config.incoming.size === 0) return { ok: false, error: "no-voters-to-join" };
  const draft = new Draft(before, context);
  for (const voter of before.config.incoming) draft.outgoing.add(voter);
  changes.forEach((change) => draft.apply(change));
  if (draft.incoming.size === 0) return { ok: false, error: "no-voters-left" };
  return { ok: true, membership: draft.finish(autoLeave) };
}

/** Leaves the joint configuration by dropping the outgoing voters. */
export function leaveJoint(before: Membership, context: ChangeContext): ChangeResult {
  if (before.config.outgoing.size === 0) return { ok: false, error: "not-joint" };
  const draft = new Draft(before, context);
  draft.dropOutgoing();
  return { ok: true, membership: draft.finish(false) };
}

class Draft {
  readonly incoming: Set<MemberId>;
  readonly outgoing: Set<MemberId>;
  readonly #learners: Set<MemberId>;
  readonly #learnersNext: Set<MemberId>;
  readonly #progress = new Map<MemberId, Progress>();
  readonly #context: ChangeContext;

  constructor(before: Membership, context: ChangeContext) {
    this.#context = context;
    this.incoming = new Set(before.config.incoming);
    this.outgoing = new Set(before.config.outgoing);
    this.#learners = new Set(before.config.learners);
    this.#learnersNext = new Set(before.config.learnersNext);
    for (const [member, progress] of before.progress)
      this.#progress.set(member, progress.clone(context.flow));
  }

  /** Applies one member change. Ignores a change with an empty member ID. */
  apply(change: MemberChange): void {
    if (change.member === "") return;
    switch (change.kind) {
      case "add-voter":
        this.#makeVoter(change.member);
        return;
      case "add-learner":
        this.#makeLearner(change.member);
        return;
      case "remove":
        this.#remove(change.member);
        return;
      case "update":
        return;
    }
  }

  dropOutgoing(): void {
    for (const member of this.#learnersNext) {
      this.#learners.add(member);
      this.#setLearner(member, true);
    }
    this.#learnersNext.clear();
    for (const member of this.outgoing) {
      if (!this.incoming.has(member) && !this.#learners.has(member)) this.#progress.delete(member);
    }
    this.outgoing.clear();
  }

  finish(autoLeave: boolean): Membership {
    const config: GroupConfig = {
      incoming: this.incoming,
      outgoing: this.outgoing,
      learners: this.#learners,
      learnersNext: this.#learnersNext,
      autoLeave,
    };
    checkInvariants(config, this.#progress);
    return { config, progress: this.#progress };
  }

  #makeVoter(member: MemberId): void {
    this.#learners.delete(member);
    this.#learnersNext.delete(member);
    this.incoming.add(member);
    if (!this.#setLearner(member, false)) this.#initProgress(member, false);
  }

  /**
   * Adds a learner, or demotes a voter. An outgoing voter must stay a voter until the joint configuration is
   * left, so its demotion is deferred in `learnersNext`.
   */
  #makeLearner(member: MemberId): void {
    const known = this.#progress.get(member);
    if (known === undefined) {
      this.#learners.add(member);
      this.#initProgress(member, true);
      return;
    }
    if (known.isLearner) return;
    this.incoming.delete(member);
    if (this.outgoing.has(member)) {
      this.#learnersNext.add(member);
      return;
    }
    this.#learners.add(member);
    this.#setLearner(member, true);
  }

  #remove(member: MemberId): void {
    this.incoming.delete(member);
    this.#learners.delete(member);
    this.#learnersNext.delete(member);
    if (!this.outgoing.has(member)) this.#progress.delete(member);
  }

  #setLearner(member: MemberId, isLearner: boolean): boolean {
    const known = this.#progress.get(member);
    if (known === undefined) return false;
    known.isLearner = isLearner;
    // A voter that lost data is being demoted. Reset the voter's progress, so that acknowledgements from
    // before the loss cannot get the voter promoted again.
    if (isLearner && known.denials > 0) known.resetMatch();
    return true;
  }

  /**
   * Adds progress for a new member. The member starts as active, so that a quorum check right after the
   * change does not make the leader step down.
   */
  #initProgress(member: MemberId, isLearner: boolean): void {
    const next = Math.max(this.#context.lastIndex, 1);
    this.#progress.set(
      member,
      new Progress({ match: 0, next, isLearner, isRecentlyActive: true, flow: this.#context.flow }),
    );
  }
}

function checkInvariants(config: GroupConfig, progress: ReadonlyMap<MemberId, Progress>): void {
  const voters = config.incoming.union(config.outgoing);
  assert(config.learners.isDisjointFrom(voters), "T1: learners and voters are disjoint");
  assert(config.learnersNext.isSubsetOf(config.outgoing), "T2: next learners are outgoing voters");
  assert(config.outgoing.size > 0 || !config.autoLeave, "T3: only a joint configuration has autoLeave set");
  const members = voters.union(config.learners);
  assert(members.size === progress.size, "T4: progress is tracked for exactly the members");
  for (const member of members) {
    const known = progress.get(member);
    assert(known !== undefined, "T4: every member has progress");
    assert(
      known.isLearner === config.learners.has(member),
      "T5: isLearner in the progress matches the configuration",
    );
  }
}
