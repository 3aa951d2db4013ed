import type { MemberId } from "../entry.ts";

/** "pending" means that the missing votes can still decide either way. */
export type VoteResult = "pending" | "lost" | "won";

/**
 * Returns the greatest index that a majority of `voters` has stored, where `acked` gives each voter's match
 * index. Returns infinity for no voters, so that in a joint quorum an empty voter set never limits the commit
 * index.
 */
export function majorityCommitted(
  voters: ReadonlySet<MemberId>,
  acked: (voter: MemberId) => number | undefined,
): number {
  if (voters.size === 0) return Number.POSITIVE_INFINITY;
  const indexes = [...voters].map((voter) => acked(voter) ?? 0).sort((a, b) => b - a);
  return indexes[Math.floor(voters.size / 2)] ?? 0;
}

/**
 * Returns the outcome of an election among `voters`. An empty set counts as won, so that in a joint quorum an
 * empty voter set never blocks an election.
 */
export function majorityVote(
  voters: ReadonlySet<MemberId>,
  votes: ReadonlyMap<MemberId, boolean>,
): VoteResult {
  if (voters.size === 0) return "won";
  let granted = 0;
  let missing = 0;
  for (const voter of voters) {
    const vote = votes.get(voter);
    if (vote === undefined) missing++;
    else if (vote) granted++;
  }
  const needed = Math.floor(voters.size / 2) + 1;
  if (granted >= needed) return "won";
  return granted + missing >= needed ? "pending" : "lost";
}
