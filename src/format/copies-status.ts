/** Text about the copies of replicated volumes, for the CLI and the dashboards. */
import {
  activeCopies,
  availableCopies,
  type CopyView,
  growthProblems,
  type OneCopySymptom,
  type ViewWithCopies,
} from "../model/problems/copies-diagnosis.ts";
import type { CopiesView } from "../model/storage/replication.ts";
import { joined } from "./counting.ts";
import { formatAge } from "./duration.ts";

/** Returns the copies for display. Without a leader, even a copy that was current may have become outdated. */
export function displayedCopies({ copies, isStale }: CopiesView): readonly CopyView[] {
  return isStale === true ? copies.map((copy) => ({ ...copy, state: "unknown" })) : copies;
}

export function formatOneCopy({ replica, nodeName, second, cause }: OneCopySymptom): string {
  return `one current copy: ${formatSecondCopy(second, cause)} (replica ${replica} on ${nodeName})`;
}

function formatSecondCopy(second: CopyView | undefined, cause: string | undefined): string {
  if (second === undefined) return cause ?? "no machine has a second copy yet";
  if (!second.isNodeUp) return `${second.nodeName} is down`;
  return `the copy on ${second.nodeName} is ${second.state}${cause === undefined ? "" : `: ${cause}`}`;
}

/** Formats the end of the status of a replica that waits for its only current copy. */
export function formatOutdatedOn({ outdatedOn }: { readonly outdatedOn?: readonly string[] }): string {
  return outdatedOn === undefined ? "" : `; the data on ${joined(outdatedOn)} is outdated`;
}

/** Formats a copy's role and state, such as `secondary, outdated for 3m, machine down`. */
export function formatCopyState(
  { isPrimary, state, isNodeUp, outdatedSinceMs }: CopyView,
  nowMs: number,
): string {
  const age =
    state === "outdated" && outdatedSinceMs !== undefined ? ` for ${formatAge(nowMs - outdatedSinceMs)}` : "";
  return `${isPrimary ? "primary" : "secondary"}, ${state}${age}${isNodeUp ? "" : ", machine down"}`;
}

/** Returns a line for each slot, with its copies and the machines that it depends on. */
export function formatCopies(view: ViewWithCopies, nowMs: number): readonly string[] {
  const { copies: slots = [] } = view;
  const active = activeCopies(view);
  return slots.map((slot) => {
    const which = slots.length === 1 ? "" : `replica ${slot.replica}: `;
    const copies = displayedCopies(slot).map((copy) => `${copy.nodeName} (${formatCopyState(copy, nowMs)})`);
    if (slot.isStale === true) return `${which}${copies.join(", ")}; only a leader knows which are current`;
    // With one available copy, the diagnosis reports the problem. With none, the problem may be stale.
    const isUndiagnosed = availableCopies(slot).length > 1 && growthProblems(slot).length === 0;
    const problem = isUndiagnosed || slot.isUnusable === true ? (slot.problem ?? []) : [];
    return [
      `${which}${copies.join(", ")}`,
      ...(active.includes(slot) ? [formatDependence(slot), problem] : []),
    ]
      .flat()
      .join("; ");
  });
}

export function formatDependence(slot: CopiesView): string {
  const { stopsWithout } = slot;
  if (availableCopies(slot).length === 0) return "no current copy is available";
  if (stopsWithout.length === 0) return "the replica survives the loss of any one machine";
  return `the replica stops if ${stopsWithout.length === 1 ? "" : "one of "}${joined(stopsWithout)} is lost`;
}

/** Formats the copies for a table, such as `n1+n2(syncing)`. A name without a note has a current copy. */
export function formatBriefCopies(slots: readonly CopiesView[]): string {
  const brief = ({ nodeName, state, isNodeUp }: CopyView): string => {
    const notes = [...(state === "current" ? [] : [state]), ...(isNodeUp ? [] : ["down"])];
    return notes.length === 0 ? nodeName : `${nodeName}(${notes.join()})`;
  };
  return [...new Set(slots.map((slot) => displayedCopies(slot).map(brief).join("+")))].join();
}
