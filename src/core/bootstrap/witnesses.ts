/**
 * The witness check before an exclusive deployment is created (rule F10 in
 * docs/internals/protocols/bootstrap.md). Without this check, each side of a network partition could create a
 * cohort with the same name, and both would run the deployment.
 *
 * The witnesses are the nodes that would store the cohort record if every node were up. A majority of them
 * must respond, because a witness knows of any existing cohort. The witness lists must also give this side a
 * quorum, which only one side can have (docs/internals/protocols/witnesses.md).
 */
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { epochOf, type GroupId, type NodeId } from "../../model/ids.ts";
import type { ReservationStatus } from "./reservation.ts";

export type WitnessResponse =
  /**
   * `new`: the node knows no cohort, but has just joined and may not have the cohort records yet. Such a
   * node does not count as a witness.
   */
  | { readonly node: NodeId; readonly kind: "silent" | "new" | "none" }
  /** The node knows this active cohort. */
  | { readonly node: NodeId; readonly kind: "cohort"; readonly group: GroupId };

export interface WitnessResult {
  /** Sorted nearest node first. */
  readonly responses: readonly WitnessResponse[];
  /** The silent machines of the witness lists, if those lists give this side no quorum. */
  readonly missing?: readonly NodeId[] | undefined;
  /** The other cohorts for which a node has reserved the name (rule F12). */
  readonly rivals?: readonly ReservationStatus[];
}

type WitnessObstacle =
  { readonly kind: "unwitnessed"; readonly silent: readonly NodeId[] } | { readonly kind: "rival" };

export function knownCohorts(responses: readonly WitnessResponse[]): readonly GroupId[] {
  return responses.flatMap((response) => (response.kind === "cohort" ? [response.group] : []));
}

/** Returns the unresponsive witnesses, or none if a majority has responded. */
export function missingWitnesses({ responses, missing }: WitnessResult, count: number): readonly NodeId[] {
  if (missing !== undefined) return missing;
  const witnesses = responses.filter(({ kind }) => kind !== "new").slice(0, count);
  const silent = witnesses.filter(({ kind }) => kind === "silent").map(({ node }) => node);
  return 2 * silent.length < witnesses.length ? [] : silent;
}

/** Returns the reason why the witnesses do not allow a creation now, apart from the cohorts that they know. */
export function obstacleIn(result: WitnessResult, count: number): WitnessObstacle | undefined {
  const missing = missingWitnesses(result, count);
  if (missing.length > 0) return { kind: "unwitnessed", silent: missing };
  const rival = result.rivals?.find(({ kind }) => kind !== "ended");
  if (rival === undefined) return undefined;
  const silent = rival.kind === "pending" ? rival.silent : [];
  return silent.length > 0 ? { kind: "unwitnessed", silent } : { kind: "rival" };
}

/**
 * Returns true if the witnesses know a rival cohort that was created first, so that the given cohort must be
 * rolled back without asking the directory. Returns false, and lets the directory decide, in two cases:
 * - A witness also knows the given cohort, so a user may have been told that the creation succeeded.
 * - The rival has an earlier epoch, so the rival was deleted or is the given cohort's ancestor.
 */
export function hasEarlierRival({ group, epoch }: CohortRecord, known: readonly GroupId[]): boolean {
  return !known.includes(group) && known.some((other) => epochOf(other) >= epoch);
}
