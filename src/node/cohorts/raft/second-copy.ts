/**
 * Synchronous replication for two-node fleets, where one node is the voter and the other a learner. An
 * acknowledged write should survive the loss of either node. So if the learner is up, the response waits
 * until the learner has the entry.
 */
import { type Clock, pause } from "../../../ports/clock.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { CohortMember } from "../cohort-member.ts";

const pollIntervalMs = 2;
/** Maximum wait for a learner that is up. */
const replicationTimeoutMs = 1_000;

export async function waitForSecondCopy(
  { clock, isUp }: { readonly clock: Clock; readonly isUp: (node: NodeId) => boolean },
  member: Pick<CohortMember, "status">,
  index: number,
): Promise<void> {
  const end = clock.now() + replicationTimeoutMs;
  const isAwaited = (): boolean => {
    const { voters, learners, match } = member.status();
    if (voters.length !== 1) return false;
    return learners.some((node) => isUp(node) && (match.get(node) ?? 0) < index);
  };
  while (isAwaited() && clock.now() < end) await pause(clock, pollIntervalMs);
}
