/** Which voters nobody can count on any more, where no steward leads their cohort (A9). */
import type { NodeId } from "../../../model/ids.ts";

/** What a node has of the log of a cohort. */
export interface KeptLog {
  readonly index: number;
  /** The last entry that it knows to be committed. */
  readonly decided: number;
}

/** `said`: whoever was asked and has answered; undefined: it has nothing of the cohort. */
export function lostVoters(
  voters: readonly NodeId[],
  said: ReadonlyMap<NodeId, KeptLog | undefined>,
  isSuspect: (node: NodeId) => boolean,
): readonly NodeId[] {
  const decided = Math.max(0, ...[...said.values()].map((log) => log?.decided ?? 0));
  const behind = voters.filter((node) => said.has(node) && (said.get(node)?.index ?? 0) < decided);
  // One may lag. What was committed most voters had: where they have not, their disks were set back, and they elect nobody.
  const areSetBack = behind.length >= voters.length / 2;
  const isLost = (node: NodeId): boolean =>
    said.get(node) === undefined || (areSetBack && behind.includes(node));
  return voters.filter((node) => !isSuspect(node) && isLost(node));
}
