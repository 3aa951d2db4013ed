/** The small record at the guardians that lets anyone find a cohort. */
import type { JobState } from "./jobs/job-state.ts";
import { epochOf, type DeploymentId, type GroupId, type NodeId } from "./ids.ts";
import type { Pin } from "./images/pin.ts";
import type { DeploymentSpec, ReplicaTemplate } from "./spec.ts";

const lineageLength = 8;

export interface Charter {
  readonly deployment: DeploymentId;
  readonly namespace: string;
  readonly name: string;
  readonly group: GroupId;
  /** Counts foundings of this deployment's cohort; a greater epoch deposes a smaller one. */
  readonly epoch: number;
  /** Counts changes of this charter within the epoch. */
  readonly version: number;
  readonly founder: NodeId;
  readonly voters: readonly NodeId[];
  /** True once the deployment is deleted: the tombstone that keeps it from coming back. */
  readonly deleted: boolean;
  /** Of a cohort that was founded anew from what was left of another one. */
  readonly ancestry?: Ancestry;
  /** From which the deployment can be founded anew when no member of its cohort is left; undefined where it is too large. */
  readonly declaration?: CharterDeclaration;
}

/** Where a cohort comes from that was founded anew. */
export interface Ancestry {
  /**
   * The lineage that a user founded. Beside others that come from the same one a cohort is ordered by epoch, beside all others by this:
   * who founds anew knows nothing of what was founded or deleted elsewhere meanwhile. Undefined once a majority has decided that this
   * lineage holds.
   */
  readonly first?: Lineage;
  /** The lineages before this one, the oldest first. */
  readonly line: readonly Ancestor[];
}

export interface Ancestor {
  readonly group: GroupId;
  /** The newest version of the spec that its successor knows. */
  readonly specVersion: number;
}

export interface CharterDeclaration {
  readonly spec: DeploymentSpec;
  readonly templateHash: string;
  readonly pins?: readonly Pin[];
  readonly specVersion: number;
  /** Wall clock when the deployment was first declared. */
  readonly declaredMs: number;
  /** While the declared version may fail. */
  readonly fallback?: Fallback;
  /** Of a job: what has run, and what is due. */
  readonly job?: JobState;
}

/** The last version that ran, and the number of the declared one. */
export interface Fallback {
  readonly version: number;
  readonly declaredMs: number;
  readonly templateHash: string;
  readonly template: ReplicaTemplate;
  readonly pins?: readonly Pin[];
  readonly successor: { readonly version: number; readonly declaredMs: number };
}

/** What tells the lineages of one deployment apart, and which of them wins. */
export type Lineage = Pick<Charter, "epoch" | "founder" | "group">;

/** What says where a cohort stands among those of its deployment. Charters have it, and what stewards tell holders and followers. */
export interface Rank {
  readonly group: GroupId;
  readonly epoch: number;
  /** Undefined in a promise that 0.1.0 stored: then `first` is not known either. */
  readonly founder?: NodeId;
  /** As in `Ancestry`. */
  readonly first?: Lineage | undefined;
  readonly deleted?: boolean;
}

/**
 * The one order of lineages: guardians keep, members yield, holders let go and followers follow by it. Negative when `a` yields to `b`.
 *
 * The lineages that users founded count first, so that a cohort gains nothing by being founded anew. Of those that come from one lineage a
 * deleted one wins: a deletion is older than what was founded anew without knowing of it. Then the cohorts' own lineages count.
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

export function rankOfCharter({ group, epoch, founder, ancestry, deleted }: Charter): Rank {
  return { group, epoch, founder, first: ancestry?.first, deleted };
}

/**
 * Negative when `a` yields to `b`: by rank, then by version.
 * So a lineage that has lost stays lost however much it is changed by members that have not heard of it yet.
 */
export function compareCharters(a: Charter, b: Charter): number {
  return compareRanks(rankOfCharter(a), rankOfCharter(b)) || a.version - b.version;
}

/** The charter is of another cohort, or a tombstone. */
export function isOtherThan(living: Charter, { group }: Pick<Rank, "group">): boolean {
  return living.deleted || living.group !== group;
}

/** By this charter of the guardians the cohort is over: deleted, or another lineage holds. */
export function isDeposedBy(living: Charter, cohort: Rank): boolean {
  return isOtherThan(living, cohort) && compareRanks(cohort, rankOfCharter(living)) <= 0;
}

/** The lineage by which a cohort stands beside those that it is not related to. */
export function firstOf(charter: Charter): Lineage {
  return charter.ancestry?.first ?? charter;
}

/** The epoch in which a user founded the lineage: that of the charter also grows when a cohort holds against others. */
export function declaredIn(one: Pick<Charter, "group" | "ancestry">): number {
  const { first, line = [] } = one.ancestry ?? {};
  return first?.epoch ?? epochOf(line[0]?.group ?? one.group);
}

/** Whether a cohort was founded anew from what was left of this one, be it by way of others. */
export function isDescendant({ ancestry }: Pick<Charter, "ancestry">, group: GroupId): boolean {
  return ancestry?.line.some((ancestor) => ancestor.group === group) === true;
}

/**
 * By epoch; then the one founded by more nodes wins, so that a node that was cut off does not take a name from the rest of its fleet; then
 * the lower founder id, then the lower group id.
 */
function compareLineages(a: Lineage, b: Lineage): number {
  if (a.epoch !== b.epoch) return a.epoch - b.epoch;
  const [ofA, ofB] = [reachDigitOf(a), reachDigitOf(b)];
  if (ofA !== ofB) return ofA < ofB ? 1 : -1;
  if (a.founder !== b.founder) return a.founder < b.founder ? 1 : -1;
  if (a.group !== b.group) return a.group < b.group ? 1 : -1;
  return 0;
}

/** Orders the lineages of one epoch as `compareCharters` does; the lower one wins. */
export function lineageOf(lineage: Lineage): string {
  const { founder, group } = lineage;
  return `${reachDigitOf(lineage)}.${founder.slice(0, 8)}.${group.slice(-lineageLength)}`;
}

/** See `groupIdOf`. */
function reachDigitOf({ group }: Lineage): string {
  return group.at(-lineageLength) ?? "";
}
