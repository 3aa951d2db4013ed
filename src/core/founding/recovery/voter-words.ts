/** What the words of a cohort's voters come to. */
import type { VoterWord } from "./protocol.ts";

/** So that it is not for others to take what is promised to the cohort. */
export function isLedBy(words: readonly VoterWord[]): boolean {
  return words.includes("leads") || words.includes("leads-without-asker");
}

/** Voters that are up and do not know the cohort. */
export function strangersIn(words: readonly VoterWord[]): number {
  return words.filter((word) => word === "unknown-group").length;
}

/** Nobody can lead the cohort again. `words`: of all its voters. */
export function isForgottenBy(words: readonly VoterWord[]): boolean {
  return strangersIn(words) > words.length / 2;
}
