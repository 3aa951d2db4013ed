/**
 * Parses the facts that a history event has only in its `cause` text. The text is stable enough to match,
 * because all releases must write identical histories. If a cause is not recognized, the timeline is less
 * detailed but still correct.
 */
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { requestedRestartCause, haltCause } from "../../model/cohort/promise.ts";
import { formatCause, formatExitReason } from "../event-cause.ts";

export function isDeath({ kind, heardMs, cause }: HistoryEvent): boolean {
  return (
    kind === "broken" &&
    (heardMs === undefined ? cause.endsWith(" is dead") : !cause.endsWith(" has left the fleet"))
  );
}

/** Returns whether the event starts a rolling update, which lasts until an `updated` event. */
export function beginsUpdate({ kind, cause }: HistoryEvent): boolean {
  return kind === "resumed" || (kind === "declared" && cause.includes(" replicas of "));
}

export function isRestart({ kind, cause }: HistoryEvent): boolean {
  return kind === "declared" && cause.startsWith("restart of ");
}

/**
 * For a start event, returns how the previous process exited, unless that process was stopped on purpose. The
 * first restart is immediate, so no `backoff` event records the exit before it.
 */
export function previousExit({ kind, cause }: HistoryEvent): string | undefined {
  if (kind !== "starting" && kind !== "running") return undefined;
  const end = /^(ended|exited) with /.test(cause) ? cause : /^restart \d+: (.*)/s.exec(cause)?.[1];
  return end?.endsWith(requestedRestartCause) === true || end?.endsWith(haltCause) === true ? undefined : end;
}

export function hasEndedBadly({ kind, cause }: HistoryEvent): boolean {
  return kind === "completed" && /with [1-9]|killed/.test(cause);
}

/**
 * Returns the event's cause, or "" if the cause says no more than the event's kind. Drops the restart count,
 * so that repeated restarts have the same text.
 */
export function causeDetail(event: HistoryEvent): string {
  return /^(reported|admitted by the node|restart \d+)$/.test(event.cause)
    ? ""
    : formatCause(event).replace(/^restart \d+: /, "");
}

/** Joins a subject and an exit cause into a sentence, such as `replica 0 exited with 1`. */
export function formatExit(who: string, cause: string): string {
  const shown = formatExitReason(cause);
  return `${who}${/^(exited|ended|was) /.test(shown) ? "" : " failed:"} ${shown}`;
}
