/**
 * What a node still keeps for cohorts that went on without it while it was away, or that are no more: members of
 * deposed, deleted or never finished cohorts, and promises to them. Nobody tells a node of these, so it looks and
 * asks (leftover-looks.ts), and hears here what to do.
 *
 * The rules L1, L2, L4, F9 and A9 are in docs/internals/protocols/bootstrap.md.
 */
import {
  compareCharters,
  isDeposedBy,
  isOtherThan,
  type Charter,
  type Rank,
} from "../../../model/charter.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";

/** A member on this node, as it sees its cohort. */
export interface KeptMember {
  readonly charter: Charter;
  readonly isSteward: boolean;
  /** It may speak for its cohort: one that was elected a moment ago may have yet to hear whether it is the living one. */
  readonly isCurrentSteward: boolean;
  /** It hears of no steward. */
  readonly isHeadless: boolean;
  /** No steward has written anything, so that nothing is lost when it is forgotten. */
  readonly isUntouched: boolean;
}

export type Verdict =
  | "keep"
  | "drop"
  /** The guardians have lost its charter. */
  | "publish"
  /** Another lineage won for good. */
  | "stand-down"
  /** Drop it if `isUnfounded`, which its voters can say. */
  | "ask-voters"
  /** Drop it if `isCountedOut`, which its steward can say. */
  | "ask-steward";

/** `living`: the charter that the guardians have of the deployment. */
export function judgeMember(member: KeptMember, living: Charter | undefined, self: NodeId): Verdict {
  const { charter, isSteward, isCurrentSteward, isHeadless, isUntouched } = member;
  if (living === undefined || compareCharters(living, charter) < 0) {
    if (isSteward) return isCurrentSteward ? "publish" : "keep";
    return isUntouched ? "ask-voters" : "keep";
  }
  if (living.group !== charter.group) return "stand-down";
  // L4
  const isOtherHalf = isCurrentSteward && !living.deleted && !living.voters.includes(self);
  if (!isHeadless && !isOtherHalf) return "keep";
  if (living.deleted) return "drop";
  return living.voters.includes(self) ? "keep" : "ask-steward";
}

/** F9. `strangers`: the other voters that say they do not know it. */
export function isUnfounded({ charter, isUntouched }: KeptMember, strangers: number): boolean {
  return isUntouched && strangers >= charter.voters.length / 2;
}

/** A9: what its voters have shows whether they can lead it. */
export function mayBeForgotten(
  { charter, isHeadless }: KeptMember,
  living: Charter | undefined,
): living is Charter {
  return living?.group === charter.group && !living.deleted && isHeadless;
}

/** L1, L4: the steward does not count this node among the members, and has sent nothing since it was asked. */
export function isCountedOut({ isHeadless, isCurrentSteward }: KeptMember, isMember: boolean): boolean {
  return (isHeadless || isCurrentSteward) && !isMember;
}

/** What a look found of the cohort of a promise, which has no member on this node. */
export interface LookedUp {
  readonly promisee: Rank;
  readonly living: Charter | undefined;
  /** Most of its voters are up and do not know it: asked where `mayHaveEnded`. */
  readonly isForgotten?: boolean;
}

/**
 * The guardians know another cohort, which ranks lower. Either they have yet to hear of this one, or it has ended unknown to them, or its
 * rank is not known here: only its voters can tell.
 */
export function mayHaveEnded(promisee: Rank, living: Charter | undefined): boolean {
  return living !== undefined && isOtherThan(living, promisee) && !isDeposedBy(living, promisee);
}

/** Why promises are let go. */
export interface Ending {
  readonly living: Charter;
  /** Else they would not be the living cohort's, whatever its steward says. */
  readonly isDeposed: boolean;
}

/** L2: looks at the cohorts that this node has promised something to. */
export class PromiseeLook {
  /** Those that the last look found gone. */
  #suspects: ReadonlySet<GroupId> = new Set();

  /**
   * Which of them are to be let go, each with the charter that holds. `looked`: those whose charter was looked up this time; the others of `all`
   * stay as suspect as they were.
   */
  judge(all: ReadonlySet<GroupId>, looked: readonly LookedUp[]): ReadonlyMap<GroupId, Ending> {
    const released = new Map<GroupId, Ending>();
    const suspects = new Set([...this.#suspects].filter((group) => all.has(group)));
    for (const { promisee, living, isForgotten } of looked) {
      const { group } = promisee;
      const isDeposed = living !== undefined && isDeposedBy(living, promisee);
      const isGone = isDeposed || (isForgotten === true && mayHaveEnded(promisee, living));
      if (!isGone || living === undefined) suspects.delete(group);
      else if (suspects.has(group)) released.set(group, { living, isDeposed });
      else suspects.add(group);
    }
    this.#suspects = suspects;
    return released;
  }
}
