/**
 * A member's standing: what it may do with its cohort once Raft has made it the leader. Raft knows nothing of other lineages, nor of a
 * sponsor that never finished.
 *
 * The rules F5, F6, R1 and R3 are in docs/internals/protocols/bootstrap.md.
 */
import { unreachable } from "../../model/assert.ts";

export type Standing =
  /** In this life of the agent, and no steward has written since. It may lead the founding term at its sponsor's word (F5). */
  | { readonly kind: "founded-here" }
  /**
   * Elected, it asks the guardians first. Of the founding: no steward has written, and users may have been told that nothing was founded
   * (F6). Of the lineage: an earlier life of the agent had it, and others may have founded the deployment anew (R3).
   */
  | { readonly kind: "to-be-confirmed"; readonly of: "founding" | "lineage" }
  | { readonly kind: "confirmed" }
  /** Another lineage holds: what this one took would end with it (R1). `before`: its standing, should it hold after all. */
  | { readonly kind: "yielding"; readonly before: Standing }
  /** Something failed on its behalf: this life of the agent takes, says and writes nothing for it. */
  | { readonly kind: "set-aside"; readonly reason: string };

export type StandingNews =
  /** A steward's command is in its log, committed or not. */
  | "written"
  /** A steward has spoken to it, or the guardians have let it lead. */
  | "vouched-for"
  | "yields"
  | "holds";

/** Of a member as it is made. `isWritten`: its log has more than the founding. */
export function firstStanding(member: {
  readonly isFounding: boolean;
  readonly isWritten: boolean;
}): Standing {
  if (member.isFounding) return { kind: "founded-here" };
  return { kind: "to-be-confirmed", of: member.isWritten ? "lineage" : "founding" };
}

export function standingAfter(standing: Standing, news: StandingNews): Standing {
  if (standing.kind === "set-aside") return standing;
  if (standing.kind === "yielding") {
    if (news === "holds") return standing.before;
    return news === "yields" ? standing : { kind: "yielding", before: standingAfter(standing.before, news) };
  }
  switch (news) {
    case "written":
      return isUntouched(standing) ? { kind: "confirmed" } : standing;
    case "vouched-for":
      // Until something is written each steward of a founding asks for itself.
      return isUntouched(standing) ? standing : { kind: "confirmed" };
    case "yields":
      return { kind: "yielding", before: standing };
    case "holds":
      return standing;
    default:
      return unreachable(news);
  }
}

/** No steward has written anything, so that nothing is lost when the member is forgotten. */
export function isUntouched(standing: Standing): boolean {
  if (standing.kind === "yielding") return isUntouched(standing.before);
  return (
    standing.kind === "founded-here" || (standing.kind === "to-be-confirmed" && standing.of === "founding")
  );
}

/** F6, R3: elected in a later term than that of the founding, it leads without a word of the guardians. */
export function isConfirmed(standing: Standing): boolean {
  return standing.kind === "yielding" ? isConfirmed(standing.before) : standing.kind === "confirmed";
}
