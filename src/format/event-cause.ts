/** The shown texts of events and of other stored causes. */
import type { WatchLine } from "../model/watch/stream.ts";
import {
  parseEvent,
  parseExit,
  eventReason,
  isCause,
  parseCause,
  parseField,
} from "../model/causes/parse.ts";
import { showCause, showCauses } from "../model/causes/show.ts";
import type { HistoryEvent, HistoryKind } from "../model/cohort/event.ts";
import { withVolumeNames } from "./volume-names.ts";

const kindLabels: ReadonlyMap<string, string> = new Map(
  Object.entries({
    founded: "recovered",
    met: "merged",
    called: "scheduling",
    broken: "lost",
    stayed: "not-moved",
    steward: "leader",
    "handing-over": "handover",
    unplaceable: "unschedulable",
    placeable: "schedulable",
  } satisfies Partial<Record<HistoryKind, string>>),
);

/** Event kinds whose stored cause uses the plural "replicas" even for a count of 1. */
const kindsWithCount: ReadonlySet<string> = new Set(["declared", "scaled", "deleted"]);

/** Adds `reason` and `message` to an event that lacks them. Redact the event first. */
export function withReason(event: HistoryEvent): HistoryEvent {
  return event.reason === undefined
    ? { ...event, reason: eventReason(event), message: formatCause(event) }
    : event;
}

/** Applies `withReason` to the event in a line of the watch stream. */
export function withEventReason(line: WatchLine): WatchLine {
  return "event" in line && "is" in line ? { ...line, is: withReason(line.is) } : line;
}

/** Returns an event's cause in plain English. Unknown text, such as a newer release's, is returned unchanged. */
export function formatCause(event: Pick<HistoryEvent, "kind" | "cause">): string {
  // The event for a met dependency also lists the others, and only those are obstacles.
  const causes = parseEvent(event).filter(
    ({ code }) => event.kind !== "unplaceable" || code !== "dependency-reached",
  );
  const shown = showCauses(causes);
  return kindsWithCount.has(event.kind) ? shown.replace(/(?<=^| )1 replicas\b/, "1 replica") : shown;
}

/**
 * Like `formatCause`, for a cause that is stored outside the history, such as why a version or a run failed,
 * or why a replica exited.
 */
export function formatReason(text: string): string {
  return withVolumeNames(showCause(parseCause(text)));
}

/** Like `formatReason`, for an exit cause that may begin with the name of a container. */
export function formatExitReason(text: string): string {
  return showCause(parseExit(text));
}

/** Joins and rewords the stored reasons why a deployment or its update is not scheduled. */
export function formatSchedulingReasons(lines: readonly string[]): string {
  return withVolumeNames(showCauses(parseField("causes", lines.join("; "))));
}

/**
 * Rewords only a shortage of CPU or memory. Use this function for text that the API has yet to redact,
 * because redaction matches the stored wording of all other scheduling reasons.
 */
export function formatShortage(line: string): string {
  return parseField("causes", line)
    .map((one) =>
      one.code === "nodes-refused" && isCause(one.fields.reasons, "shortage") ? showCause(one) : one.text,
    )
    .join("; ");
}

/** Returns whether the event ends a replacement, because the replica that it was to replace is back. */
export function isCancellation({ kind, cause }: Pick<HistoryEvent, "kind" | "cause">): boolean {
  return kind === "broken" && isCause(cause, "original-returned", "slot-taken");
}

/** Returns the label of an event's kind in text output. */
export function formatKind(event: Pick<HistoryEvent, "kind" | "cause">): string {
  return isCancellation(event) ? "cancelled" : (kindLabels.get(event.kind) ?? event.kind);
}
