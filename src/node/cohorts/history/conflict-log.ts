import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { isDeployment } from "../../../model/deployment/workload.ts";
import { findCause } from "../../../model/causes/parse.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { isDocument } from "../../../model/storage/document.ts";
import { formatCohortName } from "../../../model/storage/store.ts";

/** An older event comes from a log that is replayed, and raises no warning again. */
const replayedAfterMs = 300_000;

/**
 * Logs a `conflict` event, which records that an acknowledged change was discarded when two lineages merged.
 * Every cohort member logs the event, because it is the only trace of that change, and the cohort's event
 * history can itself be lost.
 */
export function logConflict(
  { logger, clock }: { readonly logger: Logger; readonly clock: Pick<Clock, "wallMs"> },
  { kind, deployment, cause, atMs }: HistoryEvent,
  record: CohortRecord,
): void {
  if (kind !== "conflict") return;
  // Muster's own documents, such as a release history, conflict together with the deployments that they describe.
  const isOwnDocument = record.documentName?.startsWith("muster-") === true;
  const isNew = clock.wallMs() - atMs < replayedAfterMs;
  logger.warn("conflict: a change that was accepted while this cohort was unreachable has been discarded", {
    logCode: "discarded-by-conflict",
    ...(isNew && !isDeployment(record) && !isOwnDocument && { warning: "discarded-change" }),
    deployment,
    cause:
      isDocument(record) && findCause(cause, "changes-discarded") === undefined
        ? `${formatCohortName(record)} was changed on both sides of a partition`
        : cause,
  });
}
