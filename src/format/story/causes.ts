/**
 * The few facts that a history has only in the words of a cause. Cohorts of all releases must write a history alike, so these words
 * stay; where one is not recognized, the story is plainer and still true.
 */
import type { HistoryEvent } from "../../model/event.ts";
import { askedRestartCause, haltCause } from "../../model/promise.ts";
import { formatCause, formatReason } from "../event-cause.ts";

export function isDeath({ kind, heardMs, cause }: HistoryEvent): boolean {
  return (
    kind === "broken" &&
    (heardMs === undefined ? cause.endsWith(" is dead") : !cause.endsWith(" has left the fleet"))
  );
}

/** Another template is declared, so replicas are replaced until an `updated` says that it runs. */
export function beginsUpdate({ kind, cause }: HistoryEvent): boolean {
  return kind === "resumed" || (kind === "declared" && cause.includes(" replicas of "));
}

export function isRestart({ kind, cause }: HistoryEvent): boolean {
  return kind === "declared" && cause.startsWith("restart of ");
}

/** How the run before this start ended by itself. The first restart comes at once, so no `backoff` tells of that end. */
export function endBefore({ kind, cause }: HistoryEvent): string | undefined {
  if (kind !== "starting" && kind !== "running") return undefined;
  const end = /^(ended|exited) with /.test(cause) ? cause : /^restart \d+: (.*)/s.exec(cause)?.[1];
  return end?.endsWith(askedRestartCause) === true || end?.endsWith(haltCause) === true ? undefined : end;
}

export function hasEndedBadly({ kind, cause }: HistoryEvent): boolean {
  return kind === "completed" && /with [1-9]|killed/.test(cause);
}

/** Empty where the cause says no more than the kind; without the number of a restart, so that restarts read alike. */
export function newsIn(event: HistoryEvent): string {
  return /^(reported|admitted by the node|restart \d+)$/.test(event.cause)
    ? ""
    : formatCause(event).replace(/^restart \d+: /, "");
}

/** `replica 0 exited with 1`, where the cause goes on as a sentence. */
export function endWords(who: string, cause: string): string {
  const shown = formatReason(cause);
  return `${who}${/^(exited|ended|was) /.test(shown) ? "" : " failed:"} ${shown}`;
}
