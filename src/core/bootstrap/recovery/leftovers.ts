/**
 * Rules for stale state: the Raft members of superseded, deleted or half-created cohorts, and promises to
 * such cohorts. A node that was unreachable is not told that a cohort has ended. Each node therefore scans
 * for stale state (leftover-scanner.ts), and uses this file to decide what to do.
 *
 * The rules L1, L2, L4, L5, F9 and A9 are in docs/internals/protocols/bootstrap.md.
 */
import {
  compareCohortRecords,
  rankOfRecord,
  compareRanks,
  isDeposedBy,
  isOtherThan,
  type CohortRecord,
  type Rank,
} from "../../../model/cohort/cohort-record.ts";
import type { GroupId, NodeId } from "../../../model/ids.ts";
import { descendantsOf } from "./kept-quorum.ts";

/** A local Raft member's view of its cohort. */
export interface KeptMember {
  readonly record: CohortRecord;
  readonly isLeader: boolean;
  /**
   * True if the member may act as leader. A newly elected leader may still need confirmation that its lineage
   * is the current one.
   */
  readonly isCurrentLeader: boolean;
  /** True if the member knows no leader. */
  readonly isLeaderless: boolean;
  /** True if no leader has written to the log, so deleting the member loses nothing. */
  readonly isUntouched: boolean;
}

export type Verdict =
  | "keep"
  | "drop"
  /** The directory has lost the cohort's record. */
  | "publish"
  /** Another lineage has won permanently. */
  | "stand-down"
  /** Poll the voters, and drop the member if `isFailedBootstrap`. */
  | "ask-voters"
  /** Poll the leader, and drop the member if `isRemovedFromCohort`. */
  | "ask-leader";

/** Decides what to do with a local Raft member. `living` is the deployment's current cohort record. */
export function judgeMember(member: KeptMember, living: CohortRecord | undefined, self: NodeId): Verdict {
  const { record, isLeader, isCurrentLeader, isLeaderless, isUntouched } = member;
  if (living === undefined || compareCohortRecords(living, record) < 0) {
    if (isLeader) return isCurrentLeader ? "publish" : "keep";
    return isUntouched ? "ask-voters" : "keep";
  }
  if (living.group !== record.group) return "stand-down";
  // A voter with a rolled-back disk can split a cohort into two halves, each with a leader. The leader that
  // is not a voter in the cohort record must give way (rule L4).
  const isOtherHalf = isCurrentLeader && !living.deleted && !living.voters.includes(self);
  if (!isLeaderless && !isOtherHalf) return "keep";
  if (living.deleted) return "drop";
  return living.voters.includes(self) ? "keep" : "ask-leader";
}

/**
 * L5: returns true if the leader failed before it published a committed deletion or epoch. `committed` is the record
 * of the member's applied state. The cohort may never elect another leader.
 */
export function isUnpublished(
  committed: CohortRecord,
  { isLeaderless }: KeptMember,
  living: CohortRecord | undefined,
): boolean {
  if (!isLeaderless || living === undefined) return false;
  const groups = [living.group, ...descendantsOf(living).map(({ ancestor }) => ancestor.group)];
  return groups.includes(committed.group) && compareRanks(rankOfRecord(committed), rankOfRecord(living)) > 0;
}

/**
 * F9: returns true if the cohort's bootstrap cannot have succeeded. `strangers` is the number of other voters
 * that do not know the cohort.
 */
export function isFailedBootstrap({ record, isUntouched }: KeptMember, strangers: number): boolean {
  return isUntouched && strangers >= record.voters.length / 2;
}

/** Returns true if the directory has no record of the member's epoch, and none of a live deployment. */
export function isUnrecorded({ record }: KeptMember, living: CohortRecord | undefined): boolean {
  return living === undefined || (living.deleted && living.epoch < record.epoch);
}

/**
 * A9: returns true if the cohort record names this cohort, but the cohort has no leader. The caller must
 * then check whether the voters have lost their state.
 */
export function mayBeForgotten(
  { record, isLeaderless }: KeptMember,
  living: CohortRecord | undefined,
): living is CohortRecord {
  return living?.group === record.group && !living.deleted && isLeaderless;
}

/**
 * L1, L4: returns true if the leader does not list this node as a member and has sent nothing since the poll.
 */
export function isRemovedFromCohort(
  { isLeaderless, isCurrentLeader }: KeptMember,
  isMember: boolean,
): boolean {
  return (isLeaderless || isCurrentLeader) && !isMember;
}

/** A scan's result for a cohort that has a promise but no Raft member on this node. */
export interface LookedUp {
  readonly cohortRef: Rank;
  readonly living: CohortRecord | undefined;
  /** True if most voters are up and do not know the cohort. Only checked if `mayHaveEnded`. */
  readonly isForgotten?: boolean;
}

/**
 * Returns true if the directory names a different cohort that does not supersede `promisee`. There are three
 * possible causes: the directory does not know `promisee` yet, `promisee` ended without the directory's
 * knowledge, or this node's data about the precedence of `promisee` is outdated. Only the voters of
 * `promisee` can tell which applies.
 */
export function mayHaveEnded(cohortRef: Rank, living: CohortRecord | undefined): boolean {
  return living !== undefined && isOtherThan(living, cohortRef) && !isDeposedBy(living, cohortRef);
}

/** The reason for releasing a cohort's promises. */
export interface ReleaseReason {
  readonly living: CohortRecord;
  /**
   * True if the cohort in `living` supersedes the cohort that holds the promises. If false, the promises are
   * released without being offered to the leader of `living`.
   */
  readonly isDeposed: boolean;
}

/**
 * Tracks, across scans, the cohorts to which this node has made promises. A promise is released only when two
 * consecutive scans find its cohort gone (rule L2).
 */
export class StalePromiseTracker {
  /** Cohorts that the previous scan found to be gone. */
  #suspects: ReadonlySet<GroupId> = new Set();

  /**
   * Returns the cohorts whose promises must be released, each with the current cohort record. `results` has
   * the cohorts that this scan looked up. The other cohorts in `all` keep their suspect status.
   */
  judge(all: ReadonlySet<GroupId>, results: readonly LookedUp[]): ReadonlyMap<GroupId, ReleaseReason> {
    const released = new Map<GroupId, ReleaseReason>();
    const suspects = new Set([...this.#suspects].filter((group) => all.has(group)));
    for (const { cohortRef, living, isForgotten } of results) {
      const { group } = cohortRef;
      const isDeposed = living !== undefined && isDeposedBy(living, cohortRef);
      const isGone = isDeposed || (isForgotten === true && mayHaveEnded(cohortRef, living));
      if (!isGone || living === undefined) suspects.delete(group);
      else if (suspects.has(group)) released.set(group, { living, isDeposed });
      else suspects.add(group);
    }
    this.#suspects = suspects;
    return released;
  }
}
