/** Text about the copies of replicated volumes, for the CLI and the dashboards. */
import {
  activeCopies,
  availableCopies,
  secondCopyProblem,
  type ViewWithCopies,
} from "../model/problems/copies-diagnosis.ts";
import type { CopiesView } from "../model/storage/replication.ts";
import { joined } from "./counting.ts";
import { formatAge } from "./duration.ts";
import { formatBytes } from "./bytes.ts";
import { withheld } from "../model/permissions/redaction.ts";
import { sanitize } from "../model/sanitize.ts";
import type { DifferenceView } from "../model/storage/verification.ts";
import type { CopyView, OneCopySymptom } from "../model/problems/deployment-problem.ts";
import { formatReplicaOn, isHolderName, wordedFor } from "./volume-names.ts";

/** Returns the copies for display. Without a leader, even a copy that was current may have become outdated. */
export function displayedCopies({ copies, isStale }: CopiesView): readonly CopyView[] {
  return isStale === true ? copies.map((copy) => ({ ...copy, state: "unknown" })) : copies;
}

export function formatOneCopy(symptom: OneCopySymptom, subject: string): string {
  const { second, cause } = symptom;
  return `one current copy: ${formatSecondCopy(second, cause && wordedFor(subject, cause))} (${formatReplicaOn(subject, symptom)})`;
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

/** Returns a line for each slot, with its copies, the machines that it depends on, and its last comparison. */
export function formatCopies(
  view: ViewWithCopies & { readonly name: string },
  nowMs: number,
): readonly string[] {
  const { copies: slots = [] } = view;
  const active = activeCopies(view);
  return slots.map((slot) => {
    const which = slots.length === 1 ? "" : `replica ${slot.replica}: `;
    const copies = displayedCopies(slot).map((copy) => `${copy.nodeName} (${formatCopyState(copy, nowMs)})`);
    if (slot.isStale === true) return `${which}${copies.join(", ")}; only a leader knows which are current`;
    // With one available copy, the diagnosis reports the problem. With none, the problem may be stale.
    const isUndiagnosed =
      active.includes(slot) && availableCopies(slot).length > 1 && slot.replacement === undefined;
    const problem = isUndiagnosed || slot.isUnusable === true ? secondCopyProblem(slot) : undefined;
    return [
      `${which}${copies.join(", ")}`,
      active.includes(slot) ? formatDependence(slot, view.name) : [],
      formatVerification(slot, nowMs),
      problem === undefined ? [] : wordedFor(view.name, problem),
    ]
      .flat()
      .join("; ");
  });
}

/** Says what each of two differing copies holds. */
export function formatDifference(difference: DifferenceView): string {
  const [first, second] = difference.nodeNames;
  const start = `the copies on ${first} and ${second} differ`;
  if (difference.kind === "blocks")
    return `${start} in ${formatBytes(difference.bytes)}: both received the same writes, so one is damaged`;
  return `${start}: their histories have split, as after a restore from a snapshot; only ${second} has ${formatSplitWrites(difference)}, and only ${first} has its own later writes`;
}

/** Names the writes that only the second of two copies has. A copy that runs alone does not date its writes. */
export function formatSplitWrites({
  restoredMs,
  laterMs,
}: Extract<DifferenceView, { kind: "history" }>): string {
  const from = restoredMs === 0 ? "the split" : formatCopyTime(restoredMs);
  return `the writes from ${from} until at least ${formatCopyTime(laterMs)}`;
}

/** Returns a phrase with the files to check, or none if the files are unknown or withheld. */
export function formatDifferingFiles({ difference }: Pick<CopiesView, "difference">): readonly string[] {
  const files =
    difference?.kind === "blocks" ? difference.differingFiles.filter((file) => file !== withheld) : [];
  return files.length === 0 ? [] : [`files to check include ${sanitize(files.join(", "))}`];
}

/** Returns phrases about the last comparison of the copies, and about a requested one. */
export function formatVerification(slot: CopiesView, nowMs: number): readonly string[] {
  const { endedMs, error, isRequested } = slot.verification ?? {};
  const result =
    error !== undefined ? "the comparison failed" : slot.difference === undefined ? "verified" : "compared";
  return [
    endedMs === undefined ? "not verified yet" : `${result} ${formatAge(nowMs - endedMs)} ago`,
    ...formatDifferingFiles(slot),
    ...(isRequested === true ? ["a comparison is requested"] : []),
  ];
}

export function formatDependence(slot: CopiesView, subject: string): string {
  const who = isHolderName(subject) ? "the volume" : "the replica";
  const { stopsWithout } = slot;
  if (availableCopies(slot).length === 0) return "no current copy is available";
  if (stopsWithout.length === 0 && slot.difference !== undefined) return "a failover may use a damaged copy";
  // Whether the secondary has room for the replica depends on other deployments, which `ps` checks.
  const data = isHolderName(subject) ? who : "the data";
  if (stopsWithout.length === 0) return `${data} survives the loss of any one machine`;
  return `${who} stops if ${stopsWithout.length === 1 ? "" : "one of "}${joined(stopsWithout)} is lost`;
}

/** Formats the copies for a table, such as `n1+n2(syncing)`. A name without a note has a current copy. */
export function formatBriefCopies(slots: readonly CopiesView[]): string {
  const brief = ({ nodeName, state, isNodeUp }: CopyView): string => {
    const notes = [...(state === "current" ? [] : [state]), ...(isNodeUp ? [] : ["down"])];
    return notes.length === 0 ? nodeName : `${nodeName}(${notes.join()})`;
  };
  return [...new Set(slots.map((slot) => displayedCopies(slot).map(brief).join("+")))].join();
}

/** Formats a wall-clock time for a note, such as `2026-03-01 12:00:05 UTC`. */
export function formatCopyTime(wallMs: number): string {
  return `${new Date(wallMs).toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

export function formatUsers(names: readonly string[]): string {
  return names.length === 0 ? "no known user" : `used by ${names.join(", ")}`;
}
