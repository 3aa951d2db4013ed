/**
 * The status of a cohort for which witnesses have reserved a name (rule F12 in
 * docs/internals/protocols/bootstrap.md).
 */
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { Reservation } from "../../model/fleet/witness.ts";
import { epochOf, type NodeId } from "../../model/ids.ts";
import type { VoterResponse } from "./recovery/protocol.ts";

export type ReservationStatus =
  /** The directory has a live record of the deployment, which protects the name from now on. */
  | { readonly kind: "published" }
  /** The cohort was deleted, or can never elect a leader. */
  | { readonly kind: "ended" }
  /** The cohort may be running. `silent` has its unresponsive voters, unless a majority of the voters responds. */
  | { readonly kind: "pending"; readonly silent: readonly NodeId[] };

/** Returns undefined if the directory has no record, or only one from before the reservation. */
export function statusByRecord(
  { group }: Reservation,
  record: Pick<CohortRecord, "epoch" | "deleted"> | undefined,
): ReservationStatus | undefined {
  if (record === undefined || record.epoch < epochOf(group)) return undefined;
  return { kind: record.deleted ? "ended" : "published" };
}

/**
 * A majority of the voters had the cohort on disk before its name was reserved. The cohort has therefore ended if
 * half of them no longer know it, or have left the fleet (`isGone`).
 */
export function statusByVoters(
  { voters }: Reservation,
  responses: readonly VoterResponse[],
  isGone: (voter: NodeId) => boolean,
): ReservationStatus {
  const remaining = voters.filter((voter, at) => !isGone(voter) && responses[at] !== "unknown-group");
  if (2 * remaining.length <= voters.length) return { kind: "ended" };
  const silent = remaining.filter((voter) => responses[voters.indexOf(voter)] === "silent");
  return { kind: "pending", silent: 2 * (remaining.length - silent.length) > voters.length ? [] : silent };
}
