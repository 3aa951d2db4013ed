/**
 * Functions that interpret the responses of a cohort's voters when the recovery machine asks them who leads.
 */
import type { VoterResponse } from "./protocol.ts";

/** Returns true if the cohort has a leader. */
export function anyHasLeader(responses: readonly VoterResponse[]): boolean {
  return responses.includes("leads") || responses.includes("leads-without-asker");
}

/** Returns true if the cohort must not yield yet. Other cohorts must then not adopt this cohort's promises. */
export function mayWin(responses: readonly VoterResponse[]): boolean {
  return anyHasLeader(responses) || responses.includes("kept-quorum");
}

/** Counts the voters that are up and do not know the cohort. */
export function countUnknownGroup(responses: readonly VoterResponse[]): number {
  return responses.filter((response) => response === "unknown-group").length;
}

/** Returns true if the cohort can never elect a leader again. `responses` must have an entry for every voter. */
export function isForgottenBy(responses: readonly VoterResponse[]): boolean {
  return countUnknownGroup(responses) > responses.length / 2;
}
