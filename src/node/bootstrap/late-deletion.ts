/**
 * Delivers a deletion whose tombstone has lost in the directory, because another lineage has raised its epoch. The
 * deleted cohort's members may be long gone (rules R4 and R5 in docs/internals/protocols/bootstrap.md).
 */
import { lateDeletionOf } from "../../core/cohort/lineages/declared-state.ts";
import { retryMinMs } from "../../core/bootstrap/recovery/lineage-merge.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { pause } from "../../ports/clock.ts";
import { proposeTo } from "./propose.ts";
import { deletionRequestId, type RecoveryQueryPorts } from "./recovery-queries.ts";

const attemptsMax = 5;

/** Does nothing unless `loser` is such a tombstone. Never rejects. */
export async function deliverLateDeletion(
  ports: RecoveryQueryPorts,
  loser: CohortRecord,
  winner: CohortRecord,
): Promise<void> {
  const change = lateDeletionOf(loser, winner, ports.peers.self);
  if (change === undefined) return;
  const request = { requestId: deletionRequestId(loser.group), change };
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    if ((await proposeTo(ports, winner, request).catch(() => "not-taken")) !== "not-taken") return;
    await pause(ports.clock, retryMinMs * 2 ** attempt);
  }
}
