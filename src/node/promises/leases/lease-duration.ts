/** Chooses the duration of this node's leases. */
import { leaseMs, restartLeaseMs } from "../../../model/cohort/lease.ts";
import { isAwayForRestart } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Discovery } from "../../fleet/discovery/discovery.ts";

export function wantedLeaseMs(
  discovery: Pick<Discovery, "known">,
  {
    id,
    failureTimeoutFactor = 1,
  }: { readonly id: NodeId; readonly failureTimeoutFactor?: number | undefined },
  voters: readonly NodeId[],
): number {
  const cannotRenew =
    isAway(discovery, id) ||
    voters.some((voter) => isAway(discovery, voter) && !hasQuorumWithout(discovery, voters, voter));
  return Math.max(leaseMs * failureTimeoutFactor, cannotRenew ? restartLeaseMs : 0);
}

/** Returns whether the other voters that stay up are a quorum. A fleet of two has only one voter. */
export function hasQuorumWithout(
  discovery: Pick<Discovery, "known">,
  voters: readonly NodeId[],
  absent: NodeId,
): boolean {
  const others = voters.filter((voter) => voter !== absent && !isAway(discovery, voter));
  return others.filter((voter) => discovery.known(voter)?.status === "alive").length > voters.length / 2;
}

function isAway(discovery: Pick<Discovery, "known">, node: NodeId): boolean {
  return isAwayForRestart(discovery.known(node), (id) => discovery.known(id));
}
