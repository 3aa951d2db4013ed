/**
 * A member's surviving cohort state, including uncommitted log entries. Used for recovery after quorum loss.
 */
import { applyCommand } from "../../../core/cohort/log/apply.ts";
import { bootstrapIndex } from "../../../model/cohort/cohort-record.ts";
import type { CohortState } from "../../../core/cohort/state.ts";
import type { LogDump } from "../../../core/consensus/consensus-machine.ts";
import type { StoredState } from "../../../core/consensus/entry-log.ts";
import { branchOf } from "../../../model/cohort/ancestry.ts";
import { commandOf } from "./log-encoding.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";

/**
 * `term` and `index` are those of the member's last log entry, committed or not. Recovery compares them to
 * find the newest state.
 */
export interface SurvivingState {
  readonly term: number;
  readonly index: number;
  /** Index of the last entry that the member knows to be committed. */
  readonly decided: number;
  readonly state: CohortState;
  /** The last committed spec version, if the other voters may replace the later versions in `state`. */
  readonly committedVersion?: number;
}

export function survivingStateOf(
  applied: CohortState,
  { term, index, decided, entries }: LogDump,
): SurvivingState {
  let state = applied;
  let committedVersion = branchOf(applied).specVersion;
  for (const entry of entries) {
    const command = entry.index > state.index ? commandOf(entry) : undefined;
    if (command !== undefined) ({ state } = applyCommand(state, command, entry.index, sha256Hex));
    if (entry.index <= decided) committedVersion = branchOf(state).specVersion;
  }
  // A leader sends entries before it syncs them, so an uncommitted entry may be on this member alone.
  const mayBeReplaced = branchOf(state).specVersion > committedVersion;
  return { term, index, decided, state, ...(mayBeReplaced && { committedVersion }) };
}

/** Returns true if the log has more than the bootstrap snapshot and the empty entries of elected leaders. */
export function isPastBootstrap({ snapshot, entries }: Pick<StoredState, "snapshot" | "entries">): boolean {
  if ((snapshot?.index ?? 0) > bootstrapIndex) return true;
  return entries.some((entry) => entry.kind !== "normal" || entry.data.byteLength > 0);
}
