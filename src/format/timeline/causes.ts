/**
 * The facts that a history event has only in its cause. If a cause is unknown, the timeline is less detailed but
 * still correct.
 */
import type { CauseCode } from "../../model/causes/table.ts";
import { findCause, isCause, parseCause } from "../../model/causes/parse.ts";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import { formatCause, formatExitReason } from "../event-cause.ts";

export function isDeath({ kind, heardMs, cause }: HistoryEvent): boolean {
  return (
    kind === "broken" && (heardMs === undefined ? isCause(cause, "node-dead") : !isCause(cause, "node-left"))
  );
}

/** Returns whether the event starts a rolling update, which lasts until an `updated` event. */
export function beginsUpdate({ kind, cause }: HistoryEvent): boolean {
  return (
    kind === "resumed" ||
    (kind === "declared" &&
      isCause(cause, "new-version", "restart", "new-image", "new-config", "rollback", "change-adopted"))
  );
}

/** Returns whether the node has stopped the replica because of its volumes. */
export function isStoppedForData({ cause }: HistoryEvent): boolean {
  return isCause(cause, "stopped-for-move", "stopped-for-restore", "volume-unavailable", "volume-converting");
}

export function isRestart({ kind, cause }: HistoryEvent): boolean {
  return kind === "declared" && isCause(cause, "restart");
}

/**
 * For a start event, returns how the previous process exited, unless that process was stopped on purpose. The
 * first restart is immediate, so no `backoff` event records the exit before it.
 */
export function previousExit({ kind, cause }: HistoryEvent): string | undefined {
  if (kind !== "starting" && kind !== "running") return undefined;
  if (findCause(cause, "restart-requested", "machine-shutdown") !== undefined) return undefined;
  const parsed = parseCause(cause);
  if (parsed.code === "restarted") return parsed.fields.exit;
  return isCause(withoutRestartLimit(cause), "exited", "reported-exit") ? cause : undefined;
}

function withoutRestartLimit(cause: string): string {
  return findCause(cause, "restart-limit")?.fields.cause ?? cause;
}

export function hasEndedBadly({ kind, cause }: HistoryEvent): boolean {
  if (kind !== "completed") return false;
  const exit = findCause(cause, "exited", "reported-exit", "exited-with-output");
  return exit === undefined
    ? findCause(cause, "oom-killed", "slow-stop") !== undefined
    : Number(exit.fields.code) > 0;
}

/**
 * Returns the event's cause, or "" if the cause says no more than the event's kind. Drops the restart count,
 * so that repeated restarts have the same text.
 */
export function causeDetail(event: HistoryEvent): string {
  const cause = parseCause(event.cause);
  if (cause.code === "restarted") return formatExitReason(cause.fields.exit ?? "");
  return cause.code === "reported" || cause.code === "admitted" ? "" : formatCause(event);
}

/** The causes whose shown text begins with a verb. */
const predicates: readonly CauseCode[] = [
  "exited",
  "reported-exit",
  "exit-unobserved",
  "exit-on-leave",
  "ended-without-code",
  "slow-stop",
];

/** Joins a subject and an exit cause into a sentence, such as `replica 0 exited with 1`. */
export function formatExit(who: string, cause: string): string {
  const shown = formatExitReason(cause);
  return `${who}${isCause(withoutRestartLimit(cause), ...predicates) ? "" : " failed:"} ${shown}`;
}

/** Like `isDeath`, but includes a planned shutdown. */
export function isNodeLoss(event: HistoryEvent): boolean {
  return isDeath(event) || (event.kind === "broken" && isCause(event.cause, "node-shut-down"));
}
