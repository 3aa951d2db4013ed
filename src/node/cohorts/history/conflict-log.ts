import type { HistoryEvent } from "../../../model/cohort/event.ts";
import type { Logger } from "../../../ports/logger.ts";

/**
 * Logs a conflict event on every member. The event is the only remaining trace of an acknowledged change, and
 * the history can be lost when its lineage yields or all voters are lost.
 */
export function logConflict(logger: Logger, { kind, deployment, cause }: HistoryEvent): void {
  if (kind === "conflict")
    logger.warn("conflict: a change that was accepted while this cohort was unreachable has been discarded", {
      deployment,
      cause,
    });
}
