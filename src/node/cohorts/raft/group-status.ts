/** The Raft status of a group, in the form that the cohort and the API use. */
import type { RaftStatus } from "../../../core/consensus/raw-node.ts";
import type { NodeId } from "../../../model/ids.ts";

/** Raft state that is not part of the cohort's replicated state. */
export interface GroupStatus {
  readonly term: number;
  readonly leader: NodeId | undefined;
  readonly commitIndex: number;
  readonly voters: readonly NodeId[];
  /** The old voters while the configuration is joint; otherwise empty. */
  readonly votersOutgoing: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** The match index of each member. Empty unless this member is the leader. */
  readonly match: ReadonlyMap<NodeId, number>;
}

export function groupStatusOf(
  { term, leader, commit, conf, progress }: RaftStatus,
  isLeading: boolean,
): GroupStatus {
  const match = isLeading ? [...progress].map(([member, known]) => [member, known.match] as const) : [];
  return {
    term,
    leader,
    commitIndex: commit,
    voters: conf.voters,
    votersOutgoing: conf.votersOutgoing,
    learners: [...conf.learners, ...conf.learnersNext],
    match: new Map(match),
  };
}
