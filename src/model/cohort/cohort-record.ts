/**
 * The cohort record: a small record on the directory nodes through which any node finds a
 * cohort.
 */
import type { Exposure } from "../network/reach.ts";
import type { JobState } from "../jobs/job-state.ts";
import { epochOf, type DeploymentId, type GroupId, type NodeId } from "../ids.ts";
import type { Pin } from "../images/pin.ts";
import type { DeploymentSpec, ReplicaTemplate } from "../deployment/spec.ts";

const lineageLength = 8;

/** Index of the bootstrap snapshot: the log's first entry follows it. */
export const bootstrapIndex = 1;

/** How long a directory node reserves a name for the record that has claimed it. */
export const claimMs = 5_000;

/** Maximum number of groups in `CohortRecord.series`. */
export const seriesMax = 9;

/** Maximum number of IDs in `CohortRecord.requests`. */
export const tombstoneRequestsMax = 16;

export interface CohortRecord {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  /** The name of the cohort's document, so that an unavailable document can be listed. */
  readonly documentName?: string;
  readonly group: GroupId;
  /**
   * Incremented each time the deployment's cohort is created or recovered. A higher epoch supersedes a lower
   * one.
   */
  readonly epoch: number;
  /** Incremented for each change of this record within the epoch. */
  readonly version: number;
  readonly founder: NodeId;
  readonly voters: readonly NodeId[];
  /** True once the deployment is deleted. The record is then a tombstone that prevents its resurrection. */
  readonly deleted: boolean;
  /** In a tombstone: the longest lease under which a replica may still run, if that is longer than `leaseMs`. */
  readonly longestLeaseMs?: number;
  /** In a tombstone: the IDs of the newest applied requests. */
  readonly requests?: readonly string[];
  /**
   * The deployments of this name that were each created on the tombstone of the one before, by their first groups:
   * the one that began the series, and then this deployment's latest predecessors. Absent in epoch 1, and in old
   * stored records.
   */
  readonly series?: readonly GroupId[];
  /**
   * The lineages of the deleted predecessor, if that was a recovered cohort. A member of one of them can tell from its
   * spec version whether the deletion has discarded a change.
   */
  readonly priorLine?: readonly Ancestor[];
  /** Set if the cohort was recovered from the surviving members of an earlier cohort. */
  readonly ancestry?: Ancestry;
  /**
   * The spec from which the deployment can be recovered if all nodes of its cohort are lost. Undefined if the
   * spec is too large.
   */
  readonly declaration?: RecordDeclaration;
  /** Without `declaration`: the programs in the spec, so that a lost deployment can leave their indexes. */
  readonly programNames?: readonly string[];
}

/** The origin of a recovered cohort. */
export interface Ancestry {
  /**
   * The lineage that a user originally created. Lineages are ranked by this origin first, so that a recovery
   * cannot override a creation or deletion that the recovering node did not know about. Undefined once a
   * majority has decided that the recovered lineage wins.
   */
  readonly first?: Lineage;
  /** The earlier lineages, oldest first. */
  readonly line: readonly Ancestor[];
}

export interface Ancestor {
  readonly group: GroupId;
  /** The newest spec version of this ancestor that the next lineage knows. */
  readonly specVersion: number;
  /** For a store: the version of the last write that the next lineage knows. Absent in old stored records. */
  readonly storeVersion?: number;
  /** The voters at the time of the recovery. Absent in old stored records. */
  readonly voters?: readonly NodeId[];
  /**
   * Set if the recovering node saw the voters fail, and found no uncommitted declaration. A later spec version of
   * this ancestor then wins, as long as the recovered cohort has no change of its own.
   */
  readonly isComplete?: true;
}

export interface RecordDeclaration {
  readonly spec: DeploymentSpec;
  readonly templateHash: string;
  readonly pins?: readonly Pin[];
  readonly specVersion: number;
  /** Wall-clock time at which the deployment was created. */
  readonly declaredMs: number;
  /** The rollback target, present while the current version may still fail. */
  readonly fallback?: Fallback;
  /** For jobs: past and due runs. */
  readonly job?: JobState;
  /** As in `CohortState`. */
  readonly unnamedData?: readonly string[];
  /** Set while `CohortState` has `unconfirmedIndex`. */
  readonly isUnconfirmed?: true;
}

/** The last version that ran successfully. `successor` identifies the current version. */
export interface Fallback {
  readonly version: number;
  readonly declaredMs: number;
  readonly templateHash: string;
  readonly template: ReplicaTemplate;
  readonly exposure?: Exposure;
  readonly pins?: readonly Pin[];
  readonly successor: { readonly version: number; readonly declaredMs: number };
}

/** The fields that distinguish the lineages of one deployment and decide which one wins. */
export type Lineage = Pick<CohortRecord, "epoch" | "founder" | "group">;

/**
 * The fields that decide which lineage wins if a deployment has several (see `compareRanks`). The fields
 * appear in cohort records, and in a leader's messages to replicas' nodes and endpoint subscribers.
 */
export interface Rank {
  readonly group: GroupId;
  readonly epoch: number;
  /**
   * The node that created the Raft group. Undefined in an old stored promise, in which case `first` is
   * unknown too.
   */
  readonly founder?: NodeId;
  /** As in `Ancestry`. */
  readonly first?: Lineage | undefined;
  readonly deleted?: boolean;
}

/**
 * Compares two lineages. The result is negative if `b` outranks `a`. Directory nodes, cohort members,
 * replicas' nodes and endpoint subscribers all use this one order.
 *
 * The original, user-created lineages are compared first, so that a recovery does not raise a cohort's rank
 * against an unrelated cohort. Among cohorts with the same origin, a deleted one wins, because a recovery
 * that did not know of the deletion must not undo it. The cohorts' own lineages are compared last.
 */
export function compareRanks(a: Rank, b: Rank): number {
  const deletion = Number(a.deleted === true) - Number(b.deleted === true);
  if (a.founder === undefined || b.founder === undefined) return a.epoch - b.epoch || deletion;
  const [ofA, ofB] = [
    { group: a.group, epoch: a.epoch, founder: a.founder },
    { group: b.group, epoch: b.epoch, founder: b.founder },
  ];
  return compareLineages(a.first ?? ofA, b.first ?? ofB) || deletion || compareLineages(ofA, ofB);
}

export function rankOfRecord({ group, epoch, founder, ancestry, deleted }: CohortRecord): Rank {
  return { group, epoch, founder, first: ancestry?.first, deleted };
}

/**
 * Compares cohort records by rank, then by record version. The result is negative if `b` supersedes `a`.
 * Rank comes first, so an outranked lineage cannot win by updating its record before its members learn that
 * it was outranked.
 */
export function compareCohortRecords(a: CohortRecord, b: CohortRecord): number {
  return compareRanks(rankOfRecord(a), rankOfRecord(b)) || a.version - b.version;
}

/** Returns whether the record is a tombstone or belongs to another cohort. */
export function isOtherThan(living: CohortRecord, { group }: Pick<Rank, "group">): boolean {
  return living.deleted || living.group !== group;
}

/**
 * Returns whether the cohort record `living` requires the cohort to shut down, because the deployment was
 * deleted or another lineage won.
 */
export function isDeposedBy(living: CohortRecord, cohort: Rank): boolean {
  return isOtherThan(living, cohort) && compareRanks(cohort, rankOfRecord(living)) <= 0;
}

/** Returns the original, user-created lineage, which is compared first when cohorts are ranked. */
export function firstOf(record: CohortRecord): Lineage {
  return record.ancestry?.first ?? record;
}

/**
 * Returns the epoch in which a user created the deployment. The record's own epoch may be higher, after a
 * recovery or a win against another lineage.
 */
export function creationEpochOf(one: Pick<CohortRecord, "group" | "ancestry">): number {
  const { first, line = [] } = one.ancestry ?? {};
  // `first.epoch` is too high if the first cohort had won against another lineage.
  return epochOf(first?.group ?? line[0]?.group ?? one.group);
}

/** Returns whether the cohort was recovered from `group`, directly or through other recoveries. */
export function isDescendant({ ancestry }: Pick<CohortRecord, "ancestry">, group: GroupId): boolean {
  return ancestry?.line.some((ancestor) => ancestor.group === group) === true;
}

/**
 * Orders two lineages. The higher epoch wins. Next, the lineage whose creation reached more nodes wins, so
 * that a partitioned node cannot take a deployment name from the rest of its fleet. Remaining ties go to the
 * lower id of the creating node (`founder`), and then to the lower group id.
 */
function compareLineages(a: Lineage, b: Lineage): number {
  if (a.epoch !== b.epoch) return a.epoch - b.epoch;
  const [ofA, ofB] = [reachDigitOf(a), reachDigitOf(b)];
  if (ofA !== ofB) return ofA < ofB ? 1 : -1;
  if (a.founder !== b.founder) return a.founder < b.founder ? 1 : -1;
  if (a.group !== b.group) return a.group < b.group ? 1 : -1;
  return 0;
}

/** Returns a key that orders the lineages of one epoch as `compareCohortRecords` does. The lower key wins. */
export function lineageOf(lineage: Lineage): string {
  const { founder, group } = lineage;
  return `${reachDigitOf(lineage)}.${founder.slice(0, 8)}.${group.slice(-lineageLength)}`;
}

/**
 * Returns the digit of the group id that encodes how many nodes were reached when the group was created. See
 * `groupIdOf`.
 */
function reachDigitOf({ group }: Lineage): string {
  return group.at(-lineageLength) ?? "";
}
