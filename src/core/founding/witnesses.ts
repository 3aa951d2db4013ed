/**
 * F10: whether an exclusive deployment may be founded here. On both sides of a cut two cohorts of one name could be, and both would run
 * it. So most of its witnesses have to answer, the nodes that would keep its charter if every machine were up: two sides cannot both have
 * most of them, and a witness knows of a cohort that there is.
 */
import type { Charter } from "../../model/charter.ts";
import { epochOf, type GroupId, type NodeId } from "../../model/ids.ts";

export type Testimony =
  /** `new`: it knows no cohort, but has joined a moment ago and may not have been told yet. It is no witness. */
  | { readonly node: NodeId; readonly kind: "silent" | "new" | "none" }
  /** The living cohort that it knows. */
  | { readonly node: NodeId; readonly kind: "cohort"; readonly group: GroupId };

export function knownCohorts(testimonies: readonly Testimony[]): readonly GroupId[] {
  return testimonies.flatMap((said) => (said.kind === "cohort" ? [said.group] : []));
}

/** The silent witnesses, unless most have answered. `testimonies`: the nearest node first. */
export function missingWitnesses(testimonies: readonly Testimony[], count: number): readonly NodeId[] {
  const witnesses = testimonies.filter(({ kind }) => kind !== "new").slice(0, count);
  const silent = witnesses.filter(({ kind }) => kind === "silent").map(({ node }) => node);
  return 2 * silent.length < witnesses.length ? [] : silent;
}

/**
 * Another cohort came before this founding, whatever the guardians say. It is left to them where this one was published as well, for a
 * user may have been told so, and where the other one is of an earlier epoch: deleted since, or the ancestor of this one.
 */
export function isForestalled({ group, epoch }: Charter, known: readonly GroupId[]): boolean {
  return !known.includes(group) && known.some((other) => epochOf(other) >= epoch);
}
