/**
 * Tracks how the lineages of one deployment descend from one another through recoveries. The spec version
 * keeps counting across a recovery, so comparing each lineage with their last common version shows which of
 * them changed the spec.
 */
import { creationEpochOf, type Ancestor, type Ancestry, type Charter } from "./charter.ts";
import type { GroupId } from "../ids.ts";
import type { InstanceReport } from "./promise.ts";
import { omitUndefined } from "../omit-undefined.ts";

/** A cohort's record of the other lineages. */
export interface Relations extends Ancestry {
  /**
   * Lineages that lost to this one and were merged into it, each with the newest spec version that was
   * merged.
   */
  readonly met: readonly Ancestor[];
}

export interface Branch extends Ancestor {
  readonly line: readonly Ancestor[];
}

/** A replica that runs for another lineage. */
export interface HeldInstance {
  readonly replica: number;
  readonly templateHash: string;
  readonly report: InstanceReport;
}

/** Returns the lineage of a state. A deletion counts as one more spec version. */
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

/** Returns whether the directory record of this same lineage has a change that the state lacks. */
export function lacksDeclared(
  { status, specVersion }: BranchState,
  { deleted, declaration }: Charter,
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

/** Returns the ancestor list for a cohort that is recovered from this one. */
export function lineAfter({ line, group, specVersion }: Branch): readonly Ancestor[] {
  return [...line, { group, specVersion }].slice(-rememberedMax);
}

export function withMerged(relations: Relations | undefined, one: Ancestor): Relations {
  const { line = [], met = [], first } = relations ?? {};
  const others = met.filter(({ group }) => group !== one.group);
  return {
    ...omitUndefined({ first }),
    line,
    met: [...others, { group: one.group, specVersion: one.specVersion }].slice(-rememberedMax),
  };
}

/** Returns the earlier groups whose promises this cohort has inherited. */
export function groupsBefore(relations: Relations | undefined): readonly GroupId[] {
  return relations === undefined ? [] : [...relations.line, ...relations.met].map(({ group }) => group);
}

type Descent = Pick<Charter, "group" | "ancestry">;

/**
 * Returns whether the lineage `one` belongs to the same deployment as the winning lineage `holding`. Returns
 * false if the deployment was deleted and created again in between, which makes the replicas of `one`
 * obsolete. `before` lists the groups whose promises `one` inherited. Comparing current epochs is not enough,
 * because a cohort also raises its epoch when it wins against another lineage.
 */
export function isRelated(one: Descent, before: readonly GroupId[], holding: Descent): boolean {
  const theirs = new Set(groupsOf(holding));
  const hasCommonGroup = [...groupsOf(one), ...before].some((group) => theirs.has(group));
  return hasCommonGroup || creationEpochOf(one) >= creationEpochOf(holding);
}

function groupsOf({ group, ancestry }: Descent): readonly GroupId[] {
  const { first, line = [] } = ancestry ?? {};
  return [group, ...[first ?? [], line].flat().map((one) => one.group)];
}
