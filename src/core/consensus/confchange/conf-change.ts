/** Decides whether a configuration change is simple, or enters or leaves a joint configuration. */
import type { ConfChange } from "../entry.ts";

export const leaveJointChange: ConfChange = { transition: "auto", changes: [], context: new Uint8Array(0) };

/** How a change is carried out. */
export type ChangeProcedure =
  { kind: "simple" } | { kind: "leave-joint" } | { kind: "enter-joint"; autoLeave: boolean };

export function procedureOf(change: ConfChange): ChangeProcedure {
  if (change.transition === "auto" && change.changes.length === 0) return { kind: "leave-joint" };
  if (change.transition === "auto" && change.changes.length === 1) return { kind: "simple" };
  return { kind: "enter-joint", autoLeave: change.transition !== "explicit" };
}
