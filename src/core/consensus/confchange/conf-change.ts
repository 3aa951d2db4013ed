import type { MemberId } from "../entry.ts";

/**
 * One step of a Raft membership change. An "update" step leaves the configuration unchanged, and only carries
 * new information about a group member.
 */
export interface MemberChange {
  readonly kind: "add-voter" | "add-learner" | "remove" | "update";
  readonly member: MemberId;
}

/**
 * A Raft membership change as stored in the log. A single step with the transition "auto" takes effect
 * directly (Raft dissertation 4.1). Any other change goes through a joint configuration (Raft paper 6). With
 * "auto" or "implicit", the group exits the joint configuration automatically. With "explicit", the group
 * exits only when an "auto" change without steps is proposed.
 */
export interface ConfChange {
  readonly transition: "auto" | "implicit" | "explicit";
  readonly changes: readonly MemberChange[];
  /** Opaque to consensus; handed back when the change is applied. */
  readonly context: Uint8Array;
}

export const leaveJointChange: ConfChange = { transition: "auto", changes: [], context: new Uint8Array(0) };

/** How a change is carried out. */
export type ChangeProcedure =
  { kind: "simple" } | { kind: "leave-joint" } | { kind: "enter-joint"; autoLeave: boolean };

export function procedureOf(change: ConfChange): ChangeProcedure {
  if (change.transition === "auto" && change.changes.length === 0) return { kind: "leave-joint" };
  if (change.transition === "auto" && change.changes.length === 1) return { kind: "simple" };
  return { kind: "enter-joint", autoLeave: change.transition !== "explicit" };
}
