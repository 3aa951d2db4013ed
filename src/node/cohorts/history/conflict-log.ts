import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { isDeployment } from "../../../model/deployment/workload.ts";
import { findCause } from "../../../model/causes/parse.ts";
import { omitUndefined } from "../../../model/omit-undefined.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { DiscardedList } from "../../fleet/discarded-list.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { isDocument } from "../../../model/storage/document.ts";
import { formatCohortName } from "../../../model/storage/store.ts";

export interface ConflictLogPorts {
  readonly logger: Logger;
  readonly clock: Clock;
  readonly discardedList?: Pick<DiscardedList, "add">;
}

/** An older event comes from a log that is replayed, and raises no warning again. */
const replayedAfterMs = 300_000;

/**
 * Logs a `conflict` event, which records that an acknowledged change was discarded when two lineages merged.
 * Every cohort member logs the event, because it is the only trace of that change, and the cohort's event
 * history can itself be lost.
 */
export function logConflict(
  { logger, clock, discardedList }: ConflictLogPorts,
  { kind, deployment, cause, atMs }: HistoryEvent,
  record: CohortRecord,
): void {
  if (kind !== "conflict") return;
  const { namespace, name, documentName } = record;
  if (!isDeployment(record) && clock.wallMs() - atMs < replayedAfterMs)
    discardedList?.add({ id: `${deployment}/${atMs}`, namespace, name, ...omitUndefined({ documentName }) });
  logger.warn("conflict: a change that was accepted while this cohort was unreachable has been discarded", {
    logCode: "discarded-by-conflict",
    deployment,
    cause:
      isDocument(record) && findCause(cause, "changes-discarded") === undefined
        ? `${formatCohortName(record)} was changed on both sides of a partition`
        : cause,
  });
}
