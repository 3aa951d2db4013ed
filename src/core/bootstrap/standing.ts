/**
 * A Raft member's `Standing`: whether it may act for its cohort once Raft has elected it leader. Raft alone
 * cannot decide that, because it knows nothing of other lineages or of an unfinished bootstrap.
 *
 * The rules F5, F6, R1 and R3 are in docs/internals/protocols/bootstrap.md.
 */
import { unreachable } from "../../model/assert.ts";

export type Standing =
  /**
   * The member was created in this agent run, and no leader has written to its log since. The member may lead
   * the first term once the bootstrap node allows that (F5).
   */
  | { readonly kind: "founded-here" }
  /**
   * If elected, the member must check the directory first.
   * - `founding`: no leader has written, and the user may have been told that the creation failed (F6).
   * - `lineage`: the member is from an earlier agent run, and other nodes may have recovered the deployment
   *   since (R3).
   */
  | { readonly kind: "to-be-confirmed"; readonly of: "founding" | "lineage" }
  | { readonly kind: "confirmed" }
  /**
   * Another lineage has won, so any change that the member's lineage accepted would be lost (R1). `before` is
   * the standing to restore if the member's lineage wins after all.
   */
  | { readonly kind: "yielding"; readonly before: Standing }
  /**
   * An operation for this member failed. Until the agent restarts, the member receives, sends and writes
   * nothing.
   */
  | { readonly kind: "set-aside"; readonly reason: string };

export type StandingEvent =
  /** The member's log has a leader's command, committed or not, or its bootstrap is known to have succeeded. */
  | "written"
  /** A leader has contacted the member, or the directory has allowed the member to lead. */
  | "vouched-for"
  | "yields"
  | "holds";

/** Returns a new member's standing. `isWritten` is true if its log has more than the initial snapshot. */
export function firstStanding(member: {
  readonly isBootstrapping: boolean;
  readonly isWritten: boolean;
}): Standing {
  if (member.isBootstrapping) return { kind: "founded-here" };
  return { kind: "to-be-confirmed", of: member.isWritten ? "lineage" : "founding" };
}

export function standingAfter(standing: Standing, event: StandingEvent): Standing {
  if (standing.kind === "set-aside") return standing;
  if (standing.kind === "yielding") {
    if (event === "holds") return standing.before;
    return event === "yields"
      ? standing
      : { kind: "yielding", before: standingAfter(standing.before, event) };
  }
  switch (event) {
    case "written":
      return isUntouched(standing) ? { kind: "confirmed" } : standing;
    case "vouched-for":
      // Until the first write, every leader of a new cohort must check the directory itself.
      return isUntouched(standing) ? standing : { kind: "confirmed" };
    case "yields":
      return { kind: "yielding", before: standing };
    case "holds":
      return standing;
    default:
      return unreachable(event);
  }
}

/** Returns true if no leader has written anything, so deleting the member loses nothing. */
export function isUntouched(standing: Standing): boolean {
  if (standing.kind === "yielding") return isUntouched(standing.before);
  return (
    standing.kind === "founded-here" || (standing.kind === "to-be-confirmed" && standing.of === "founding")
  );
}

/** F6, R3: returns true if the member may lead a term after the first one without checking the directory. */
export function isConfirmed(standing: Standing): boolean {
  return standing.kind === "yielding" ? isConfirmed(standing.before) : standing.kind === "confirmed";
}
