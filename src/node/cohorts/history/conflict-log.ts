import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { findCause } from "../../../model/causes/parse.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { isDocument } from "../../../model/storage/document.ts";
import { formatCohortName } from "../../../model/storage/store.ts";

/**
 * Logs a `conflict` event, which records that an acknowledged change was discarded when two lineages merged.
 * Every cohort member logs the event, because it is the only trace of that change, and the cohort's event
 * history can itself be lost.
 */
export function logConflict(
  logger: Logger,
  { kind, deployment, cause }: HistoryEvent,
  record: CohortRecord,
): void {
  if (kind === "conflict")
    logger.warn("conflict: a change that was accepted while this cohort was unreachable has been discarded", {
      logCode: "discarded-by-conflict",
      deployment,
      cause:
        isDocument(record) && findCause(cause, "changes-discarded") === undefined
          ? `${formatCohortName(record)} was changed on both sides of a partition`
          : cause,
    });
}
