/**
 * Detection of the lost voters of a cohort that has no leader: voters that do not respond, have no state, or
 * have lost committed entries (rule A9 in docs/internals/protocols/bootstrap.md).
 */
import type { NodeId } from "../../../model/ids.ts";

/** The extent of a node's copy of a cohort's log. */
export interface KeptLog {
  readonly index: number;
  /** The index of the last entry that the node knows to be committed. */
  readonly decided: number;
}

/**
 * Returns the lost voters. `responses` has an entry for each node that responded, with undefined if the node has
 * no state of the cohort. `areIncoming` marks the new voters of a joint configuration, which may lack entries that
 * the old voters have committed.
 */
export function lostVoters(
  voters: readonly NodeId[],
  responses: ReadonlyMap<NodeId, KeptLog | undefined>,
  isSuspect: (node: NodeId) => boolean,
  areIncoming = false,
): readonly NodeId[] {
  const decided = Math.max(0, ...[...responses.values()].map((log) => log?.decided ?? 0));
  const behind = voters.filter((node) => responses.has(node) && (responses.get(node)?.index ?? 0) < decided);
  // A minority may lag, but every committed entry was once on a majority. If half of the voters lack such an
  // entry, disks were rolled back to an older state, and those voters count as lost.
  const areRolledBack = !areIncoming && behind.length >= voters.length / 2;
  const isLost = (node: NodeId): boolean =>
    responses.get(node) === undefined || (areRolledBack && behind.includes(node));
  return voters.filter((node) => !isSuspect(node) && isLost(node));
}
