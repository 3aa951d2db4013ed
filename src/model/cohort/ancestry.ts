/**
 * Tracks how the lineages of one deployment descend from one another through recoveries. The spec version is
 * not reset by a recovery. Comparing two lineages with their last common spec version therefore shows which
 * of them changed the spec.
 */
import {
  creationEpochOf,
  seriesMax,
  type Ancestor,
  type Ancestry,
  type CohortRecord,
} from "./cohort-record.ts";
import { epochOf, groupIdOf, shortId, type DeploymentId, type GroupId, type NodeId } from "../ids.ts";
import type { InstanceReport } from "./promise.ts";
import { omitUndefined } from "../omit-undefined.ts";

/** The other lineages of the deployment that a cohort knows of. */
export interface Relations extends Ancestry {
  /**
   * Lineages that were outranked by this cohort's lineage and merged into it, each with the newest spec
   * version that was merged.
   */
  readonly met: readonly MergedLineage[];
}

interface MergedLineage extends Ancestor {
  /** The declaration that was merged last. */
  readonly handover?: Handover;
}

/** Identifies the declaration that a member of a losing lineage hands over (rule R10). */
export interface Handover {
  readonly digest: string;
  /** Other members may have different declarations under later spec versions. */
  readonly committedVersion: number;
}

/** Returns the start of the request ID with which a node hands over its member of a losing lineage. */
export function handoverPrefix(node: NodeId, group: GroupId): string {
  return `met/${shortId(node)}/${group.slice(-12)}/`;
}

export interface Branch extends Ancestor {
  readonly line: readonly Ancestor[];
}

/** A replica that runs for another lineage. */
export interface HeldInstance {
  readonly replica: number;
  readonly templateHash: string;
  /** The completion of a job's attempt. Absent before protocol 7. */
  readonly completion?: number;
  /** See `fixedConfigsDigest`. Absent before protocol 7. */
  readonly configsDigest?: string;
  readonly report: InstanceReport;
}

/** Returns the lineage of a cohort's state. A deletion counts as one more spec version. */
export function branchOf({ group, specVersion, status, relations }: BranchState): Branch {
  const isDeleted = status !== "active";
  return { group, specVersion: specVersion + (isDeleted ? 1 : 0), line: relations?.line ?? [] };
}

export interface BranchState {
  readonly group: GroupId;
  readonly specVersion: number;
  readonly status: "active" | "deleting" | "deleted";
  readonly relations: Relations | undefined;
}

/**
 * Returns whether the cohort record has a deletion or a newer spec that the cohort's state lacks. Both
 * must belong to the same lineage.
 */
export function lacksDeclared(
  { status, specVersion }: BranchState,
  { deleted, declaration }: CohortRecord,
): boolean {
  return status === "active" && (deleted || (declaration?.specVersion ?? 0) > specVersion);
}

/**
 * Maximum number of ancestors, and of merged lineages, that a cohort remembers. An older lineage is treated
 * as unrelated.
 */
const rememberedMax = 8;

/** Returns the newest spec version that both lineages share, or 0 if they have no common ancestor. */
export function commonVersion(a: Branch, b: Branch): number {
  const theirs = new Map([...b.line, b].map(({ group, specVersion }) => [group, specVersion]));
  const last = [...a.line, a].findLast(({ group }) => theirs.has(group));
  return last === undefined ? 0 : Math.min(last.specVersion, theirs.get(last.group) ?? 0);
}

/** Returns the ancestor list for a cohort that is recovered from the given lineage. */
export function lineAfter({ line, ...last }: Branch): readonly Ancestor[] {
  return [...line, last].slice(-rememberedMax);
}

export function withMerged(relations: Relations | undefined, one: MergedLineage): Relations {
  const { line = [], met = [], first } = relations ?? {};
  const others = met.filter(({ group }) => group !== one.group);
  return {
    ...omitUndefined({ first }),
    line,
    met: [...others, one].slice(-rememberedMax),
  };
}

/** Returns the earlier Raft groups whose promises the cohort has inherited. */
export function groupsBefore(relations: Relations | undefined): readonly GroupId[] {
  return relations === undefined ? [] : [...relations.line, ...relations.met].map(({ group }) => group);
}

type Descent = Pick<CohortRecord, "group" | "ancestry" | "series">;

/**
 * Returns whether the lineage `one` merges into the winning lineage `holding`. Returns
 * false if the deployment was deleted and created again in between, which makes the replicas of `one`
 * obsolete. `before` lists the Raft groups whose promises `one` inherited. Creation epochs are compared
 * instead of current epochs, because a cohort also raises its epoch when it outranks another lineage. A higher
 * epoch alone does not make a deployment the successor of another.
 */
export function isRelated(one: Descent, before: readonly GroupId[], holding: Descent): boolean {
  if (hasCommonGroup([...groupsOf(one), ...before], holding)) return true;
  const areSeriesKnown = [one, holding].every(isSeriesKnown);
  return (
    creationEpochOf(one) >= creationEpochOf(holding) || (areSeriesKnown && !isSameOrSuccessor(holding, one))
  );
}

/** Returns whether the predecessors are known. A creation in epoch 1 has none, and an old record may omit them. */
export function isSeriesKnown(one: Descent): boolean {
  return one.series !== undefined || creationEpochOf(one) === 1;
}

/**
 * Returns whether `later` is the same deployment as `one`, or was created after the deletion of `one`. Only then does
 * the tombstone of `later` delete `one` (rule R5). Both sides of a partition can continue one series, so its first
 * group decides only for a deployment that is older than the remembered predecessors.
 */
export function isSameOrSuccessor(later: Descent, one: Descent): boolean {
  const { series = [] } = later;
  const groups = groupsOf(one);
  if (hasCommonGroup(groups, later) || series.some((group) => groups.includes(group))) return true;
  const [first, oldest] = series;
  if (first?.endsWith(anyLineage) === true && creationEpochOf(one) <= epochOf(first)) return true;
  if (series.length < seriesMax || oldest === undefined) return false;
  return one.series?.[0] === first && epochOf(firstGroupOf(one)) < epochOf(oldest);
}

/** Returns whether the record is the tombstone of this Raft group, or of a cohort that was recovered from it. */
export function isTombstoneOf(record: CohortRecord, group: GroupId): boolean {
  return record.deleted && groupsOf(record).includes(group);
}

/** Returns the series of the deployment that is created on this tombstone. */
export function seriesAfter(tombstone: Descent): readonly GroupId[] {
  const series = [...new Set([...(tombstone.series ?? []), firstGroupOf(tombstone)])];
  return series.length > seriesMax ? series.toSpliced(1, 1) : series;
}

/** In a series, stands for all cohorts up to its epoch. */
const anyLineage = "00000000";

/** Returns the series of a restored deployment, which replaces every earlier one. A backup names no Raft groups. */
export function restoredSeries(deployment: DeploymentId, epoch: number): readonly GroupId[] {
  return [groupIdOf(deployment, epoch - 1, anyLineage)];
}

function firstGroupOf({ group, ancestry }: Descent): GroupId {
  return ancestry?.line[0]?.group ?? group;
}

export type Origin = Pick<CohortRecord, "epoch" | "series"> & { readonly group?: GroupId };

/** Returns whether an earlier cohort of this name may still have leases. The first cohort of a series follows none. */
export function hasPredecessor({ epoch, group, series }: Origin): boolean {
  return epoch > (group !== undefined && series?.[0] === group ? epochOf(group) : 1);
}

function hasCommonGroup(groups: readonly GroupId[], other: Descent): boolean {
  return groupsOf(other).some((group) => groups.includes(group));
}

function groupsOf({ group, ancestry }: Descent): readonly GroupId[] {
  const { first, line = [] } = ancestry ?? {};
  return [group, ...[first ?? [], line].flat().map((one) => one.group)];
}
