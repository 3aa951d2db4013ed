/**
 * Delivers a deletion whose tombstone has lost in the directory, because another lineage has raised its epoch. The
 * deleted cohort's members may be long gone (rules R4 and R5 in docs/internals/protocols/bootstrap.md).
 */
import { lateDeletionOf } from "../../core/cohort/lineages/declared-state.ts";
import { retryMinMs } from "../../core/bootstrap/recovery/lineage-merge.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import { isSameOrSuccessor } from "../../model/cohort/ancestry.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { GroupId } from "../../model/ids.ts";
import { pause } from "../../ports/clock.ts";
import { proposeTo } from "./propose.ts";
import { deletionRequestId, type RecoveryQueryPorts } from "./recovery-queries.ts";

const attemptsMax = 5;
const waitingMax = 128;

export class LateDeletions {
  readonly #ports: RecoveryQueryPorts;
  /**
   * Tombstones that have lost to another deployment of the same name, oldest first. A cohort that was recovered from
   * the deleted one may still be unreachable, and the directory has no other trace of the deletion.
   */
  readonly #waiting = new Map<GroupId, CohortRecord>();

  constructor(ports: RecoveryQueryPorts) {
    this.#ports = ports;
  }

  /** Call when the record `winner` has outranked the record `loser`. */
  deposed(loser: CohortRecord, winner: CohortRecord): void {
    const earlier = [...this.#waiting.values()].filter(
      ({ deployment, group }) => deployment === winner.deployment && group !== loser.group,
    );
    for (const tombstone of [loser, ...earlier]) {
      const change = lateDeletionOf(tombstone, winner, this.#ports.peers.self);
      if (change !== undefined) {
        this.#waiting.delete(tombstone.group);
        void deliver(this.#ports, winner, { requestId: deletionRequestId(tombstone.group), change });
      } else if (tombstone.deleted && !isSameOrSuccessor(winner, tombstone))
        this.#waiting.set(tombstone.group, tombstone);
    }
    for (const group of [...this.#waiting.keys()].slice(0, -waitingMax)) this.#waiting.delete(group);
  }
}

/** Never rejects. */
async function deliver(
  ports: RecoveryQueryPorts,
  winner: CohortRecord,
  request: { readonly requestId: string; readonly change: UserChange },
): Promise<void> {
  for (let attempt = 0; attempt < attemptsMax; attempt++) {
    if ((await proposeTo(ports, winner, request).catch(() => "not-taken")) !== "not-taken") return;
    await pause(ports.clock, retryMinMs * 2 ** attempt);
  }
}
