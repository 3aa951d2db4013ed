/**
 * Positions that order a deployment's states, and their encoding as version strings. A version string is a
 * watch client's resume token, not a version of the deployment's template.
 */
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { GroupId } from "../../model/ids.ts";

/** Identifies one lineage (Raft group) of a deployment. */
export interface Origin {
  /**
   * The epoch at which a user created the deployment. Recovered lineages inherit this value, so a re-created
   * deployment sorts after every recovered lineage of the deleted deployment.
   */
  readonly firstEpoch: number;
  readonly epoch: number;
  readonly lineage: string;
}

export interface Position extends Origin {
  readonly index: number;
}

/**
 * The directory's tombstone for a cohort. `isMajority` means that at least half of the directory nodes
 * responded.
 */
export interface Tombstone extends Origin {
  readonly isMajority: boolean;
}

/** Returns the random part of a group id. */
export function lineageIn(group: GroupId): string {
  return group.slice(group.lastIndexOf(".") + 1);
}

export function originOf(
  { group, epoch }: Pick<CohortRecord, "group" | "epoch">,
  first: { readonly epoch: number } | undefined,
): Origin {
  return { firstEpoch: first?.epoch ?? epoch, epoch, lineage: lineageIn(group) };
}

/**
 * Returns a positive number if `a` is later than `b`. Positions in two different lineages can tie, and only
 * the cohort record can break such a tie.
 */
export function comparePositions(a: Position, b: Position): number {
  if (a.lineage === b.lineage) return a.index - b.index;
  return a.firstEpoch - b.firstEpoch || a.epoch - b.epoch;
}

/**
 * Returns whether the tombstone applies to the lineage `one`, which is undefined if unknown. A tombstone
 * never applies to a deployment that was created later.
 */
export function isCoveredByTombstone(one: Origin | undefined, tombstone: Tombstone): boolean {
  if (one === undefined) return tombstone.isMajority;
  if (one.lineage === tombstone.lineage || one.firstEpoch < tombstone.firstEpoch) return true;
  return one.firstEpoch === tombstone.firstEpoch && tombstone.isMajority;
}

export function versionOf({ firstEpoch, epoch, index, lineage }: Position, digest: string): string {
  return `${firstEpoch}.${epoch}.${index}-${lineage}-${digest}`;
}

/** Parses a version string. Returns undefined if it is malformed. */
export function parseVersion(
  version: string,
): { readonly position: Position; readonly digest: string } | undefined {
  const parts = /^(\d{1,15})\.(\d{1,15})\.(\d{1,15})-(\w+)-(\w+)$/.exec(version);
  if (parts === null) return undefined;
  const [, firstEpoch, epoch, index, lineage = "", digest = ""] = parts;
  const position = { firstEpoch: Number(firstEpoch), epoch: Number(epoch), index: Number(index), lineage };
  return { position, digest };
}
