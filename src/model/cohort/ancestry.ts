/**
 * Relations between the lineages of one deployment that were recovered from one another. The spec version
 * keeps counting across a recovery, so comparing two versions shows on which side a change was made.
 */
import { creationEpochOf, type Ancestor, type Ancestry, type Charter } from "./charter.ts";
import type { GroupId } from "../ids.ts";
import type { InstanceReport } from "./promise.ts";
import { omitUndefined } from "../omit-undefined.ts";

/** A cohort's record of the other lineages. */
export interface Relations extends Ancestry {
  /** Lineages that yielded to this one, each with the newest spec version that was merged from it. */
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

/** The number of lineages that are remembered. A node that missed more than these is treated as unrelated. */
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

export function hasMet(relations: Relations | undefined, one: Ancestor): Relations {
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
 * Returns false if the deployment was deleted between the two lineages, so that everything of `one` is
 * obsolete. `before` lists the groups whose promises `one` inherited. Epochs alone cannot decide this: a
 * cohort that wins against others raises its epoch, and its recoveries continue from there.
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
