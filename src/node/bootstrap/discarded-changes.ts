/**
 * Reports the changes in a log that this node has discarded after a disk rollback. The leader records a conflict if
 * its log lacks some of them (invariant C12 in docs/internals/protocols/consensus.md).
 */
import { changesIn } from "../../core/cohort/lineages/discarded-changes.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import { pause } from "../../ports/clock.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { proposeTo, type RecoveryQueryPorts } from "./recovery-queries.ts";

/** The cohort may first need a recovery, which can wait for the longest lease. Later attempts are less frequent. */
const quickAttempts = 300;
const retryMs = 2_000;
const lateRetryMs = 30_000;

/** Tries until a leader has the report, because no other copy of the changes may exist. Never rejects. */
export async function reportDiscarded(ports: RecoveryQueryPorts, state: CohortState): Promise<void> {
  const { clock, cohortMembers, directory, peers } = ports;
  const requests = changesIn(state);
  if (requests.length === 0) return;
  // Members that discard the same log cause one conflict.
  const requestId = `discarded/${sha256Hex(requests.join()).slice(0, 32)}`;
  const change = { kind: "hold", epoch: 1, discarded: { node: peers.self, requests } } as const;
  for (let attempt = 0; !cohortMembers.isClosed; attempt++) {
    const record = await directory.cohortRecordOf(state.deployment).catch(() => undefined);
    if (record?.deleted === true) return;
    const reply = await proposeTo(ports, record ?? state, { requestId, change }).catch(() => undefined);
    if (reply === "taken") return;
    await pause(clock, attempt < quickAttempts ? retryMs : lateRetryMs);
  }
}
