/**
 * Logging of Raft events. Data loss on a disk is logged as a warning or an error, and other events are for
 * debugging.
 */
import type { ConsensusEvent } from "../../../core/consensus/event.ts";
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Logger } from "../../../ports/logger.ts";

/**
 * Logs one Raft event. `isResumed` is true if the member started with a log from disk, and false if its whole
 * log came from the leader.
 */
export function logConsensus(
  logger: Logger,
  record: CohortRecord,
  event: ConsensusEvent,
  isResumed: boolean,
): void {
  const { group } = record;
  const about = { deployment: deploymentName(record), group };
  // `self-forgot` without a log from disk does not mean data loss. A member that was removed and joins again
  // may get an old snapshot, and then a delayed heartbeat that refers to entries of its former log.
  if (event.kind === "self-forgot" && !isResumed)
    logger.info(
      "the leader expects the log from this node's earlier membership; this node joins the cohort again",
      about,
    );
  else if (event.kind === "self-forgot")
    logger.warn(
      "this node's disk has lost log entries that it had acknowledged; the node rejoins the Raft group and fetches the log again",
      {
        ...about,
        acknowledged: event.acknowledged,
        has: event.lastIndex,
      },
    );
  else if (event.kind === "self-overruled")
    logger.error("the disks of most voters were rolled back: changes accepted after that point are lost", {
      ...about,
      from: event.from,
      to: event.committed,
    });
  else if (event.kind === "voter-forgot" && event.acknowledged === 0)
    logger.info("a Raft voter has no log yet, and votes once it has caught up", {
      ...about,
      voter: event.member,
    });
  else if (event.kind === "voter-forgot")
    logger.warn("a Raft voter's disk was rolled back; it must catch up before it can vote", {
      ...about,
      voter: event.member,
    });
  else if (event.kind !== "conf-changed") logger.debug(event.kind, { group });
}
