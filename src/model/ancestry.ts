/**
 * Lineages of one deployment that were founded anew from one another, and what each of them knows of the others.
 * The version of the spec counts on from one to the next, so two numbers say on which side something was declared.
 */
import { declaredIn, type Ancestor, type Ancestry, type Charter } from "./charter.ts";
import type { GroupId } from "./ids.ts";
import type { InstanceReport } from "./promise.ts";

/** What a cohort keeps of the lineages beside its own. */
export interface Relations extends Ancestry {
  /** Those that yielded to this one, each with the newest version of the spec that was taken in from there. */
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

/** The lineage of a state. A deletion is a declaration as well. */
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

/** The guardians know of a declaration in this very lineage that its state does not have. */
export function lacksDeclared(
  { status, specVersion }: BranchState,
  { deleted, declaration }: Charter,
): boolean {
  return status === "active" && (deleted || (declaration?.specVersion ?? 0) > specVersion);
}

/** Lineages that are remembered: who was away for longer than all of these is a stranger. */
const rememberedMax = 8;

/** The newest version of the spec that both have in common; 0 for two that nobody founded anew from one another. */
export function commonVersion(a: Branch, b: Branch): number {
  const theirs = new Map([...b.line, b].map(({ group, specVersion }) => [group, specVersion]));
  const last = [...a.line, a].findLast(({ group }) => theirs.has(group));
  return last === undefined ? 0 : Math.min(last.specVersion, theirs.get(last.group) ?? 0);
}

/** The line of a cohort that is founded anew from this one. */
export function lineAfter({ line, group, specVersion }: Branch): readonly Ancestor[] {
  return [...line, { group, specVersion }].slice(-rememberedMax);
}

export function hasMet(relations: Relations | undefined, one: Ancestor): Relations {
  const { line = [], met = [], first } = relations ?? {};
  const others = met.filter(({ group }) => group !== one.group);
  return {
    ...(first === undefined ? {} : { first }),
    line,
    met: [...others, { group: one.group, specVersion: one.specVersion }].slice(-rememberedMax),
  };
}

/** Groups whose promises are this cohort's. */
export function groupsBefore(relations: Relations | undefined): readonly GroupId[] {
  return relations === undefined ? [] : [...relations.line, ...relations.met].map(({ group }) => group);
}

type Descent = Pick<Charter, "group" | "ancestry">;

/**
 * Else the deployment was deleted between the two, and nothing of `one` is wanted any more. `before`: the groups whose promises it has.
 * Epochs alone do not tell, for a cohort that holds against others raises its own, and what is founded anew from it begins there.
 */
export function isRelated(one: Descent, before: readonly GroupId[], holding: Descent): boolean {
  const theirs = new Set(groupsOf(holding));
  const hasCommonGroup = [...groupsOf(one), ...before].some((group) => theirs.has(group));
  return hasCommonGroup || declaredIn(one) >= declaredIn(holding);
}

function groupsOf({ group, ancestry }: Descent): readonly GroupId[] {
  const { first, line = [] } = ancestry ?? {};
  return [group, ...[first ?? [], line].flat().map((one) => one.group)];
}
