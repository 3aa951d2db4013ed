/** Functions that interpret the voters' responses to a poll. */
import type { VoterWord } from "./protocol.ts";

/** Returns true if the cohort has a leader. Other cohorts must then not adopt its promises. */
export function isLedBy(words: readonly VoterWord[]): boolean {
  return words.includes("leads") || words.includes("leads-without-asker");
}

/** Counts the voters that are up and do not know the cohort. */
export function strangersIn(words: readonly VoterWord[]): number {
  return words.filter((word) => word === "unknown-group").length;
}

/** Returns true if the cohort can never elect a leader again. `words` must have an entry for every voter. */
export function isForgottenBy(words: readonly VoterWord[]): boolean {
  return strangersIn(words) > words.length / 2;
}
